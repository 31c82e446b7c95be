//! What an agent reports about its volume tasks, its copies and the sizes of its volumes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The JSON of [`crate::link::Report::volumes`]. It replaces the host's previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeReport {
    /// By task ID, for the tasks of the current assignment.
    pub tasks: BTreeMap<String, TaskStatus>,
    /// Absent until the agent has read its store.
    pub copies: Option<Vec<HostCopy>>,
    /// The disk usage of the named volumes that have been measured.
    pub sizes_bytes: BTreeMap<String, u64>,
    /// The free space of the file system that has the volumes.
    pub available_bytes: Option<u64>,
    /// The part of that space that a copy must leave free.
    pub reserve_bytes: u64,
    /// That file system clones files, so a point-in-time copy needs little space. Absent while it is unknown.
    pub has_reflinks: Option<bool>,
    pub has_rsync: bool,
    pub has_restic: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TaskStatus {
    /// `waiting_for` is set while the task retries.
    Running {
        done_bytes: u64,
        total_bytes: u64,
        waiting_for: Option<String>,
    },
    Done(Outcome),
    Failed(String),
}

/// The result of a task. Each kind of work sets the fields that apply to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcome {
    /// The ID of the uploaded snapshot.
    pub snapshot: Option<String>,
    /// How long the containers were frozen or stopped.
    pub pause_ms: Option<u64>,
    /// The size of the files in the uploaded snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// The repository of an upload is a directory on the disk that has the volumes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_on_own_disk: bool,
    /// The bytes that a local copy would lack. Absent if it fits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacks_bytes: Option<u64>,
    /// The snapshots of a check that the repository does not have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// What a check found wrong with the repository.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
}

/// A copy in an agent's store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostCopy {
    pub id: String,
    /// It was the data of a volume, so only a user removes it.
    pub is_old: bool,
    /// It has all data of one point in time, flushed to disk.
    pub is_complete: bool,
    /// Its volumes, each with its disk usage if that has been measured.
    pub volumes: BTreeMap<String, Option<u64>>,
    /// For an old copy, the stack in the label of the first Docker volume that it came from.
    pub stack: String,
    /// By volume, the stacks that differ from `stack`.
    pub other_stacks: BTreeMap<String, String>,
    /// The directory on the host that has one subdirectory for each volume.
    pub path: String,
    /// When it was completed or set aside, by the host's clock.
    pub time_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CopyKind {
    /// The data that a move, a restore, an import or a failover has replaced.
    Old,
    /// The latest complete copy on the standby host.
    Standby,
    /// The working copy of an operation.
    Staging,
}
