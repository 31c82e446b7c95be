//! The server's audit log and its store.
//!
//! The log has a store of its own, so an entry neither creates a generation nor waits for a change of the fleet. The
//! entry of a successful request is stored before the response. All others are stored in batches, in the background.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use remuda_access::audit::Log;
use remuda_api::access::{AuditEntry, AuditResult, AuditRetention};
use tokio::sync::Notify;

use crate::clock::now_ms;
use crate::data_dir::{self, AUDIT_FILE};
use crate::store::redb::RedbStore;
use crate::store::{Loaded, Store, StoreError, Write};

/// The name of the store in etcd.
pub(crate) const STORE_NAME: &str = "audit";
/// Where a follower sends its entries.
pub(crate) const PEER_PATH: &str = "/peer/audit";
/// A response waits no longer for its entry to be stored.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Audit {
    /// On a follower, only the entries that it has not passed to the leader yet.
    log: Mutex<Log>,
    /// Locked during a write, so concurrent requests share the next one.
    pub(crate) writer: tokio::sync::Mutex<Writer>,
    is_follower: bool,
    /// Signalled when there are entries that no request waits for.
    pub(crate) pending: Notify,
}

pub(crate) struct Writer {
    pub(crate) store: Arc<dyn Store>,
    revision: u64,
}

impl Audit {
    /// A damaged file is moved aside, because it must not keep the server from starting.
    pub(crate) async fn open_file(data_dir: &Path) -> anyhow::Result<Arc<Audit>> {
        let path = data_dir.join(AUDIT_FILE);
        let store = match RedbStore::open(&path) {
            Err(error @ StoreError::Damaged { .. }) => {
                let aside = path.with_extension(format!("damaged-{}", data_dir::timestamp(now_ms())));
                std::fs::rename(&path, &aside)?;
                tracing::error!("{error}: moved it to {}, and started a new audit log", aside.display());
                RedbStore::open(&path)?
            }
            opened => opened?,
        };
        Ok(Audit::open(Arc::new(store)).await?)
    }

    pub(crate) async fn open(store: Arc<dyn Store>) -> Result<Arc<Audit>, StoreError> {
        let (revision, log) = read(&*store).await?;
        Ok(Audit::new(log, Writer { store, revision }, false))
    }

    pub(crate) fn of_follower(store: Arc<dyn Store>) -> Arc<Audit> {
        Audit::new(Log::default(), Writer { store, revision: 0 }, true)
    }

    fn new(log: Log, writer: Writer, is_follower: bool) -> Arc<Audit> {
        Arc::new(Audit { log: Mutex::new(log), writer: writer.into(), is_follower, pending: Notify::new() })
    }

    pub(crate) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Oldest first.
    pub async fn entries(&self) -> Result<Vec<Arc<AuditEntry>>, StoreError> {
        if !self.is_follower {
            return Ok(self.log().entries());
        }
        let store = self.writer.lock().await.store.clone();
        Ok(read(&*store).await?.1.entries())
    }

    pub(crate) async fn record(self: &Arc<Self>, entry: AuditEntry, retention: AuditRetention) {
        let must_wait = entry.result == AuditResult::Ok && !self.is_follower;
        self.log().record(entry, now_ms(), retention);
        let audit = self.clone();
        let save = async move { audit.save().await.is_ok() };
        // The background task retries a failed write and logs its error.
        if !must_wait || !matches!(tokio::time::timeout(SAVE_TIMEOUT, tokio::spawn(save)).await, Ok(Ok(true))) {
            self.pending.notify_one();
        }
    }

    /// Stores everything that was recorded before the call.
    pub(crate) async fn save(&self) -> Result<(), StoreError> {
        let mut writer = self.writer.lock().await;
        let unsaved = self.log().take_unsaved();
        if unsaved.is_empty() {
            return Ok(());
        }
        let writes = unsaved.iter().map(|(id, entry)| match entry {
            Some(entry) => Write::Put(key(*id), encode(entry)),
            None => Write::Delete(key(*id)),
        });
        let committed = writer.store.commit(writer.revision, writes.collect()).await;
        if let Ok(revision) | Err(StoreError::Conflict { held: revision, .. }) = &committed {
            writer.revision = *revision;
        }
        committed.map(drop).inspect_err(|_| self.log().mark_unsaved(unsaved.iter().map(|(id, _)| *id)))
    }

    pub(crate) async fn close(&self) {
        if !self.is_follower
            && let Err(error) = self.save().await
        {
            tracing::debug!(%error, "cannot store the last entries of the audit log");
        }
        self.writer.lock().await.store.close().await;
    }
}

fn key(id: u64) -> String {
    format!("{id:016x}")
}

fn encode(entry: &AuditEntry) -> Vec<u8> {
    // Strings and numbers always serialise.
    serde_json::to_vec(entry).unwrap_or_default()
}

async fn read(store: &dyn Store) -> Result<(u64, Log), StoreError> {
    let Loaded { revision, records } = store.load().await?;
    let parse = |(key, value): &(String, Vec<u8>)| {
        serde_json::from_slice(value).inspect_err(|error| tracing::error!(key, %error, "skipping an audit entry")).ok()
    };
    let log = tokio::task::spawn_blocking(move || Log::of(records.iter().filter_map(parse))).await;
    Ok((revision, log.map_err(|fault| StoreError::Io { path: AUDIT_FILE.into(), why: fault.to_string() })?))
}

/// The log in a backup: one line of JSON per entry.
pub(crate) fn to_lines(entries: &[Arc<AuditEntry>]) -> Vec<u8> {
    entries.iter().flat_map(|entry| encode(entry).into_iter().chain(*b"\n")).collect()
}

/// The contents of a store with the entries of [`to_lines`].
pub(crate) fn from_lines(text: &str) -> serde_json::Result<Loaded> {
    let record = |line: &str| Ok((key(serde_json::from_str::<AuditEntry>(line)?.id), line.as_bytes().to_vec()));
    Ok(Loaded { revision: 1, records: text.lines().map(record).collect::<serde_json::Result<_>>()? })
}
