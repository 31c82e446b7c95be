//! The state of inspections, secret files and the on-disk cache, which all tasks share.

use std::collections::{BTreeSet, HashSet};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Units that have files, by name.
#[derive(Default)]
pub(super) struct Placed(pub(super) Mutex<BTreeSet<String>>);

/// The container names of the restore drills that this agent is running.
#[derive(Default)]
pub(super) struct Drills(Mutex<BTreeSet<String>>);

impl Drills {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Containers that are being looked at, and those that changed meanwhile.
#[derive(Default)]
pub(super) struct Looks(pub(super) Mutex<(HashSet<String>, HashSet<String>)>);

/// Where it is kept.
pub(super) struct Kept {
    pub(super) path: PathBuf,
    /// Held while it is written or removed; true = this host has left, and nothing is written any more.
    pub(super) has_left: Mutex<bool>,
}
