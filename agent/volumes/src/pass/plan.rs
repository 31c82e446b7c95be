//! Walks the source of a pass, and decides which files are transferred unconditionally.

use std::collections::BTreeSet;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufWriter, Seek, Write};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use rustix::fs::{FileType, MemfdFlags};
use serde::{Deserialize, Serialize};

use super::history::{Baseline, History, PassId};
use super::mapped;
use super::rsync::Step;
use crate::job::Job;
use crate::space;
use crate::stop::Stop;
use crate::tree::mirror::Mirror;
use crate::tree::{self, Directory, Entry};

/// A write sets the time when it begins, and some file systems store only seconds.
const SLACK: Duration = Duration::from_secs(2);
/// No write to a copy is in progress, but the clock of file times lags by up to one timer tick.
const COPY_SLACK: Duration = Duration::from_millis(20);
/// 2 MiB of hashes. Any further directory counts as moved when it changes, so all of its files are transferred.
const DIRECTORIES_MAX: usize = 1 << 18;
/// With less free space, the lists of files are kept in shared memory.
const LIST_SPACE_BYTES: u64 = 1 << 30;

/// What the destination of a pass contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Contents {
    Empty,
    /// With the last pass that it received, if that is known.
    Files(Option<PassId>),
}

impl Contents {
    pub fn of(directory: &Directory, history: &History, copy: &str, volume: &str) -> Result<Contents> {
        Ok(if directory.is_empty()? { Contents::Empty } else { Contents::Files(history.last_pass(copy, volume)) })
    }
}

/// How a pass finds the files to transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Method {
    Everything,
    Changes,
    Checksums,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub id: PassId,
    pub method: Method,
    /// The expected amount of data to transfer. It lacks the files whose checksums decide.
    pub transfer_bytes: u64,
    /// The disk usage of the source.
    pub size_bytes: u64,
}

pub(crate) struct Plan {
    pub summary: Summary,
    /// The runs of rsync, some with a list of files.
    pub steps: Vec<(Step, Option<File>)>,
}

/// The preparation of passes, which can be done before containers are paused.
#[derive(Clone)]
pub(crate) struct Planner {
    started: (SystemTime, Instant),
    mapped: Arc<BTreeSet<u64>>,
    is_from_copy: bool,
    /// Where the lists of files go.
    scratch: Directory,
}

impl Planner {
    pub async fn new(job: &Job, is_from_copy: bool) -> Result<Planner> {
        // A file that is mapped after this moment gets a later time with its first write.
        let started = (SystemTime::now(), Instant::now());
        let mapped = if is_from_copy { BTreeSet::new() } else { job.blocking(|_| mapped::inodes()).await? };
        Ok(Planner { started, mapped: Arc::new(mapped), is_from_copy, scratch: job.volumes_directory().await? })
    }

    /// Plans a pass. With `reflinks`, the chosen files are cloned into that copy instead of being listed.
    pub async fn plan(
        &self,
        job: &Job,
        source: &Directory,
        contents: Contents,
        reflinks: Option<Mirror>,
    ) -> Result<Plan> {
        let (planner, host, source) = (self.clone(), job.host.clone(), source.clone());
        job.blocking(move |stop| planner.walk(&host.history, &source, contents, reflinks, stop)).await
    }

    fn walk(
        &self,
        history: &History,
        source: &Directory,
        contents: Contents,
        mut reflinks: Option<Mirror>,
        stop: &Stop,
    ) -> Result<Plan> {
        let identity = source.identity()?;
        let (method, previous) = match contents {
            Contents::Empty => (Method::Everything, None),
            Contents::Files(last) => match last.and_then(|id| history.baseline(id, identity)) {
                Some(previous) => (Method::Changes, Some(previous)),
                None if reflinks.is_some() => (Method::Everything, None),
                None => (Method::Checksums, None),
            },
        };
        let mut changes = previous.map(|previous| Changes { since: previous.since(), previous, moved_depth: None });
        let mut summary = Summary { id: rand::random(), method, transfer_bytes: 0, size_bytes: 0 };
        let (mut directories, mut dense, mut sparse) = (Vec::new(), None, None);
        tree::walk(source, stop, |entry| {
            summary.size_bytes += entry.usage_bytes();
            if entry.kind() == FileType::Directory && directories.len() < DIRECTORIES_MAX {
                directories.push(directory_hash(entry));
            }
            let is_chosen = changes.as_mut().map_or(method == Method::Everything, |changes| changes.has(entry, self));
            let is_sparse = entry.stat.stx_blocks * 512 + 4096 <= entry.stat.stx_size;
            // rsync fills the holes of a file that it takes from a base.
            if !(is_chosen || (is_sparse && method == Method::Checksums)) || entry.kind() != FileType::RegularFile {
                return Ok(());
            }
            summary.transfer_bytes += entry.usage_bytes();
            match &mut reflinks {
                Some(mirror) => space::while_cloning(entry.stat.stx_blocks * 512, || mirror.reflink(entry)),
                // Looking for holes slows rsync down, so only files that have some get that option.
                None if is_sparse => self.append(&mut sparse, entry),
                None if method == Method::Changes => self.append(&mut dense, entry),
                None => Ok(()),
            }
        })?;
        directories.sort_unstable();
        directories.shrink_to_fit();
        let (started, mapped) = (self.started, BTreeSet::clone(&self.mapped));
        history.add(Baseline { id: summary.id, source: identity, started, mapped, directories });
        let mut steps = Vec::new();
        for (step, list) in [(Step::Listed, dense), (Step::ListedSparse, sparse)] {
            if let Some(mut list) = list.map(BufWriter::into_inner).transpose()? {
                list.rewind()?;
                steps.push((step, Some(list)));
            }
        }
        steps.push((if method == Method::Checksums { Step::Checksums } else { Step::Tree }, None));
        Ok(Plan { summary, steps })
    }

