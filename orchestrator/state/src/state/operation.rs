//! The records of operations on volumes, and of the copies that hosts have to delete afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep};
use remuda_api::volume::spec::Retention;
use serde::{Deserialize, Serialize};

use super::State;
use crate::table::{RestoreRule, Schema, Stored};

/// A running or recent operation. The tasks of its hosts are derived from it. Times are in Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Operation {
    pub id: String,
    pub kind: OperationKind,
    pub origin: Origin,
    pub by: String,
    /// The revision in which it was requested.
    pub revision: u64,
    /// The volume of the request comes first.
    pub volumes: Vec<OperationVolume>,
    /// The tmpfs volumes of its containers. They change hosts with the others, without data.
    pub tmpfs: Vec<String>,
    /// The owner of the first volume.
    pub stack: String,
    /// The node IDs of the source and the destination, or 0.
    pub from: u32,
    pub to: u32,
    /// Their names, which outlive the hosts.
    pub from_host: String,
    pub to_host: String,
    /// A source host was down at the request, so the operation does not wait for its containers to stop.
    pub is_forced: bool,
    pub leave_other_data: bool,
    pub limit_bytes_per_s: u64,
    pub target: String,
    pub snapshot: String,
    /// The retention that follows a scheduled backup.
    pub keep: Retention,
    /// The copy that it fills or reads. Empty for a live export.
    pub copy: String,
    /// The previous standby copy, if the destination has it.
    pub base: String,
    /// Set if it makes a point-in-time copy.
    pub capture: Option<Capture>,
    /// The services whose images the destination pulls in advance.
    pub prefetch: Vec<u32>,
    /// The snapshots that it looks for or deletes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<String>,
    /// The leader deletes them instead of a host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub prunes_on_server: bool,
    /// How much data a check reads. None if it only lists the snapshots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drill: Option<DrillPlan>,
    /// The directory of the archive that an import takes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// The host paths that its containers need on the destination.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bind_sources: Vec<String>,
    /// A backup reads the volumes themselves during its last pass, and makes no copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_direct: bool,
    /// The agent stops the containers for the last pass and starts them again, so there is no hold.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub agent_stops: bool,

    pub state: OperationState,
    pub step: OperationStep,
    /// Counts the steps and their repetitions, so that each task has its own ID.
    pub serial: u32,
    /// The step's task is in its host's assignment, or its stream has begun.
    pub is_assigned: bool,
    /// The keys of the containers that the step drains, pauses or stops, or of the one in which it runs a command.
    pub containers: Vec<String>,
    /// The containers of its volumes are stopped, and new ones are pending.
    pub is_holding: bool,
    /// The number of finished live passes, and the duration of the last one.
    pub passes: u32,
    pub pass_ms: u64,
    pub started_ms: u64,
    pub step_ms: u64,
    /// How long the step may take. None means no limit.
    pub limit_ms: Option<u64>,
    /// Set while a host or a task is stalled: the time at which the operation fails.
    pub give_up_ms: Option<u64>,
    /// When the hold stopped its first container.
    pub stopped_ms: Option<u64>,
    pub interruption_ms: Option<u64>,
    /// Its containers run again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_started: bool,
    /// Set while the step waits for a time after which it can go on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wake_ms: Option<u64>,
    /// How long a drill has taken to restore and test the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_ms: Option<u64>,
    /// The point in time of its copy or snapshot.
    pub point_ms: u64,
    pub finished_ms: Option<u64>,
    /// What the step waits for, or why the operation failed.
    pub message: String,
    /// A problem that does not make it fail.
    pub warning: String,
    /// That problem is a failed command or retention, which the volume's status shows as an error.
    pub has_problem: bool,
    /// Set if it has failed or was cancelled, and only its `after` commands remain.
    pub ending: Option<Ending>,
}

/// What started an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    #[default]
    User,
    Drain,
    Schedule,
}

/// A volume as its operation found it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OperationVolume {
    pub name: String,
    pub stack: String,
    /// 0 if it has no data yet.
    pub node_id: u32,
    pub id: String,
    /// Its name in the snapshot that is restored.
    pub source: String,
    /// Its ID on the destination, from the step `switching`.
    pub new_id: String,
    /// The destination already has it, and exchanges its data.
    pub is_exchanged: bool,
    /// The name of the generation that a backup reads.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub generation: String,
}

/// The replica whose container a drill runs, and its test.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DrillPlan {
    pub service_id: u32,
    pub ordinal: u32,
    pub command: Vec<String>,
    pub timeout_ms: u64,
}

/// The `snapshot` settings of all volumes of an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Capture {
    /// The containers are stopped instead of paused.
    pub stops: bool,
    pub max_pause_ms: u64,
    /// The commands that have not finished yet.
    pub before: Vec<CaptureCommand>,
    pub after: Vec<CaptureCommand>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CaptureCommand {
    pub service_id: u32,
    /// The command runs in a container that mounts this volume.
    pub volume: String,
    pub argv: Vec<String>,
    pub timeout_ms: u64,
}

