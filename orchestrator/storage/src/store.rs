//! Where the fleet's state lives: records by key, one revision for all of them.
//!
//! A commit names the revision it was made from and is refused when the store has moved on: several orchestrators
//! on one store, or a commit whose outcome was unknown, never overwrite each other. An acknowledged commit is on
//! disk. [`redb`] is the embedded store and [`etcd`] that of several servers; one suite (`tests/server/store.rs`) holds
//! for both.

pub mod etcd;
mod panics;
pub mod redb;

use std::path::PathBuf;

use futures::future::BoxFuture;
use remuda_records::persist::RecordError;
pub use remuda_records::persist::{Loaded, Write};
use tokio::sync::broadcast;

/// In the folder of each environment.
pub const STORE_FILE: &str = "state.redb";
/// Version of keys and values; a store of a newer one is refused, an older one migrated on opening.
pub const FORMAT: u64 = 1;

/// What every store can do.
pub trait Store: Send + Sync + 'static {
    /// All records and the revision they are of.
    fn load(&self) -> BoxFuture<'_, Result<Loaded, StoreError>>;
    /// Writes all of `writes` or nothing, durably, if the store is at revision `from`; answers the new revision,
    /// which is `from + 1`.
    fn commit(&self, from: u64, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, StoreError>>;
    /// As [`Store::commit`], but the new revision is `to`, which is greater than `from`. By default, a store
    /// cannot skip revisions.
    fn commit_as(&self, from: u64, to: u64, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, StoreError>> {
        if to == from + 1 {
            return self.commit(from, writes);
        }
        Box::pin(async { Err(StoreError::Io { path: PathBuf::new(), why: "the store cannot skip revisions".into() }) })
    }
    /// Succeeds only if no other server had taken over the store when the call began.
    fn confirm(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }
    /// The text of the environment's secrets key, if the store keeps it.
    fn shared_key(&self) -> Option<String> {
        None
    }
    /// Removes the traces of overwritten values, unless the store does that by itself. No commit may run meanwhile.
    fn scrub(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }
    /// Every commit from now on, in order; a receiver that lags loads again.
    fn watch(&self) -> broadcast::Receiver<Committed>;
    /// Lets go of the store, whoever still holds a reference: what comes later is refused, another may open it.
    fn close(&self) -> BoxFuture<'_, ()>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub revision: u64,
    pub writes: Vec<Write>,
}

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(
        "concurrent update: the store is at revision {held}, but the change was based on {from}; retry the request"
    )]
    Conflict { held: u64, from: u64 },
    #[error("{}: another process has this store open: is a `remuda server` already running on this data directory?", .0.display())]
    InUse(PathBuf),
    #[error("{}: written by a newer version (format {found}, this version supports {FORMAT}): run that version, or \
         restore a backup", path.display())]
    Newer { path: PathBuf, found: u64 },
    #[error("{}: the file is damaged or is not a Remuda store ({why})", path.display())]
    Damaged { path: PathBuf, why: String },
    #[error("the server is stopping")]
    Closed,
    /// This server is not the leader, or has no quorum. Another server may be able to take the request.
    #[error("{0}")]
    Unavailable(String),
    #[error("{}: no space left on the device: free some space; nothing was changed", .0.display())]
    Full(PathBuf),
    #[error("{}: {why}", path.display())]
    Io { path: PathBuf, why: String },
    #[error(transparent)]
    Record(#[from] RecordError),
}
