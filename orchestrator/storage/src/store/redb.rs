//! The embedded store: one redb file, one durable transaction per commit.
//!
//! redb has a checksum for every page, but does not check it when it reads. All checksums are therefore verified when
//! the file is opened. Commits have two phases, because after a crash redb otherwise treats a damaged last commit as an
//! incomplete one and silently rolls it back.

use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::BoxFuture;
use redb::backends::FileBackend;
use redb::{Database, DatabaseError, ReadableDatabase, ReadableTable, StorageError, TableDefinition, WriteTransaction};
use tokio::sync::broadcast;

use super::{Committed, FORMAT, Loaded, Store, StoreError, Write, panics};

const RECORDS: TableDefinition<&str, &[u8]> = TableDefinition::new("records");
/// `revision` and `format`.
const NUMBERS: TableDefinition<&str, u64> = TableDefinition::new("numbers");
/// All state is in memory anyway; redb's own default is 1 GiB.
const CACHE_BYTES: usize = 4 << 20;
/// Commits a slow watcher may be behind before it has to load again.
const WATCH_BACKLOG: usize = 256;

pub struct RedbStore {
    file: Arc<File>,
    commits: broadcast::Sender<Committed>,
}

struct File {
    path: PathBuf,
    slot: Mutex<Slot>,
}

enum Slot {
    Open(Database),
    /// At first, and after an I/O error: redb wants to be opened again then, and the next call does.
    ToOpen,
    Closed,
}

impl RedbStore {
    /// Opens and verifies the store at `path`, or creates it if the file is missing or empty.
    pub fn open(path: &Path) -> Result<RedbStore, StoreError> {
        if std::fs::metadata(path).map_or_else(|error| error.kind() == ErrorKind::NotFound, |found| found.len() == 0) {
            create(path, &Loaded::default())?;
        }
        let file = File { path: path.to_owned(), slot: Mutex::new(Slot::ToOpen) };
        file.with(|_| Ok(()))?;
        Ok(RedbStore { file: Arc::new(file), commits: broadcast::channel(WATCH_BACKLOG).0 })
    }

    /// Applies `writes` by replacing the file with a new one, which has no trace of the old values. The revision stays.
    pub async fn rewrite(&self, writes: Vec<Write>) -> Result<(), StoreError> {
        let file = self.file.clone();
        off_thread(move || {
            let rewritten = file.with(|database| rewrite(&file.path, load(database)?, &writes))?;
            *file.slot.lock().unwrap_or_else(PoisonError::into_inner) = Slot::Open(rewritten);
            Ok(())
        })
        .await
    }
}

impl Store for RedbStore {
    fn load(&self) -> BoxFuture<'_, Result<Loaded, StoreError>> {
        let file = self.file.clone();
        Box::pin(off_thread(move || file.with(load)))
    }

    fn commit(&self, from: u64, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, StoreError>> {
        self.commit_as(from, from + 1, writes)
    }

    fn commit_as(&self, from: u64, to: u64, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, StoreError>> {
        let file = self.file.clone();
        Box::pin(async move {
            let (writes, revision) = off_thread(move || {
                let revision = file.with(|database| commit(database, from, to, &writes))??;
                Ok((writes, revision))
            })
            .await?;
            // Nobody watching is fine.
            let _ = self.commits.send(Committed { revision, writes });
            Ok(revision)
        })
    }

    fn scrub(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.rewrite(Vec::new()))
    }

    fn watch(&self) -> broadcast::Receiver<Committed> {
        self.commits.subscribe()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        let file = self.file.clone();
        Box::pin(async move {
            let closed = off_thread(move || {
                *file.slot.lock().unwrap_or_else(PoisonError::into_inner) = Slot::Closed;
                Ok(())
            });
            if let Err(error) = closed.await {
                tracing::error!(%error, "cannot close the store");
            }
        })
    }
}

/// Disk work waits on a thread of its own, never on the ones that serve connections.
async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let lost = |e: tokio::task::JoinError| StoreError::Io { path: PathBuf::new(), why: e.to_string() };
    tokio::task::spawn_blocking(work).await.map_err(lost)?
}

impl File {
    fn with<T>(&self, work: impl FnOnce(&Database) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        let mut slot = self.slot.lock().unwrap_or_else(PoisonError::into_inner);
        let database = match std::mem::replace(&mut *slot, Slot::ToOpen) {
            Slot::Open(database) => database,
            Slot::ToOpen => open(&self.path)?,
            Slot::Closed => {
                *slot = Slot::Closed;
                return Err(StoreError::Closed);
            }
        };
        match work(&database) {
            Ok(value) => {
                *slot = Slot::Open(database);
                Ok(value)
            }
            Err(error) => Err(explain(&self.path, error)),
        }
    }
}

/// Verifies and reads a store that no server has open.
pub fn read(path: &Path) -> Result<Loaded, StoreError> {
    load(&open(path)?).map_err(|error| explain(path, error))
}

/// Writes a complete store to `path`. A crash at any point leaves no file there, or the previous one.
pub fn create(path: &Path, loaded: &Loaded) -> Result<(), StoreError> {
    let records = loaded.records.iter().map(|(key, value)| (key, value));
    replace(path, loaded.revision, records).map(drop).map_err(|error| explain(path, error))
}

