//! The store of one environment in the map that the servers replicate through etcd.
//!
//! Its keys in that map are `NAME/revision`, `NAME/secrets-key` and `NAME/records/KEY`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use remuda_cluster::replica::{Map, Replica};
use remuda_cluster::term::Term;
use remuda_cluster::{Change, Error};
use tokio::sync::{Mutex, broadcast};

use super::{Committed, Loaded, Store, StoreError, Write};

/// Commits that a slow watcher may be behind before it has to load again.
const WATCH_BACKLOG: usize = 256;

/// Access to the replicated map.
#[derive(Clone)]
pub enum Source {
    Leader(Arc<Term>),
    /// Read-only, and possibly behind the leader.
    Follower(Arc<Replica>),
}

impl Source {
    pub fn replica(&self) -> &Arc<Replica> {
        match self {
            Source::Leader(term) => &term.replica,
            Source::Follower(replica) => replica,
        }
    }

    fn term(&self) -> Result<&Arc<Term>, StoreError> {
        match self {
            Source::Leader(term) => Ok(term),
            Source::Follower(_) => Err(Error::Deposed.into()),
        }
    }

    /// Deletes all stores whose names are not in `kept`.
    pub async fn retain(&self, kept: &[String]) -> Result<(), StoreError> {
        let is_gone = |key: &&str| key.split_once('/').is_some_and(|(name, _)| kept.iter().all(|kept| kept != name));
        let delete = |key: &str| (key.to_owned(), None);
        let changes: Vec<Change> =
            self.replica().map().below("").map(|(key, _)| key).filter(is_gone).map(delete).collect();
        if changes.is_empty() { Ok(()) } else { Ok(self.term()?.commit(changes).await?) }
    }
}

impl From<Error> for StoreError {
    fn from(error: Error) -> StoreError {
        StoreError::Unavailable(match error {
            Error::Deposed => format!("{error}; nothing was changed"),
            _ => format!("{error}; the change may or may not have been applied"),
        })
    }
}

pub struct EtcdStore {
    source: Source,
    name: String,
    /// Held from the comparison of the revision until the end of the commit.
    committing: Arc<Mutex<()>>,
    is_closed: AtomicBool,
    commits: broadcast::Sender<Committed>,
}

impl EtcdStore {
    /// `name` must not contain a slash. A store that was never written is empty and has revision 0.
    pub fn open(source: Source, name: &str) -> EtcdStore {
        let commits = broadcast::channel(WATCH_BACKLOG).0;
        EtcdStore {
            source,
            name: name.to_owned(),
            committing: Arc::default(),
            is_closed: AtomicBool::new(false),
            commits,
        }
    }

    pub fn revision(&self) -> u64 {
        revision(&self.source.replica().map(), &self.name)
    }

    /// The text of the environment's `secrets.key`.
    pub fn secrets_key(&self) -> Option<String> {
        let key = self.source.replica().map().get(&format!("{}/secrets-key", self.name)).cloned();
        key.map(|text| String::from_utf8_lossy(&text).into_owned())
    }

    pub async fn set_secrets_key(&self, text: &str) -> Result<(), StoreError> {
        Ok(self.source.term()?.commit(vec![self.secrets_key_change(text)]).await?)
    }

    /// The changes that fill this store with the contents of another one.
    pub fn import(&self, loaded: Loaded, secrets_key: &str) -> Vec<Change> {
        let records = loaded.records.into_iter().map(|(key, value)| self.record_change(&Write::Put(key, value)));
        records.chain([self.revision_change(loaded.revision), self.secrets_key_change(secrets_key)]).collect()
    }

    fn record_change(&self, write: &Write) -> Change {
        match write {
            Write::Put(key, value) => (format!("{}/records/{key}", self.name), Some(value.as_slice().into())),
            Write::Delete(key) => (format!("{}/records/{key}", self.name), None),
        }
    }

    fn revision_change(&self, revision: u64) -> Change {
        (format!("{}/revision", self.name), Some(revision.to_be_bytes().into()))
    }

    fn secrets_key_change(&self, text: &str) -> Change {
        (format!("{}/secrets-key", self.name), Some(text.as_bytes().into()))
    }

    fn check_open(&self) -> Result<(), StoreError> {
        match &self.source {
            // Another server can take the request, which is worth more to the client than `Closed`.
            Source::Leader(term) if term.has_ended() => Err(Error::Deposed.into()),
            _ if self.is_closed.load(Ordering::Relaxed) => Err(StoreError::Closed),
            _ => Ok(()),
        }
    }
}

fn revision(map: &Map, name: &str) -> u64 {
    let bytes = map.get(&format!("{name}/revision")).and_then(|value| value.first_chunk::<8>());
    bytes.map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

impl Store for EtcdStore {
    fn load(&self) -> BoxFuture<'_, Result<Loaded, StoreError>> {
        Box::pin(async {
            self.check_open()?;
            let (map, prefix) = (self.source.replica().map(), format!("{}/records/", self.name));
            let records = map.below(&prefix).map(|(key, value)| (key.to_owned(), value.to_vec())).collect();
            Ok(Loaded { revision: revision(&map, &self.name), records })
        })
    }

    fn commit(&self, from: u64, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, StoreError>> {
        self.commit_as(from, from + 1, writes)
    }

    fn commit_as(&self, from: u64, to: u64, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, StoreError>> {
        Box::pin(async move {
            let committing = self.committing.clone().lock_owned().await;
            self.check_open()?;
            let (term, held) = (self.source.term()?.clone(), self.revision());
            if held != from {
                return Err(StoreError::Conflict { held, from });
            }
            let changes = writes.iter().map(|write| self.record_change(write)).chain([self.revision_change(to)]);
            let (changes, commits): (Vec<Change>, _) = (changes.collect(), self.commits.clone());
            // The lock is held to the end even if the caller goes away.
            let task = tokio::spawn(async move {
                let _committing = committing;
                term.commit(changes).await?;
                // There may be no watcher.
                let _ = commits.send(Committed { revision: to, writes });
                Ok::<_, Error>(to)
            });
            Ok(task.await.map_err(Error::from)??)
        })
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        let unconfirmed = |error: Error| StoreError::Unavailable(format!("{error}; nothing was changed"));
        Box::pin(async move { self.source.term()?.confirm().await.map_err(unconfirmed) })
    }

    fn shared_key(&self) -> Option<String> {
        self.secrets_key()
    }

    fn watch(&self) -> broadcast::Receiver<Committed> {
        self.commits.subscribe()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let _committing = self.committing.lock().await;
            self.is_closed.store(true, Ordering::Relaxed);
        })
    }
}