    fn append(&self, list: &mut Option<BufWriter<File>>, entry: &Entry) -> Result<()> {
        let list = match list {
            Some(list) => list,
            None => {
                let has_space = space::require(&self.scratch, LIST_SPACE_BYTES).is_ok();
                let file = match has_space.then(|| self.scratch.temporary_file()) {
                    Some(Ok(file)) => file,
                    _ => rustix::fs::memfd_create(c"files", MemfdFlags::CLOEXEC)?.into(),
                };
                list.insert(BufWriter::new(file))
            }
        };
        list.write_all(entry.path)?;
        Ok(list.write_all(&[0])?)
    }
}

/// Decides during a walk what may have changed since a pass.
struct Changes {
    previous: Arc<Baseline>,
    since: SystemTime,
    /// The depth of the enclosing directory that was at another path. Its files are new here, but have old times.
    moved_depth: Option<usize>,
}

impl Changes {
    fn has(&mut self, entry: &Entry, planner: &Planner) -> bool {
        if self.moved_depth.is_some_and(|depth| entry.depth > depth) {
            return true;
        }
        let (ctime, inode) = (entry.stat.stx_ctime, entry.stat.stx_ino);
        let slack = if planner.is_from_copy && ctime.tv_nsec != 0 { COPY_SLACK } else { SLACK };
        let changed = UNIX_EPOCH + Duration::new(ctime.tv_sec.max(0).unsigned_abs(), ctime.tv_nsec);
        let is_recent = changed + slack >= self.since;
        let is_known = || self.previous.directories.binary_search(&directory_hash(entry)).is_ok();
        self.moved_depth = (entry.kind() == FileType::Directory && is_recent && !is_known()).then_some(entry.depth);
        is_recent || self.previous.mapped.contains(&inode) || planner.mapped.contains(&inode)
    }
}

fn directory_hash(entry: &Entry) -> u64 {
    let mut hasher = DefaultHasher::new();
    (entry.path, entry.stat.stx_ino).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Read;
    use std::os::fd::AsRawFd;

    use super::*;

    /// Plans a pass as if it were from a copy, so that the slack is short.
    fn pass(history: &History, source: &Directory, contents: Contents) -> (Summary, Vec<String>) {
        std::thread::sleep(2 * COPY_SLACK);
        let (started, mapped) = ((SystemTime::now(), Instant::now()), Arc::new(mapped::inodes().unwrap()));
        let planner = Planner { started, mapped, is_from_copy: true, scratch: source.clone() };
        let plan = planner.walk(history, source, contents, None, &Stop::default()).unwrap();
        let mut listed = String::new();
        for mut list in plan.steps.into_iter().filter_map(|(_, list)| list) {
            list.read_to_string(&mut listed).unwrap();
        }
        let mut paths: Vec<String> = listed.split_terminator('\0').map(String::from).collect();
        paths.sort();
        (plan.summary, paths)
    }

    #[test]
    fn a_pass_lists_rewritten_mapped_and_moved_files_whatever_their_times() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        for path in ["a/sub/file", "b/sub/file", "c/same", "c/rewritten", "c/mapped"] {
            fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            fs::write(at(path), "1").unwrap();
        }
        let file = File::options().read(true).write(true).open(at("c/mapped")).unwrap();
        // SAFETY: The mapping is never accessed.
        let mapping =
            unsafe { libc::mmap(std::ptr::null_mut(), 1, libc::PROT_WRITE, libc::MAP_SHARED, file.as_raw_fd(), 0) };
        let (history, source) = (History::default(), Directory::open(dir.path()).unwrap());
        let (first, listed) = pass(&history, &source, Contents::Empty);
        assert_eq!((first.method, listed.len()), (Method::Everything, 0));

        // SAFETY: Nothing refers to the mapping.
        unsafe { libc::munmap(mapping, 1) };
        let modified = at("c/rewritten").metadata().unwrap().modified().unwrap();
        fs::write(at("c/rewritten"), "2").unwrap();
        File::open(at("c/rewritten")).unwrap().set_modified(modified).unwrap();
        fs::remove_dir_all(at("a")).unwrap();
        fs::rename(at("b"), at("a")).unwrap();
        fs::write(at("c/new"), "1").unwrap();
        let (second, listed) = pass(&history, &source, Contents::Files(Some(first.id)));
        assert_eq!(listed, ["./a/sub/file", "./c/mapped", "./c/new", "./c/rewritten"]);
        assert!(pass(&history, &source, Contents::Files(Some(second.id))).1.is_empty());
        assert_eq!(pass(&History::default(), &source, Contents::Files(Some(second.id))).0.method, Method::Checksums);
    }
}