fn open(path: &Path) -> Result<Database, StoreError> {
    panics::catch(|| open_verified(path)).unwrap_or_else(|panic| Err(damaged(path, panic)))
}

fn open_verified(path: &Path) -> Result<Database, StoreError> {
    let failure = |error| match error {
        DatabaseError::DatabaseAlreadyOpen => StoreError::InUse(path.into()),
        DatabaseError::UpgradeRequired(_) => damaged(path, "redb file format too old"),
        DatabaseError::Storage(StorageError::Io(io))
            if matches!(io.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) =>
        {
            damaged(path, io)
        }
        other => explain(path, other.into()),
    };
    let mut database = Database::builder().set_cache_size(CACHE_BYTES).open(path).map_err(failure)?;
    // The last commit of an open file always has two phases, so this repairs only the list of free pages.
    if !database.check_integrity().map_err(failure)? {
        tracing::warn!("repaired the list of free pages in {}; the records are intact", path.display());
    }
    match format(&database) {
        Ok(Some(FORMAT)) => Ok(database),
        Ok(Some(found)) if found > FORMAT => Err(StoreError::Newer { path: path.into(), found }),
        Ok(_) => Err(damaged(path, "it has no format number")),
        Err(redb::Error::TableDoesNotExist(_) | redb::Error::TableTypeMismatch { .. }) => {
            Err(damaged(path, "its tables are missing"))
        }
        Err(error) => Err(explain(path, error)),
    }
}

fn begin_write(database: &Database) -> Result<WriteTransaction, redb::Error> {
    let mut transaction = database.begin_write()?;
    transaction.set_two_phase_commit(true);
    Ok(transaction)
}

fn format(database: &Database) -> Result<Option<u64>, redb::Error> {
    let read = database.begin_read()?;
    let found = read.open_table(NUMBERS)?.get("format")?.map(|number| number.value());
    Ok(found)
}

fn load(database: &Database) -> Result<Loaded, redb::Error> {
    let read = database.begin_read()?;
    let revision = read.open_table(NUMBERS)?.get("revision")?.map_or(0, |number| number.value());
    let table = read.open_table(RECORDS)?;
    let mut records = Vec::new();
    for entry in table.iter()? {
        let (key, value) = entry?;
        records.push((key.value().to_owned(), value.value().to_owned()));
    }
    Ok(Loaded { revision, records })
}

fn commit(database: &Database, from: u64, to: u64, writes: &[Write]) -> Result<Result<u64, StoreError>, redb::Error> {
    // redb's default durability is Immediate: commit returns when the data is on disk.
    let transaction = begin_write(database)?;
    {
        let mut numbers = transaction.open_table(NUMBERS)?;
        let held = numbers.get("revision")?.map_or(0, |number| number.value());
        if held != from {
            return Ok(Err(StoreError::Conflict { held, from }));
        }
        numbers.insert("revision", to)?;
        let mut records = transaction.open_table(RECORDS)?;
        for write in writes {
            match write {
                Write::Put(key, value) => drop(records.insert(key.as_str(), value.as_slice())?),
                Write::Delete(key) => drop(records.remove(key.as_str())?),
            }
        }
    }
    transaction.commit()?;
    Ok(Ok(to))
}

/// A crash at any point leaves the old or the new file at `path`. Both stay locked throughout.
fn rewrite(path: &Path, loaded: Loaded, writes: &[Write]) -> Result<Database, redb::Error> {
    let mut all: std::collections::BTreeMap<String, Vec<u8>> = loaded.records.into_iter().collect();
    for write in writes {
        match write {
            Write::Put(key, value) => all.insert(key.clone(), value.clone()),
            Write::Delete(key) => all.remove(key),
        };
    }
    replace(path, loaded.revision, all.iter())
}

fn replace<'a>(
    path: &Path,
    revision: u64,
    all: impl Iterator<Item = (&'a String, &'a Vec<u8>)>,
) -> Result<Database, redb::Error> {
    let beside = path.with_extension("new");
    let file =
        std::fs::OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(&beside)?;
    if let Ok(previous) = std::fs::metadata(path) {
        file.set_permissions(previous.permissions())?;
    }
    let database = Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(FileBackend::new(file))?;
    let transaction = begin_write(&database)?;
    for (name, number) in [("format", FORMAT), ("revision", revision)] {
        transaction.open_table(NUMBERS)?.insert(name, number)?;
    }
    let mut records = transaction.open_table(RECORDS)?;
    for (key, value) in all {
        records.insert(key.as_str(), value.as_slice())?;
    }
    drop(records);
    transaction.commit()?;
    std::fs::rename(&beside, path)?;
    path.parent().map(|dir| std::fs::File::open(dir)?.sync_all()).transpose()?;
    Ok(database)
}

fn damaged(path: &Path, why: impl ToString) -> StoreError {
    StoreError::Damaged { path: path.into(), why: why.to_string() }
}

fn explain(path: &Path, error: redb::Error) -> StoreError {
    match error {
        // redb's wording for a checksum mismatch.
        redb::Error::Corrupted(why) if why.starts_with("Primary is corrupted") => {
            damaged(path, "a checksum does not match")
        }
        redb::Error::Corrupted(why) => damaged(path, why),
        redb::Error::Io(io) if io.kind() == ErrorKind::StorageFull => StoreError::Full(path.into()),
        other => StoreError::Io { path: path.into(), why: other.to_string() },
    }
}
