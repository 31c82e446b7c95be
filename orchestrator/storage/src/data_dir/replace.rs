//! Replaces the server's files as a whole, and keeps the previous ones.
//!
//! The data directory itself stays, because it can be a mount point and holds the local agent's files. The new files
//! are prepared in a subdirectory whose name records the progress:
//!
//! | Name | Meaning | After a crash |
//! |---|---|---|
//! | `restore.staging` | The new files are being written. | It is discarded. |
//! | `restore.ready` | The previous files are being moved into its subdirectory `previous`. | [`finish`] continues. |
//! | `restore.installing` | The new files are being moved out. | [`finish`] continues. |

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::lock::Lock;
use super::{ADMIN_KEY_FILE, ENVIRONMENTS_DIR, FIRST_START_FILE, IMAGES_DIR, PENDING_KEY_FILE, SNAPSHOTS_DIR, sync};
use crate::clock::now_ms;
use crate::store::STORE_FILE;
use crate::vault::KEY_FILE;
use remuda_pki::{CA_FILE, CA_KEY_FILE};

const STAGING: &str = "restore.staging";
const READY: &str = "restore.ready";
const INSTALLING: &str = "restore.installing";
const PREVIOUS: &str = "previous";
const SERVER_FILES: [&str; 11] = [
    super::AUDIT_FILE,
    remuda_cluster::DIR,
    STORE_FILE,
    KEY_FILE,
    CA_FILE,
    CA_KEY_FILE,
    ADMIN_KEY_FILE,
    PENDING_KEY_FILE,
    FIRST_START_FILE,
    IMAGES_DIR,
    ENVIRONMENTS_DIR,
];

/// The directory for the new files. It is deleted if it is dropped without a commit.
pub struct Staging<'a> {
    pub path: PathBuf,
    data_dir: &'a Path,
    lock: &'a Lock,
}

impl<'a> Staging<'a> {
    pub fn create(data_dir: &'a Path, lock: &'a Lock) -> anyhow::Result<Self> {
        finish(data_dir, lock)?;
        let path = data_dir.join(STAGING);
        let created = if_exists(fs::remove_dir_all(&path)).and_then(|()| super::create_private(&path));
        created.with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Staging { path, data_dir, lock })
    }

    /// Makes the staged files the server's. Returns the directory with the previous files, if there were any.
    pub fn commit(self) -> anyhow::Result<Option<PathBuf>> {
        sync_tree(&self.path).with_context(|| format!("cannot write {}", self.path.display()))?;
        rename(&self.path, &self.data_dir.join(READY))?;
        finish(self.data_dir, self.lock)
    }
}

