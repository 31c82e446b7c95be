//! The logs of removed containers, saved in the agent's data directory.
//!
//! The log is copied and the container is removed. A stopped container would keep its volumes and its image in use, and
//! `docker container prune` would delete its log.

mod file;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use remuda_agent_model::action::UnitSpec;
use remuda_agent_model::observed::Unit;
use remuda_api::assignment::Container;
use tokio::sync::mpsc;

use self::file::Origin;
use crate::interface::Log;
use crate::log::LogChunk;

/// In the data directory.
const DIRECTORY: &str = "past-logs";
/// Logs per replica: four removed containers, and the current one if it has finished.
const PER_REPLICA_MAX: usize = 5;
/// How much of the end of one log is saved.
pub(crate) const LINES_MAX: u32 = 10_000;
const LOG_BYTES_MAX: usize = 1 << 20;
/// Limits for the whole host, which a job with many completions can reach. The oldest logs are deleted first.
const FILES_MAX: usize = 4096;
const TOTAL_BYTES_MAX: u64 = 256 << 20;
/// The removal of a container waits for its log, so a slow runtime gets no more than this for each step.
const READ_LIMIT: Duration = Duration::from_secs(2);

/// Identifies a container on this host, as the plan does: name, spec revision and address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key(String, u64, Option<Ipv4Addr>);

impl Key {
    pub(crate) fn of_spec(spec: &UnitSpec) -> Key {
        Key(spec.name.clone(), spec.spec_revision, spec.ip)
    }

    pub(crate) fn of_unit(unit: &Unit) -> Key {
        Key(unit.name.clone(), unit.spec_revision, unit.ip)
    }
}

/// The saved logs of this host. Clones share them.
#[derive(Clone)]
pub(crate) struct PastLogs {
    dir: PathBuf,
    index: Arc<Mutex<Index>>,
}

#[derive(Default)]
struct Index {
    /// The containers in the assignment.
    assigned: HashMap<Key, Origin>,
    /// Containers that have left the assignment but still exist.
    departed: HashMap<Key, Origin>,
    /// Origin and size in bytes, by file number. Newer files have higher numbers.
    files: BTreeMap<u64, (Origin, u64)>,
    /// The files of containers that had left the assignment. A rollback can assign their origin to a new container.
    departed_files: HashSet<u64>,
}

impl PastLogs {
    pub(crate) fn open(data_dir: &Path) -> PastLogs {
        let dir = data_dir.join(DIRECTORY);
        let index = Index { files: file::list(&dir), ..Index::default() };
        PastLogs { dir, index: Arc::new(Mutex::new(index)) }
    }

    /// Records the service and replica of each assigned container. `existing` are the containers on this host.
    pub(crate) fn assign(&self, containers: &[Container], existing: &HashSet<Key>) {
        let entry = |container: &Container| {
            (Key(container.name.clone(), container.spec_revision, container.ip.parse().ok()), Origin::of(container))
        };
        let Index { assigned, departed, .. } = &mut *self.lock();
        departed.extend(std::mem::replace(assigned, containers.iter().map(entry).collect()));
        departed.retain(|key, _| existing.contains(key) && !assigned.contains_key(key));
    }

    /// Saves the end of the log that `open` returns, or nothing if it returns `None`. A failure is only logged, because it
    /// must not prevent the container's removal.
    pub(crate) async fn save(&self, key: Key, open: impl Future<Output = Option<Log>>) {
        if self.lock().origin(&key).is_none() {
            return;
        }
        let Ok(Some(log)) = tokio::time::timeout(READ_LIMIT, open).await else { return };
        let (lines, logs) = (last_lines(log).await, self.clone());
        if !lines.is_empty() {
            let _ = tokio::task::spawn_blocking(move || logs.write(&key, lines)).await;
        }
    }

    fn write(&self, key: &Key, mut lines: VecDeque<LogChunk>) {
        let mut index = self.lock();
        // Its service may have been removed while the log was read.
        let Some(origin) = index.origin(key).cloned() else { return };
        // After a rollback, the saved log of this origin can be that of an earlier container.
        let earlier = index.newest(|saved| *saved == origin).and_then(|number| file::read(&self.dir, number).ok());
        prepend_older(&mut lines, earlier.unwrap_or_default());
        let number = index.files.last_key_value().map_or(1, |(last, _)| last + 1);
        match file::write(&self.dir, number, &origin, &lines) {
            Ok(size_bytes) => {
                index.delete(&self.dir, |_, saved| *saved == origin);
                index.files.insert(number, (origin, size_bytes));
                if !index.assigned.contains_key(key) {
                    index.departed_files.insert(number);
                }
                let surplus = index.surplus();
                index.delete(&self.dir, |number, _| surplus.contains(&number));
            }
            Err(error) => {
                tracing::warn!("cannot save the log of {} in {}: {error}", origin.name, self.dir.display());
                file::delete(&self.dir, number);
            }
        }
    }

