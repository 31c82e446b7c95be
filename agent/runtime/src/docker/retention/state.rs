//! The state of volume retention, which the runtime's tasks share.

use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use remuda_api::link::AnonymousVolume;

use super::ledger::Ledger;
use crate::docker::engine::Engine;

pub(crate) struct Retention {
    pub(super) path: PathBuf,
    pub(super) ledger: Mutex<Ledger>,
    /// The ledger as it is on disk.
    pub(super) saved: Mutex<Ledger>,
    /// The named volumes to protect. None until the server has sent them.
    pub(super) named: Mutex<Option<Vec<String>>>,
    /// Whether the host has left the fleet. Held from a listing of volumes until their keepers exist, because a keeper
    /// would create a volume again that was deleted in between.
    pub(super) has_left: tokio::sync::Mutex<bool>,
}

/// One pass over the engine's volumes.
pub(crate) struct Round<'a> {
    pub(super) has_left: tokio::sync::MutexGuard<'a, bool>,
    /// The anonymous volumes that were known before the listing, which must therefore contain them.
    pub(super) known: Vec<String>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Retention {
    pub(crate) fn open(path: PathBuf, engine: &Engine) -> Retention {
        let read = std::fs::read(&path).and_then(|bytes| serde_json::from_slice(&bytes).map_err(io::Error::other));
        let ledger: Ledger = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!("{}: {error}; stopped services will not get their anonymous volumes", path.display());
            }
            Ledger::default()
        });
        engine.set_anonymous_volumes(AnonymousVolume::normalized(ledger.current.clone()));
        let (saved, ledger) = (Mutex::new(ledger.clone()), Mutex::new(ledger));
        Retention { path, ledger, saved, named: Mutex::default(), has_left: tokio::sync::Mutex::default() }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    pub(crate) async fn begin_round(&self) -> Round<'_> {
        let has_left = self.has_left.lock().await;
        Round { has_left, known: self.ledger().names().cloned().collect() }
    }
}