impl Drop for Staging<'_> {
    fn drop(&mut self) {
        // After a commit, the directory has another name. After a failure, the next restore or start removes it.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Completes or discards an interrupted replacement before the server starts.
pub fn settle(data_dir: &Path, lock: &Lock) -> anyhow::Result<()> {
    if let Some(previous) = finish(data_dir, lock)? {
        tracing::warn!("completed an interrupted restore; the previous files are in {}", previous.display());
    }
    let staging = data_dir.join(STAGING);
    if staging.exists() {
        ensure!(
            data_dir.join(STORE_FILE).exists() || remuda_cluster::key::ClusterKey::path(data_dir).exists(),
            "a restore into {} was interrupted: run `remuda restore` again, or delete {} to start without it",
            data_dir.display(),
            staging.display()
        );
        tracing::warn!("a restore was interrupted before it changed anything; starting with the existing files");
        fs::remove_dir_all(&staging).with_context(|| format!("cannot delete {}", staging.display()))?;
    }
    Ok(())
}

/// Completes a committed replacement, if there is one. Every step can be repeated.
pub fn finish(data_dir: &Path, _lock: &Lock) -> anyhow::Result<Option<PathBuf>> {
    let (ready, installing) = (data_dir.join(READY), data_dir.join(INSTALLING));
    if ready.exists() {
        let previous = ready.join(PREVIOUS);
        super::create_private(&previous).with_context(|| format!("cannot create {}", previous.display()))?;
        // Snapshots stay with a restored fleet. A new fleet would delete them one by one.
        let snapshots = (!ready.join(STORE_FILE).exists()).then_some(SNAPSHOTS_DIR);
        for name in SERVER_FILES.into_iter().chain(snapshots) {
            rename(&data_dir.join(name), &previous.join(name))?;
        }
        rename(&ready, &installing)?;
    }
    if !installing.exists() {
        return Ok(None);
    }
    for name in SERVER_FILES {
        rename(&installing.join(name), &data_dir.join(name))?;
    }
    let previous = installing.join(PREVIOUS);
    // Only an empty directory can be removed.
    let kept = if_exists(fs::remove_dir(&previous)).is_err().then(|| unused_name(data_dir));
    kept.iter().try_for_each(|kept| rename(&previous, kept))?;
    let removed = fs::remove_dir_all(&installing).and_then(|()| sync(data_dir));
    removed.with_context(|| format!("cannot delete {}", installing.display()))?;
    Ok(kept)
}

fn unused_name(data_dir: &Path) -> PathBuf {
    let name = format!("replaced-{}", super::timestamp(now_ms()));
    let (mut path, mut number) = (data_dir.join(&name), 1);
    while path.exists() {
        number += 1;
        path = data_dir.join(format!("{name}-{number}"));
    }
    path
}

/// Moves `from` durably, if it exists.
fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    if from.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return Ok(());
    }
    let moved = fs::rename(from, to).and_then(|()| [to, from].into_iter().filter_map(Path::parent).try_for_each(sync));
    moved.with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
}

fn if_exists(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn sync_tree(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| sync_tree(&entry?.path()))?;
    }
    sync(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The renames of a replacement, in order.
    const STEPS: [(&str, &str); 7] = [
        ("restore.staging", "restore.ready"),
        ("state.redb", "restore.ready/previous/state.redb"),
        ("ca.pem", "restore.ready/previous/ca.pem"),
        ("restore.ready", "restore.installing"),
        ("restore.installing/state.redb", "state.redb"),
        ("restore.installing/ca.pem", "ca.pem"),
        ("restore.installing/previous", "replaced-earlier"),
    ];

    fn contents(dir: &Path) -> [String; 2] {
        [STORE_FILE, CA_FILE].map(|name| fs::read_to_string(dir.join(name)).unwrap())
    }

    #[test]
    fn a_crash_after_any_step_leaves_all_old_or_all_new_files_and_loses_none() {
        for done in 0..=STEPS.len() {
            let root = tempfile::tempdir().unwrap();
            let dir = root.path();
            fs::create_dir(dir.join(STAGING)).unwrap();
            for name in [STORE_FILE, CA_FILE] {
                fs::write(dir.join(name), "old").unwrap();
                fs::write(dir.join(STAGING).join(name), "new").unwrap();
            }
            for (from, to) in &STEPS[..done] {
                fs::create_dir_all(dir.join(to).parent().unwrap()).unwrap();
                fs::rename(dir.join(from), dir.join(to)).unwrap();
            }
            settle(dir, &Lock::acquire(dir).unwrap()).unwrap();
            let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
            let kept: Vec<[String; 2]> = entries.filter(|path| path.is_dir()).map(|path| contents(&path)).collect();
            let (current, previous) = if done == 0 { ("old", vec![]) } else { ("new", vec![["old"; 2]]) };
            assert_eq!(contents(dir), [current; 2], "after {done} steps");
            assert_eq!(kept, previous, "after {done} steps");
        }
    }

    #[test]
    fn an_interrupted_restore_on_a_new_machine_does_not_become_a_new_fleet() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(STAGING)).unwrap();
        let error = settle(dir.path(), &Lock::acquire(dir.path()).unwrap()).unwrap_err();
        assert!(error.to_string().contains("run `remuda restore` again"), "{error}");
    }
}
