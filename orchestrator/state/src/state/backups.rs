//! What the server knows about backups: the snapshots that it ordered, and the results of checks and drills.
//!
//! Times are in Unix milliseconds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::table::{RestoreRule, Schema, Stored};

/// Names the data of a volume from its first backup until it is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Generation {
    pub name: String,
    /// The host and the ID of the Docker volume with that data. With any other, the generation has ended.
    pub node_id: u32,
    pub volume_id: String,
}

/// A snapshot that this server ordered. Retention considers no other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SnapshotRecord {
    pub target: String,
    pub id: String,
    pub time_ms: u64,
    /// The volume of the request.
    pub volume: String,
    pub is_scheduled: bool,
    /// The name of the generation of each volume in it.
    pub generations: BTreeMap<String, String>,
    pub size_bytes: Option<u64>,
    /// The node ID of the host whose disk has both the repository and the volumes, or 0.
    pub disk_node_id: u32,
    /// It may have been deleted on purpose, so it counts for nothing until a listing has found it.
    pub is_doubtful: bool,
}

impl SnapshotRecord {
    pub fn key(target: &str, id: &str) -> String {
        format!("{target}/{id}")
    }
}

impl Stored for SnapshotRecord {
    const SCHEMA: Schema<Self> =
        Schema { prefix: "volume-snapshot", encrypted: None, restore: RestoreRule::Disposable };
}

/// The results of the checks of a backup target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TargetChecks {
    /// Every snapshot that this server has ordered since this time has a record.
    pub recorded_since_ms: u64,
    /// When the repository was last listed, and when its data was last read. 0 makes that due.
    pub listed_ms: u64,
    pub read_ms: u64,
    /// When its data was last read without any known damage.
    pub passed_ms: Option<u64>,
    /// Its location has changed, and the new repository has not been listed yet.
    pub is_unconfirmed: bool,
    /// What a check has found. It stays until a check has read all data.
    pub damage: String,
    /// The checks that could not run.
    pub attempts: super::Attempts,
    /// The node ID of a host that has the target's directory, if another host lacks it. Otherwise 0.
    pub only_node_id: u32,
}

impl Stored for TargetChecks {
    const SCHEMA: Schema<Self> =
        Schema { prefix: "volume-target-checks", encrypted: None, restore: RestoreRule::Disposable };
}

/// The evidence for and against the backups of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Verification {
    /// The schedule of drills from which `next_ms` was computed.
    pub planned_for: String,
    pub next_ms: Option<u64>,
    /// Set while a scheduled drill is due: the time of the next attempt to start it.
    pub due_ms: Option<u64>,
    pub passed: Option<PassedDrill>,
    pub failure: Option<FailedRestore>,
    /// By target, how many snapshots of the volume have disappeared from it since the last backup.
    pub missing: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PassedDrill {
    pub target: String,
    pub snapshot: String,
    pub at_ms: u64,
    pub recovery_ms: u64,
    /// A later check, drill or restore has failed. Retention still keeps the snapshot, which may be the last good one.
    pub is_revoked: bool,
}

/// A restore or a drill that failed. It stands until one succeeds with a snapshot that is at least as new.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FailedRestore {
    pub target: String,
    pub snapshot: String,
    /// The point in time of that snapshot.
    pub time_ms: u64,
    /// The files were restored and the service failed on them, so only a drill can settle it.
    pub is_drill: bool,
    /// A whole sentence.
    pub error: String,
}
