//! What the clients and the operator observed during a run. Times are seconds since its start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use serde::Serialize;

#[derive(Debug, Default, Serialize)]
pub struct History {
    /// For comparing with the logs of the fleet.
    pub start_unix_s: f64,
    pub episodes: Vec<EpisodeRecord>,
    pub clients: BTreeMap<&'static str, ClientRecord>,
    pub statuses: Vec<Status>,
    pub stores: BTreeMap<&'static str, Store>,
    /// For each acknowledged row, its key and the Unix time at which the database server that stored it had started.
    pub writers: Vec<(String, f64)>,
    pub backups: Vec<Backup>,
    pub failovers: Vec<Failover>,
    /// When a connection succeeded that policy denies, and its target.
    pub denied_successes: Vec<(f64, String)>,
    /// The number of frames between hosts that showed a container's payload.
    pub clear_frames: usize,
    /// What the fleet holds without stacks, before and after the run.
    pub resources: [Resources; 2],
    /// Lines of the logs that report a panic.
    pub panics: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct EpisodeRecord {
    pub name: String,
    pub is_planned: bool,
    /// A problem names the cause if it contains one of these words. Empty if nothing is broken.
    pub causes: Vec<String>,
    pub start_s: f64,
    /// When the faults or the operation had ended.
    pub healed_s: f64,
    /// When the fleet had converged, or the time for that was over.
    pub end_s: f64,
    pub operation_error: Option<String>,
    pub convergence_error: Option<String>,
}

#[derive(Debug, Default, Serialize)]
pub struct ClientRecord {
    /// The services that its requests pass.
    pub services: &'static [&'static str],
    pub has_spare_replica: bool,
    pub requests: Vec<Request>,
    /// The start of the request that is under way.
    #[serde(skip)]
    pub pending_s: Option<f64>,
}

#[derive(Debug, Serialize)]
pub struct Request {
    pub start_s: f64,
    pub end_s: f64,
    pub error: Option<String>,
}

/// One run of `remuda status`.
#[derive(Debug, Default, Serialize)]
pub struct Status {
    pub start_s: f64,
    pub end_s: f64,
    pub problems: Vec<Problem>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Problem {
    pub id: String,
    pub message: String,
    pub is_critical: bool,
}

impl Problem {
    /// This warning outlasts the crashes that it reports, by up to half an hour.
    pub fn is_lasting(&self) -> bool {
        self.id.starts_with("service-restarting")
    }
}

/// The keys that were written to the API or the database.
#[derive(Debug, Default, Serialize)]
pub struct Store {
    /// With the times of the request and of its acknowledgement.
    pub acknowledged: BTreeMap<String, (f64, f64)>,
    /// A restore has named these as lost.
    pub reported_lost: BTreeSet<String>,
    /// At the end of the run, if it got that far.
    pub present: Option<BTreeSet<String>>,
}

/// A backup of the database that has succeeded.
#[derive(Debug, Serialize)]
pub struct Backup {
    pub started_s: f64,
    /// What PostgreSQL found after a restore.
    pub rows: BTreeSet<String>,
}

#[derive(Debug, Serialize)]
pub struct Failover {
    /// The point in time that the server gave for the standby copy.
    pub copy_s: f64,
    /// The former host of the database could not be reached after this.
    pub lost_s: f64,
}

/// Counts by names such as `h1 agent`.
#[derive(Debug, Default, Serialize)]
pub struct Resources {
    /// Containers, interfaces and map entries.
    pub objects: BTreeMap<String, u64>,
    pub descriptors: BTreeMap<String, u64>,
    pub memory_bytes: BTreeMap<String, u64>,
}

/// The history and its clock, shared by all threads.
pub struct Recorder {
    start: Instant,
    history: Mutex<History>,
}

impl Recorder {
    pub fn start() -> Recorder {
        let start_unix_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        Recorder { start: Instant::now(), history: Mutex::new(History { start_unix_s, ..History::default() }) }
    }

    pub fn now_s(&self) -> f64 {
        self.start.elapsed().as_millis() as f64 / 1e3
    }

    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
