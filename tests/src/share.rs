//! A directory that stands in for a network share: all hosts of a lab see it, and it is on none of their disks.

use std::path::PathBuf;

pub struct Share(pub PathBuf);

impl Default for Share {
    /// A new path, which does not exist yet.
    fn default() -> Share {
        let unique = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        Share(format!("/dev/shm/remuda-share-{}-{unique}", std::process::id()).into())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
