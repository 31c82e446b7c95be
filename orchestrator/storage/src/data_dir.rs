//! The server's data directory: its layout, its [`lock`], its [`first_start`], and how to [`replace`] its contents.

pub mod first_start;
pub mod lock;
pub mod replace;

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use remuda_api::moment;

/// The administrator key that the CLI on this host uses.
pub const ADMIN_KEY_FILE: &str = "admin.key";
/// A new administrator key that the server has not stored yet.
pub const PENDING_KEY_FILE: &str = "admin.key.pending";
/// Exists in an environment's folder from before its first file is created until its first commit.
pub const FIRST_START_FILE: &str = "first-start";
pub const ENVIRONMENTS_DIR: &str = "environments";
pub const IMAGES_DIR: &str = "images";
pub const IMAGE_CATALOG_FILE: &str = "images/catalog.json";
pub const IMAGE_FILES_DIR: &str = "images/blobs";
pub const AUDIT_FILE: &str = "audit.redb";
pub const SNAPSHOTS_DIR: &str = "snapshots";
/// The directory that commands use without `--data-dir`.
const DEFAULT: &str = "/var/lib/remuda";

/// The folder of an environment other than the default one.
pub fn environment(data_dir: &Path, id: u32) -> PathBuf {
    data_dir.join(ENVIRONMENTS_DIR).join(id.to_string())
}

/// The path of the snapshot that is taken at this Unix time.
pub fn snapshot(data_dir: &Path, time_ms: u64) -> PathBuf {
    data_dir.join(SNAPSHOTS_DIR).join(format!("snapshot-{}.backup", timestamp(time_ms)))
}

/// The scheduled snapshots, oldest first. Files with other names are not listed.
pub fn snapshots(data_dir: &Path) -> Vec<PathBuf> {
    let is_snapshot = |name: &str| {
        let time = name.strip_prefix("snapshot-").and_then(|rest| rest.strip_suffix("Z.backup"));
        time.is_some_and(|time| time.len() == 15 && time.bytes().all(|byte| byte.is_ascii_digit() || byte == b'T'))
    };
    let entries = fs::read_dir(data_dir.join(SNAPSHOTS_DIR)).into_iter().flatten().flatten();
    let entries = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_snapshot));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// A time for file names, such as `20260131T120000Z`. Such names sort by time.
pub fn timestamp(time_ms: u64) -> String {
    moment::rfc3339_seconds(time_ms).replace(['-', ':'], "")
}

/// A `remuda` command line for this data directory, quoted for a message.
pub fn command(data_dir: &Path, words: &str) -> String {
    if data_dir == Path::new(DEFAULT) {
        return format!("`remuda {words}`");
    }
    format!("`remuda {words} --data-dir {}`", data_dir.display())
}

/// How to get lost or damaged files back.
pub fn restore_advice(data_dir: &Path) -> String {
    match snapshots(data_dir).pop() {
        Some(newest) => {
            let restore = command(data_dir, &format!("restore {}", newest.display()));
            format!("restore a backup or the newest snapshot with {restore}")
        }
        None => format!("restore a backup with {}", command(data_dir, "restore FILE")),
    }
}

/// What to do about the lost or damaged store of the environment in `folder`.
pub fn store_advice(data_dir: &Path, folder: &Path) -> String {
    let restore = restore_advice(data_dir);
    if folder == data_dir {
        let reset = command(data_dir, "recover new-fleet");
        return format!("{restore}, or give up all stacks, hosts and keys with {reset}");
    }
    let folder = folder.display();
    format!(
        "{restore}, or give up this environment's stacks, hosts and keys by replacing {folder} with an empty directory"
    )
}

/// Creates a directory and its parents, accessible only to their owner.
pub fn create_private(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Flushes a file, or the entries of a directory.
pub fn sync(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}
