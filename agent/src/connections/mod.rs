//! The connection record: which service connects to which. The kernel counts, and this module sums, stores and reports.

mod backends;
mod proxies;
mod record;
mod resolve;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use remuda_abi::addr::PROTO_TCP;
use remuda_agent_balance::backends::Pending;
use remuda_agent_balance::load::Exchange;
use remuda_agent_model::shown::Shown;
use remuda_api::policy::ConnectionCount;
use remuda_sys::clock::now_ms;
use tokio::sync::watch;

pub(crate) use self::proxies::Proxies;
use self::record::Record;
pub(crate) use self::resolve::rule_names;
use self::resolve::{Directories, Directory};
use crate::dataplane::Dataplane;
use crate::kernel::{PolicyMaps, outbound_sockets};
use crate::runner::blocking;
use crate::runtime::Runtimes;
use crate::told::Told;

/// In the agent's data directory.
pub(crate) const FILE: &str = "connections.json";
const READ_EVERY: Duration = Duration::from_secs(1);
/// The record is stored, and the addresses of DNS names expire, after this many readings.
const READINGS_PER_UPKEEP: u64 = 30;
/// The kernel's `TCP_ESTABLISHED`.
const ESTABLISHED: u8 = 1;

/// A handle to the record.
#[derive(Clone, Default)]
pub(crate) struct Connections {
    record: Arc<Mutex<Record>>,
    pub(crate) backends: Arc<Pending>,
    pub(crate) loads: Arc<Exchange>,
}

impl Connections {
    pub(crate) fn new(loads: Arc<Exchange>) -> Connections {
        Connections { loads, ..Connections::default() }
    }

    /// The records for a report: those that changed since `version`, or all without one. `version` is advanced.
    pub(crate) fn since(&self, version: &mut Option<u64>) -> Vec<ConnectionCount> {
        let (counts, current) = self.lock().since(*version, now_ms());
        *version = Some(current);
        counts
    }

    fn lock(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The task that keeps the record.
pub(crate) struct Recorder {
    pub(crate) connections: Connections,
    pub(crate) dataplane: Dataplane,
    pub(crate) runtimes: Arc<Runtimes>,
    pub(crate) shown: watch::Receiver<Arc<Shown>>,
    pub(crate) data_dir: PathBuf,
}

impl Recorder {
    pub(crate) async fn run(mut self) {
        let maps = match self.dataplane.with(|kernel| kernel.policy_maps()).await {
            Some(Ok(maps)) => maps,
            Some(Err(error)) => return tracing::warn!(%error, "connections are not recorded"),
            None => return,
        };
        let path = self.data_dir.join(FILE);
        load(&path).into_iter().for_each(|count| self.connections.lock().add(count, now_ms()));
        if self.shown.wait_for(|shown| shown.is_observed && shown.told.is_some()).await.is_err() {
            return;
        }
        let (mut directories, mut is_unsaved) = (Directories::default(), false);
        let mut proxies = Proxies::new(self.runtimes.clone());
        for reading in 0_u64.. {
            let Some(assignment) = self.shown.borrow().told.clone() else { return };
            let taken = maps.take_connections().inspect_err(|error| tracing::debug!(%error)).unwrap_or_default();
            let responses = proxies.take_responses(&assignment).await;
            let has_counts = !taken.is_empty() || !responses.is_empty();
            if reading == 0 || (has_counts && assignment.generation != directories.0[0].generation) {
                directories.0.swap(0, 1);
                directories.0[0] = Directory::of(&assignment);
                self.connections.lock().retain(|identity| directories.0[0].identities.contains(&identity));
            }
            self.add(directories.convert(&taken), &maps);
            backends::add_attempts(&self.connections.backends, &directories.0[0], &taken);
            backends::add_responses(&self.connections.backends, &directories.0[0], &responses);
            if reading == 0 {
                let open = self.open_connections(&assignment, &directories).await;
                self.add(open, &maps);
            }
            is_unsaved |= self.connections.lock().settle(now_ms());
            if (reading + 1).is_multiple_of(READINGS_PER_UPKEEP) {
                let counts = std::mem::take(&mut is_unsaved).then(|| self.connections.since(&mut None));
                let (maps, path) = (maps.clone(), path.clone());
                blocking(move || upkeep(&maps, &path, counts)).await;
            }
            tokio::time::sleep(READ_EVERY).await;
        }
    }

    fn add(&self, counts: Vec<ConnectionCount>, maps: &PolicyMaps) {
        let mut record = self.connections.lock();
        for mut count in counts {
            count.dns_name = count.peer_address.parse().ok().and_then(|ip| maps.name_of(ip)).unwrap_or_default();
            record.add(count, now_ms());
        }
    }

    /// The TCP connections that are open but not in the record, because they are older than the programs that count.
    async fn open_connections(&self, assignment: &Told, directories: &Directories) -> Vec<ConnectionCount> {
        let managed = assignment.rest().containers.iter().filter(|container| !container.ip.is_empty());
        let namespaces: Vec<_> =
            managed.filter_map(|c| Some((c.endpoint_id, self.runtimes.namespace(&c.name)?))).collect();
        let list = move || {
            let of = |(id, netns): (u32, PathBuf)| {
                outbound_sockets(&netns).unwrap_or_default().into_iter().map(move |s| (id, s))
            };
            namespaces
                .into_iter()
                .flat_map(of)
                .filter(|(_, s)| s.protocol == PROTO_TCP && s.state == ESTABLISHED)
                .collect()
        };
        let sockets: Vec<_> = tokio::task::spawn_blocking(list).await.unwrap_or_default();
        let record = self.connections.lock();
        let counts =
            sockets.iter().filter_map(|(id, s)| directories.record(*id, true, s.peer.ip(), PROTO_TCP, s.peer.port()));
        counts.filter(|count| !record.has(count)).map(|count| ConnectionCount { allowed: 1, ..count }).collect()
    }
}

/// The file holds the time at which it was written, in Unix milliseconds, and the records.
type Stored = (u64, Vec<ConnectionCount>);

fn upkeep(maps: &PolicyMaps, path: &Path, counts: Option<Vec<ConnectionCount>>) {
    if let Err(error) = maps.expire_names() {
        tracing::warn!(%error, "cannot remove the expired addresses of DNS names");
    }
    let Some(counts) = counts else { return };
    let stored: Stored = (now_ms(), counts);
    let bytes = serde_json::to_vec(&stored).map_err(std::io::Error::other);
    if let Err(error) = bytes.and_then(|bytes| remuda_sys::durable::write(path, &bytes, 0o600)) {
        tracing::warn!(%error, "cannot store the connection record in {}", path.display());
    }
}

/// A missing or damaged file only makes the record start empty.
fn load(path: &Path) -> Vec<ConnectionCount> {
    let stored = std::fs::read(path).ok().and_then(|bytes| serde_json::from_slice::<Stored>(&bytes).ok());
    let (written_ms, mut counts) = stored.unwrap_or_default();
    counts
        .iter_mut()
        .for_each(|count| count.idle_ms = count.idle_ms.saturating_add(now_ms().saturating_sub(written_ms)));
    counts
}
