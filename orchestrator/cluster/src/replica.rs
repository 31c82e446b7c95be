//! A server's copy of the replicated map.
//!
//! The copy is in memory and follows the log in etcd. It is also saved to disk from time to time, so that a server
//! which starts without a quorum can serve reads. etcd alone decides what is committed.

mod saved;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use etcd_client::GetOptions;
use tokio::sync::watch;

use crate::Error;
use crate::etcd::{Etcd, Timing};
use crate::key::ClusterKey;
use crate::layout::{Joiner, Layout, Meta};
use crate::record::{Position, Record, Value};

/// Chunks per response, which is then at most 16 MiB.
const PAGE_CHUNKS: i64 = 64;

pub struct Replica {
    pub(crate) etcd: Etcd,
    pub(crate) key: ClusterKey,
    pub(crate) layout: Layout,
    /// Held while the copy is brought up to date, and during a commit.
    pub(crate) writing: tokio::sync::Mutex<()>,
    map: Mutex<Map>,
    changed: watch::Sender<()>,
    /// Held while a file in it is written.
    dir: Mutex<PathBuf>,
}

/// The contents after one commit.
#[derive(Default)]
pub struct Map {
    position: Position,
    values: BTreeMap<String, Value>,
    /// `None` until a snapshot of this map has been written.
    saved: Option<saved::Saved>,
}

impl Map {
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(key)
    }

    /// The entries whose keys start with `prefix`, in order and without the prefix.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Value)> {
        let from = self.values.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
    }

    /// Returns false, and changes nothing, if the record does not continue this map.
    fn apply(&mut self, record: Record) -> bool {
        if record.from != self.position {
            return false;
        }
        self.position = record.to;
        if let Some(saved) = &mut self.saved {
            saved.changed.extend(record.changes.iter().map(|(key, _)| key.clone()));
        }
        for (key, value) in record.changes {
            match value {
                Some(value) => self.values.insert(key, value),
                None => self.values.remove(&key),
            };
        }
        true
    }

    fn snapshot(&self) -> Record {
        let changes = self.values.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        Record { from: Position::default(), to: self.position, changes }
    }
}

impl Replica {
    /// Starts from the saved copy in `data_dir`, if there is a usable one. Blocks.
    pub fn open(etcd: Etcd, key: ClusterKey, data_dir: &Path) -> Arc<Replica> {
        let dir = data_dir.join(crate::DIR);
        let map = Map::read(&dir, &key);
        Arc::new(Replica {
            layout: Layout::new(&key.id()),
            etcd,
            key,
            writing: tokio::sync::Mutex::new(()),
            map: Mutex::new(map),
            changed: watch::Sender::new(()),
            dir: Mutex::new(dir),
        })
    }

    pub fn etcd(&self) -> &Etcd {
        &self.etcd
    }

    pub fn key(&self) -> &ClusterKey {
        &self.key
    }

    /// The guard delays commits, so hold it briefly.
    pub fn map(&self) -> MutexGuard<'_, Map> {
        self.map.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes after each change of the map.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(crate) fn position(&self) -> Position {
        self.map().position
    }

    pub(crate) fn snapshot(&self) -> Record {
        self.map().snapshot()
    }

    pub(crate) fn apply(&self, record: Record) -> bool {
        let is_applied = self.map().apply(record);
        self.changed.send_replace(());
        is_applied
    }

    /// Makes the copy equal to the head of `meta`.
    pub(crate) async fn catch_up(&self, meta: &Meta) -> Result<(), Error> {
        let _writing = self.writing.lock().await;
        let (position, trimmed) = (self.position(), meta.snapshot.as_ref().map_or(0, |snapshot| snapshot.trimmed));
        if (trimmed..meta.head.sequence).contains(&position.sequence) {
            self.read_log(meta, position.sequence, &mut |record| self.apply(record)).await?;
        }
        if self.position() == meta.head {
            return Ok(());
        }
        // The copy is too old for the log, or belongs to a history that was given up.
        let mut map = Map::default();
        if let Some(snapshot) = &meta.snapshot {
            let prefix = self.layout.snapshot(&snapshot.name);
            self.read(meta, prefix.clone(), format!("{prefix}~"), &mut |record| map.apply(record)).await?;
        }
        self.read_log(meta, map.position.sequence, &mut |record| map.apply(record)).await?;
        if map.position != meta.head {
            return Err(Error::Damaged(format!("commit {} is missing", map.position.sequence + 1)));
        }
        *self.map() = map;
        self.changed.send_replace(());
        Ok(())
    }

    async fn read_log(&self, meta: &Meta, after: u64, apply: Apply<'_>) -> Result<(), Error> {
        if after >= meta.head.sequence {
            return Ok(());
        }
        self.read(meta, self.layout.entry(after + 1), self.layout.entry(meta.head.sequence + 1), apply).await
    }

    /// Passes the records in a range of keys to `apply`, until it returns false.
    async fn read(&self, meta: &Meta, mut start: String, end: String, apply: Apply<'_>) -> Result<(), Error> {
        let options = GetOptions::new().with_range(end).with_revision(meta.revision).with_serializable();
        let mut joiner = Joiner::default();
        loop {
            let page = self.etcd.get(&start, options.clone().with_limit(PAGE_CHUNKS), Timing::BULK).await?;
            let joined: Vec<_> = page.kvs().iter().filter_map(|pair| joiner.push(pair.key(), pair.value())).collect();
            let key = self.key.clone();
            let decode = move || joined.into_iter().map(|bytes| Record::decode(bytes, &key)).collect::<Vec<_>>();
            for record in tokio::task::spawn_blocking(decode).await? {
                if !apply(record?) {
                    return Ok(());
                }
            }
            match page.kvs().last().filter(|_| page.more()) {
                Some(last) => start = format!("{}\0", String::from_utf8_lossy(last.key())),
                None => return Ok(()),
            }
        }
    }
}

type Apply<'a> = &'a mut (dyn FnMut(Record) -> bool + Send);