    /// The last `tail` lines (0 = all) of a removed container. The log is empty if none is saved.
    pub(crate) async fn read(
        &self,
        name: &str,
        endpoint_id: u32,
        spec_revision: u64,
        tail: u32,
    ) -> std::io::Result<Log> {
        let wanted = (name, endpoint_id, spec_revision);
        let number =
            self.lock().newest(|saved| (saved.name.as_str(), saved.endpoint_id, saved.spec_revision) == wanted);
        match number {
            Some(number) => self.read_file(number, tail).await,
            None => Ok(mpsc::channel(1).1),
        }
    }

    /// The saved log of a container that is still assigned.
    pub(crate) async fn read_assigned(&self, name: &str, tail: u32) -> Option<Log> {
        let number = {
            let index = self.lock();
            let origin = index.assigned.values().find(|origin| origin.name == name)?;
            index.newest(|saved| saved == origin).filter(|number| !index.departed_files.contains(number))?
        };
        self.read_file(number, tail).await.ok()
    }

    async fn read_file(&self, number: u64, tail: u32) -> std::io::Result<Log> {
        let dir = self.dir.clone();
        let lines = tokio::task::spawn_blocking(move || file::read(&dir, number)).await??;
        let skipped = if tail == 0 { 0 } else { lines.len().saturating_sub(tail as usize) };
        let (sender, log) = mpsc::channel(lines.len() - skipped + 1);
        for line in lines.into_iter().skip(skipped) {
            // The channel has room for all of them.
            let _ = sender.try_send(line);
        }
        Ok(log)
    }

    /// Deletes the logs of services for which `exists(stack, service)` is false, and saves none of theirs from now on.
    pub(crate) fn retain(&self, exists: impl Fn(&str, &str) -> bool) {
        let is_kept = |origin: &Origin| exists(&origin.stack, &origin.service);
        let mut index = self.lock();
        index.assigned.retain(|_, origin| is_kept(origin));
        index.departed.retain(|_, origin| is_kept(origin));
        index.delete(&self.dir, |_, origin| !is_kept(origin));
        if index.files.is_empty() {
            let _ = std::fs::remove_dir(&self.dir);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index {
    fn origin(&self, key: &Key) -> Option<&Origin> {
        self.assigned.get(key).or_else(|| self.departed.get(key))
    }

    fn newest(&self, is_wanted: impl Fn(&Origin) -> bool) -> Option<u64> {
        self.files.iter().rev().find(|(_, (origin, _))| is_wanted(origin)).map(|(number, _)| *number)
    }

    /// The numbers of the files that exceed a limit.
    fn surplus(&self) -> HashSet<u64> {
        let (mut per_replica, mut surplus) = (HashMap::new(), HashSet::new());
        let (mut count, mut total_bytes) = (0, 0);
        for (number, (origin, size_bytes)) in self.files.iter().rev() {
            let rank = per_replica.entry((&origin.stack, &origin.service, origin.replica)).or_insert(0_usize);
            *rank += 1;
            if *rank <= PER_REPLICA_MAX {
                count += 1;
                total_bytes += *size_bytes;
            }
            if *rank > PER_REPLICA_MAX || count > FILES_MAX || total_bytes > TOTAL_BYTES_MAX {
                surplus.insert(*number);
            }
        }
        surplus
    }

    fn delete(&mut self, dir: &Path, is_unwanted: impl Fn(u64, &Origin) -> bool) {
        let unwanted = self.files.extract_if(.., |number, (origin, _)| is_unwanted(*number, origin));
        for (number, _) in unwanted {
            self.departed_files.remove(&number);
            file::delete(dir, number);
        }
    }
}

/// Adds the lines of `earlier` that precede all of `lines`, as far as the limits of one log allow.
fn prepend_older(lines: &mut VecDeque<LogChunk>, earlier: Vec<LogChunk>) {
    let first_ms = lines.front().map_or(0, |line| line.time_ms);
    let mut size_bytes: usize = lines.iter().map(|line| line.bytes.len()).sum();
    for line in earlier.into_iter().rev().filter(|line| line.time_ms < first_ms) {
        size_bytes += line.bytes.len();
        if size_bytes > LOG_BYTES_MAX || lines.len() >= LINES_MAX as usize {
            break;
        }
        lines.push_front(line);
    }
}

/// The end of `log`, or of the part of it that arrives in time.
async fn last_lines(mut log: Log) -> VecDeque<LogChunk> {
    let (mut lines, mut size_bytes) = (VecDeque::new(), 0);
    let all = async {
        while let Some(line) = log.recv().await {
            size_bytes += line.bytes.len();
            lines.push_back(line);
            while size_bytes > LOG_BYTES_MAX
                && let Some(oldest) = lines.pop_front()
            {
                size_bytes -= oldest.bytes.len();
            }
        }
    };
    let _ = tokio::time::timeout(READ_LIMIT, all).await;
    lines
}
