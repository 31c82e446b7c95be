//! What a running server tracks about its backups.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use remuda_status::overview::Upload;
use tokio::sync::Semaphore;

/// Each download holds a copy of the state in memory.
pub const DOWNLOADS_MAX: usize = 4;

pub struct Status {
    /// One permit for each download in progress.
    pub downloads: Arc<Semaphore>,
    /// Unix time of the newest snapshot, or 0.
    pub snapshot_ms: AtomicU64,
    pub snapshot_failures: AtomicU64,
    /// Whether the last attempt failed.
    pub is_snapshot_failing: AtomicBool,
    pub are_snapshots_off: AtomicBool,
    uploads: Mutex<BTreeMap<(u32, String), Upload>>,
}

impl Status {
    /// By the ID of the environment and the name of the target.
    pub(crate) fn uploads(&self) -> MutexGuard<'_, BTreeMap<(u32, String), Upload>> {
        self.uploads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for Status {
    fn default() -> Self {
        let downloads = Arc::new(Semaphore::new(DOWNLOADS_MAX));
        Status {
            downloads,
            snapshot_ms: AtomicU64::new(0),
            snapshot_failures: AtomicU64::new(0),
            is_snapshot_failing: AtomicBool::new(false),
            are_snapshots_off: AtomicBool::new(false),
            uploads: Mutex::default(),
        }
    }
}
