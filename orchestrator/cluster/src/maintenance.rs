//! The leader's housekeeping, which bounds the size of etcd: snapshots, trimming the log and compacting the history.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use etcd_client::{Compare, CompareOp, DeleteOptions, GetOptions, TxnOp};

use crate::Error;
use crate::etcd::Timing;
use crate::layout::{self, Snapshot};
use crate::term::Term;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A snapshot is due after this many commits, or when the log is larger than both this size and the last snapshot.
const LOG_MAX_ENTRIES: u64 = 1_000;
const LOG_MAX_BYTES: u64 = 4 << 20;
/// etcd's history is kept for at least this long, which lets a follower finish reading at a fixed revision.
const HISTORY: Duration = Duration::from_secs(60);

impl Term {
    /// Does the housekeeping until the future is dropped.
    pub async fn maintain(self: Arc<Self>) {
        let mut mark: Option<(Instant, i64)> = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.maintain_once(&mut mark).await {
                tracing::warn!("cannot compact the data in etcd: {error}");
            }
        }
    }

    /// `mark` is a revision of etcd, with the time at which it was current.
    async fn maintain_once(&self, mark: &mut Option<(Instant, i64)>) -> Result<(), Error> {
        let meta = self.replica.layout.read(&self.replica.etcd, GetOptions::new(), Timing::SMALL).await?;
        let (marked, revision) = *mark.get_or_insert((Instant::now(), meta.revision));
        if marked.elapsed() >= HISTORY {
            self.replica.etcd.compact(revision).await?;
            *mark = Some((Instant::now(), meta.revision));
        }
        let last = meta.snapshot.unwrap_or_default();
        let is_long = meta.head.sequence >= last.sequence + LOG_MAX_ENTRIES;
        if is_long || self.logged_bytes.load(Ordering::Relaxed) > LOG_MAX_BYTES.max(last.size_bytes) {
            self.snapshot().await?;
        }
        Ok(())
    }

    /// Replaces everything that etcd has of the map with records under the current cluster key.
    pub async fn encrypt_again(&self) -> Result<(), Error> {
        // A commit in progress may use the previous key.
        let last = {
            let _writing = self.replica.writing.lock().await;
            self.replica.position().sequence
        };
        // The second snapshot deletes the log up to the first.
        self.snapshot().await?;
        self.snapshot().await?;
        let meta = self.replica.layout.read(&self.replica.etcd, GetOptions::new(), Timing::SMALL).await?;
        match meta.snapshot {
            Some(snapshot) if snapshot.trimmed >= last => Ok(()),
            _ => Err(Error::Unavailable("the snapshot was not stored".into())),
        }
    }

    /// Stores the whole map, and deletes the log up to the previous snapshot. Commits continue meanwhile.
    ///
    /// The newer part of the log stays, so that a follower which is slightly behind need not read the snapshot.
    pub async fn snapshot(&self) -> Result<(), Error> {
        let _snapshotting = self.snapshotting.lock().await;
        let (replica, keys) = (self.replica.clone(), &self.replica.layout);
        let meta = keys.read(&replica.etcd, GetOptions::new(), Timing::SMALL).await?;
        let previous = meta.snapshot.unwrap_or_default();
        self.logged_bytes.store(0, Ordering::Relaxed);
        let encode = move || {
            let record = replica.snapshot();
            record.encode(&replica.key).map(|bytes| (record.to.sequence, bytes))
        };
        let (sequence, bytes) = tokio::task::spawn_blocking(encode).await??;
        // Names sort by age. Each attempt has its own, so that its chunks cannot mix with those of a failed one.
        let name = format!("{:016x}", meta.revision);
        let prefix = keys.snapshot(&name);
        for (key, value) in layout::chunks(&prefix, &bytes) {
            self.write(None, vec![TxnOp::put(key, value, None)], Timing::BULK).await?;
        }
        let snapshot = Snapshot { name, sequence, size_bytes: bytes.len() as u64, trimmed: previous.sequence };
        let delete = |start: String, end: String| TxnOp::delete(start, Some(DeleteOptions::new().with_range(end)));
        let writes = vec![
            TxnOp::put(keys.meta("snapshot"), layout::json(&snapshot), None),
            delete(keys.entry(0), keys.entry(previous.sequence + 1)),
            delete(keys.snapshot(""), prefix),
        ];
        // A repeated request must not replace a newer snapshot.
        let is_first = Compare::mod_revision(keys.meta("snapshot"), CompareOp::Less, meta.revision + 1);
        self.replica.etcd.txn(self.fenced(Some(is_first)).and_then(writes), Timing::BULK).await.map(drop)
    }
}
