//! Backup targets, and the parts of volume, host and container records that volume operations maintain.
//!
//! Times are in Unix milliseconds.

use std::collections::BTreeMap;

use remuda_api::blob::Content;
use remuda_api::resource::MoveVolumes;
use serde::{Deserialize, Serialize};

use crate::table::{Encrypted, RestoreRule, Schema, Stored, Summary};

/// A restic repository for backups of volumes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupTarget {
    pub name: String,
    pub location: String,
    /// The JSON of the repository, with its password and credentials.
    pub encrypted_repository: Content,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted_server_password: Option<Content>,
    /// The JSON of the repository as the servers open it, if only they delete snapshots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted_prune_repository: Option<Content>,
    /// None means the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_every_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_read_bytes: Option<u64>,
    pub created_ms: u64,
}

impl BackupTarget {
    pub fn prune_repository_label(&self) -> String {
        format!("volume-target/{}/prune-repository", self.name)
    }

    pub fn repository_label(&self) -> String {
        format!("volume-target/{}/repository", self.name)
    }

    pub fn server_password_label(&self) -> String {
        format!("volume-target/{}/server-password", self.name)
    }
}

impl Stored for BackupTarget {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "volume-target",
        encrypted: Some(|name, target| {
            let (repository, password) = (Some(&target.encrypted_repository), &target.encrypted_server_password);
            let title = |what: &str| Some(format!("the {what} of backup target {name}"));
            let mut fields = Encrypted::field(target.repository_label(), repository, title("credentials"));
            fields.extend(Encrypted::field(
                target.server_password_label(),
                password.as_ref(),
                title("server password"),
            ));
            let prune = target.encrypted_prune_repository.as_ref();
            fields.extend(Encrypted::field(target.prune_repository_label(), prune, title("pruning credentials")));
            fields
        }),
        restore: RestoreRule::Recovered(|name, target| Summary::of(format!("backup target {name}"), target)),
    };
}

/// The failures in a row of something that the server repeats by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Attempts {
    pub failures: u32,
    /// No attempt starts before this time.
    pub retry_ms: u64,
    pub error: String,
}

impl Attempts {
    /// Counts a failure. The delay of the next attempt doubles with each one, from `first_ms` up to `max_ms`.
    pub fn back_off(&mut self, first_ms: u64, max_ms: u64, now_ms: u64) {
        let delay_ms = (first_ms << self.failures.min(16)).min(max_ms);
        (self.failures, self.retry_ms) = (self.failures.saturating_add(1), now_ms + delay_ms.max(1));
    }
}

/// The backups of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupRecord {
    /// The target, the point in time and the ID of the last snapshot. The time is 0 if there is none.
    pub target: String,
    pub last_ms: u64,
    pub snapshot: String,
    /// The schedule and time zone from which `next_ms` was computed.
    pub planned_for: String,
    pub next_ms: Option<u64>,
    /// Set while a scheduled backup is due: the time from which it is late.
    pub late_ms: Option<u64>,
    /// The attempts in the target of the volume's `backup` setting.
    pub attempts: Attempts,
    /// The target and the error of a requested backup that failed, until a backup to any target succeeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_request: Option<(String, String)>,
}

/// The standby copy of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyRecord {
    pub copy: Option<StandbyCopy>,
    /// The volume's data was replaced after that copy.
    pub is_outdated: bool,
    /// The ID of the copy on the volume's own host that each update reuses.
    pub staging: String,
    /// When the volume first had both data and a `standby` setting, or 0.
    pub since_ms: u64,
    pub attempts: Attempts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyCopy {
    pub id: String,
    pub node_id: u32,
    pub host: String,
    pub time_ms: u64,
    /// All volumes in the copy.
    pub volumes: Vec<String>,
}

/// Replaced data of a volume that a host still has to turn into an old copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Retirement {
    pub node_id: u32,
    /// The ID of the volume on that host.
    pub id: String,
    pub operation: String,
    /// The time of the current attempt. None until the containers have started on their new host.
    pub issued_ms: Option<u64>,
}

/// A drain that moves the host's volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evacuation {
    pub options: MoveVolumes,
    /// By volume name.
    pub attempts: BTreeMap<String, Attempts>,
}

/// The last period in which a container may have been frozen for a point-in-time copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pause {
    pub since_ms: u64,
    /// The deadline of the step, until the step has ended.
    pub until_ms: u64,
}