/// The result of an operation that did not succeed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ending {
    pub state: OperationState,
    pub step: OperationStep,
    pub reason: String,
}

impl Operation {
    pub fn is_running(&self) -> bool {
        self.state == OperationState::Running
    }

    /// The volume of the request.
    pub fn volume(&self) -> &str {
        self.volumes.first().map_or("", |volume| &volume.name)
    }

    pub fn names(&self) -> Vec<String> {
        self.volumes.iter().map(|volume| volume.name.clone()).collect()
    }

    /// The names of its volumes, with the tmpfs volumes.
    pub fn all_names(&self) -> impl Iterator<Item = &String> {
        self.volumes.iter().map(|volume| &volume.name).chain(&self.tmpfs)
    }

    /// Whether it gives its volumes other data or another host.
    pub fn is_replacing(&self) -> bool {
        use OperationKind::{Failover, Import, Move, Restore};
        matches!(self.kind, Move | Restore | Import | Failover)
    }

    /// Whether the volumes already have their new data.
    pub fn is_committed(&self) -> bool {
        self.is_replacing() && matches!(self.step, OperationStep::Starting | OperationStep::Done)
    }

    /// Whether servers and clients of release 0.2.0 reject its kind.
    pub fn has_new_kind(&self) -> bool {
        matches!(self.kind, OperationKind::Verify | OperationKind::Check | OperationKind::Forget)
    }

    /// Whether it is a restore from an old copy instead of a snapshot.
    pub fn is_revert(&self) -> bool {
        self.kind == OperationKind::Restore && self.target.is_empty()
    }

    /// Whether a host may be exchanging data in place or using up a standby or old copy, which cannot be rolled back.
    pub fn is_irrevocable(&self) -> bool {
        let uses_up_copy = self.kind == OperationKind::Failover || self.is_revert();
        self.step == OperationStep::Switching && (uses_up_copy || self.volumes.iter().any(|volume| volume.is_exchanged))
    }

    /// False once it only reads a copy, so that other operations can use the volumes.
    pub fn uses_volumes(&self) -> bool {
        match (self.kind, self.step) {
            (OperationKind::Backup, OperationStep::Uploading | OperationStep::Pruning) => false,
            (OperationKind::Verify | OperationKind::Check | OperationKind::Forget, _) => false,
            (OperationKind::Export, _) if self.capture.is_none() => self.copy.is_empty(),
            (_, step) => step != OperationStep::Ready,
        }
    }

    /// Starts a step, or repeats the current one.
    pub fn enter(&mut self, step: OperationStep, limit_ms: Option<u64>, now_ms: u64) {
        (self.step, self.step_ms, self.limit_ms) = (step, now_ms, limit_ms);
        (self.serial, self.is_assigned, self.give_up_ms) = (self.serial + 1, false, None);
        self.message.clear();
    }
}

impl Stored for Operation {
    const SCHEMA: Schema<Self> =
        Schema { prefix: "volume-operation", encrypted: None, restore: RestoreRule::Disposable };
}

/// A copy that a host has to delete. The record is removed when the host no longer reports the copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Discard {
    pub node_id: u32,
    pub copy: String,
    /// The time of the current attempt (unix ms).
    pub issued_ms: u64,
}

impl Stored for Discard {
    const SCHEMA: Schema<Self> = Schema { prefix: "volume-discard", encrypted: None, restore: RestoreRule::Disposable };
}

/// An index of the running operations.
#[derive(Debug, Default)]
pub struct Running {
    /// Oldest first.
    pub all: Vec<Arc<Operation>>,
    /// By volume name.
    by_volume: BTreeMap<String, Vec<Arc<Operation>>>,
    /// By service ID: the operation whose destination pulls the service's image.
    pub prefetching: BTreeMap<u32, Arc<Operation>>,
}

impl Running {
    fn of(operations: &BTreeMap<String, Arc<Operation>>) -> Running {
        let mut all: Vec<_> = operations.values().filter(|operation| operation.is_running()).cloned().collect();
        all.sort_by_key(|operation| operation.revision);
        let mut running = Running::default();
        for operation in &all {
            for name in operation.all_names().filter(|_| operation.kind != OperationKind::Verify) {
                running.by_volume.entry(name.clone()).or_default().push(operation.clone());
            }
            for id in &operation.prefetch {
                running.prefetching.entry(*id).or_insert_with(|| operation.clone());
            }
        }
        Running { all, ..running }
    }

    /// The running operations of a volume, oldest first. A drill is not among them, because it only reads a snapshot.
    pub fn on(&self, volume: &str) -> &[Arc<Operation>] {
        self.by_volume.get(volume).map_or(&[], Vec::as_slice)
    }
}

impl State {
    pub fn running_operations(&self) -> &Running {
        self.volume_operations.index(Running::of)
    }
}
