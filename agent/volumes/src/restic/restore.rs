//! Fills a new copy from a snapshot, if its files fit on the disk.
//!
//! restic allocates each file at its full size before it writes it, so a guard on the free space would be too late.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::{Context, Result, ensure};
use remuda_api::volume::target::{Repository, SNAPSHOT_ROOT};
use serde::Deserialize;

use super::find;
use super::run::{Call, Restic};
use crate::job::Job;
use crate::locks::Access;
use crate::space;
use crate::store::{Record, Store, check_volume_name};
use crate::tree::{Directory, holes};

/// restic changes the directories above the restored one too, so they are in the sandbox's memory.
const RESTORE_ROOT: &str = "/tmp/restore";
/// The unit in which file systems usually allocate space.
const BLOCK_BYTES: u64 = 4096;
/// restic stores a long run of zeros as blobs of this size, which all have this SHA-256 hash as their ID.
const ZERO_BLOB: (u64, &str) = (512 << 10, "07854d2fef297a06ba81685e660c332de36d5d18d546927d30daad6d7fda1541");
/// About 36 MiB of hashes. Further hard links count as separate files.
const FILES_MAX: usize = 3 << 20;

/// Each pair is a volume in the snapshot and its name in the copy.
pub(crate) async fn restore(
    job: &Job,
    repository: &Repository,
    snapshot: &str,
    copy: &str,
    volumes: &[(String, String)],
) -> Result<()> {
    let restic = Restic::open(job, repository).await?;
    let found = find(&restic, snapshot).await?;
    let paths: Vec<String> = volumes.iter().map(|(name, _)| format!("{SNAPSHOT_ROOT}/{name}")).collect();
    for ((name, _), path) in volumes.iter().zip(&paths) {
        check_volume_name(name)?;
        ensure!(found.paths.iter().flatten().any(|known| known == path), "snapshot {snapshot} has no volume {name}");
    }
    let help = String::from_utf8(restic.output(Call::new(["restore", "--help"]).read_only()).await?)?;
    let sparse = help.contains("--sparse").then_some("--sparse");
    let store = Store::create(job).await?;
    let names: Vec<String> = volumes.iter().map(|(_, name)| name.clone()).collect();
    let directories = store.begin_new(job, copy, &names).await?;
    let first = directories.first().context("the task names no volume")?;
    let restic = restic.with_cache().await?;
    space::guard(first, require_space(&restic, &found.id, &paths, first, sparse.is_some())).await?;
    // One run for each volume, so that a link in one cannot lead into another.
    for (((name, _), path), directory) in volumes.iter().zip(&paths).zip(directories.clone()) {
        let call = Call::new(["restore", &found.id, "--verify", "--target", RESTORE_ROOT, "--include", path]);
        let call = if help.contains("--exclude-xattr") {
            call.with(["--exclude-xattr=security.selinux"])
        } else {
            call.keeping_labels()
        };
        let call =
            call.with(sparse).read_only().mount(format!("{RESTORE_ROOT}{path}"), directory.clone(), Access::Write);
        let restored = space::guard(&directory, async { restic.check(&restic.run(&call, &mut |_| {}).await?) }).await;
        restored.with_context(|| format!("restore volume {name}"))?;
        if sparse.is_none() {
            job.blocking(move |stop| holes::punch_all(&directory, stop)).await?;
        }
    }
    let record = Record { time_ms: remuda_sys::clock::now_ms(), ..Record::default() };
    store.complete(job, copy, Some(first), record).await
}

/// Fails unless these paths of a snapshot fit on the directory's file system.
async fn require_space(
    restic: &Restic<'_>,
    id: &str,
    paths: &[String],
    directory: &Directory,
    keeps_holes: bool,
) -> Result<()> {
    let (mut usage, list) = (Usage::default(), Call::new(["ls", "--json", "--recursive", id]).with(paths).read_only());
    restic.check(&restic.run(&list, &mut |line| usage.add_node(line)).await?)?;
    if space::require(directory, usage.full_bytes).is_ok() {
        return Ok(());
    }
    let search = Call::new(["find", "--blob", ZERO_BLOB.1, "--snapshot", id]).read_only();
    restic.check(&restic.run(&search, &mut |line| usage.add_zero_blob(line)).await?)?;
    space::require(directory, usage.full_bytes.saturating_sub(usage.hole_bytes))?;
    if !keeps_holes {
        let hint = "this version of restic restores sparse files at their full size; install 0.15 or newer";
        space::require(directory, usage.full_bytes).context(hint)?;
    }
    Ok(())
}

/// A line of `restic ls --json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Node {
    #[serde(rename = "type")]
    kind: String,
    path: String,
    size: u64,
    inode: u64,
    mtime: String,
    ctime: String,
}

/// The estimated disk usage of restored files.
#[derive(Default)]
struct Usage {
    full_bytes: u64,
    /// The part of that which can be holes.
    hole_bytes: u64,
    /// Hashes of what the hard links of a file have in common. restic 0.14 lists no inode numbers.
    files: HashSet<u64>,
    /// Hashes of the counted paths that are large enough for a blob of zeros.
    large_paths: HashSet<u64>,
}

impl Usage {
    fn add_node(&mut self, line: &[u8]) {
        let node: Node = serde_json::from_slice(line).unwrap_or_default();
        let identity = hash((node.inode, node.size, &node.mtime, &node.ctime));
        if node.kind == "dir" {
            self.full_bytes = self.full_bytes.saturating_add(BLOCK_BYTES);
        } else if node.kind == "file" && !self.files.contains(&identity) {
            self.full_bytes =
                self.full_bytes.saturating_add(node.size.div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES));
            self.files.extend((self.files.len() < FILES_MAX).then_some(identity));
            let is_large = node.size >= ZERO_BLOB.0 && self.large_paths.len() < FILES_MAX;
            self.large_paths.extend(is_large.then(|| hash(node.path.as_str())));
        }
    }

    /// `restic find --blob` names a file once for each time that it contains the blob.
    fn add_zero_blob(&mut self, line: &[u8]) {
        let line = String::from_utf8_lossy(line);
        let path = line.trim_end_matches('\n').strip_prefix(" ... in file ");
        if path.is_some_and(|path| self.large_paths.contains(&hash(path))) {
            self.hole_bytes += ZERO_BLOB.0;
        }
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[test]
fn hard_links_and_their_holes_are_counted_once() {
    let mut usage = Usage::default();
    usage.add_node(br#"{"type": "dir", "path": "/v"}"#);
    usage.add_node(br#"{"type": "file", "path": "/v/small", "size": 1}"#);
    for path in ["/v/a", "/v/b"] {
        usage.add_node(format!(r#"{{"type": "file", "path": "{path}", "size": 1048576, "ctime": "t"}}"#).as_bytes());
    }
    for path in ["/v/a", "/v/b", "/other/a"] {
        usage.add_zero_blob(format!(" ... in file {path}\n").as_bytes());
    }
    assert_eq!((usage.full_bytes, usage.hole_bytes), ((1 << 20) + 2 * BLOCK_BYTES, 512 << 10));
}
