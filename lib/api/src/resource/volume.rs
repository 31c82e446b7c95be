//! A volume, its details, and the request that assigns it to a host.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::volume::operation::{BackupStatus, StandbyStatus, VolumeCopy};

/// A named volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Volume {
    /// Full name.
    pub name: String,
    /// The stack that owns it, or null.
    pub stack: Option<String>,
    pub driver: String,
    /// The host that stores its data. Null if it has no data yet, or if every host that uses it has a copy.
    pub host: Option<String>,
    /// Names of the containers that mount it, and sleeping services and scheduled jobs as `stack/service`.
    pub used_by: Vec<String>,
    /// Disk usage. Null until its host has measured it.
    #[serde(default)]
    pub size_bytes: Option<u64>,
    /// Null if it has no `backup` setting and has never been backed up.
    #[serde(default)]
    pub backup: Option<BackupStatus>,
    /// Null if it has no `standby` setting.
    #[serde(default)]
    pub standby: Option<StandbyStatus>,
    /// The ID of the operation that is running on it.
    #[serde(default)]
    pub operation: Option<String>,
}

/// A volume and the location of its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeDetails {
    /// Full name.
    pub name: String,
    /// The stack that owns it, or null.
    pub stack: Option<String>,
    pub driver: String,
    /// Remuda did not create it and never deletes its data.
    pub external: bool,
    /// The ID that is stored with its data. Null if no host has reported one.
    pub id: Option<String>,
    pub state: VolumeState,
    /// The host that its containers run on. Null if they can run on any host.
    pub host: Option<String>,
    /// The hosts of the fleet from which a removal deletes it.
    pub stored_on: Vec<String>,
    /// Other hosts that report a volume of this name. Their data is not in use.
    pub also_found_on: Vec<String>,
    /// Names of the containers that mount it, and sleeping services and scheduled jobs as `stack/service`.
    pub used_by: Vec<String>,
    /// Disk usage. Null until its host has measured it.
    #[serde(default)]
    pub size_bytes: Option<u64>,
    /// Null if it has no `backup` setting and has never been backed up.
    #[serde(default)]
    pub backup: Option<BackupStatus>,
    /// Null if it has no `standby` setting.
    #[serde(default)]
    pub standby: Option<StandbyStatus>,
    /// The ID of the operation that is running on it.
    #[serde(default)]
    pub operation: Option<String>,
    /// Its old, standby and staging copies.
    #[serde(default)]
    pub copies: Vec<VolumeCopy>,
}

/// Whether the host of a volume has its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum VolumeState {
    /// It is not tied to one host: it has no data yet, is on shared storage, or has a copy on each host.
    Unbound,
    /// Its host reports it with the expected ID.
    Present,
    /// Its host has not reported it yet, or runs an agent that reports no volumes.
    Unverified,
    /// Its host no longer has it.
    Missing,
    /// Its host has a different volume of the same name.
    Replaced,
    /// Its host is dead or lost.
    HostDown,
    /// Its host was removed from the fleet.
    HostLeft,
}

impl VolumeState {
    /// Whether the data is gone from the fleet, and not merely out of reach.
    pub fn is_lost(self) -> bool {
        matches!(self, VolumeState::HostLeft | VolumeState::Missing | VolumeState::Replaced)
    }
}

/// Request body of `POST /v1/volumes/{name}/adopt`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeAdopt {
    /// The host that has the data. Can be omitted if only one host reports a volume of this name.
    pub host: Option<String>,
}
