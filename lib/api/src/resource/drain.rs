//! The predicted result of draining a host.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What draining a host would do, if every replacement became healthy and nothing else changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DrainPlan {
    pub host: String,
    /// One entry for each container on the host.
    pub containers: Vec<DrainedContainer>,
    /// Services that would have no healthy container until the host is active again, as `stack/service`.
    pub down: Vec<String>,
    /// Services that would have no healthy container until a replacement has started, as `stack/service`.
    pub interrupted: Vec<String>,
    /// The host's volumes, if the plan is for a drain that moves them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<crate::volume::operation::PlannedMove>,
}

/// The options of a drain that moves volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MoveVolumes {
    /// 0 means no limit.
    pub limit_bytes_per_s: u64,
    /// Move volumes whose containers also have anonymous volumes or writable bind mounts, which stay behind.
    pub leave_other_data: bool,
}

/// What a drain would do with one container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DrainedContainer {
    pub name: String,
    pub stack: String,
    pub service: String,
    pub action: DrainAction,
    /// The host of its replacement. Null unless it moves.
    pub to: Option<String>,
    /// Why it does not move. Otherwise null.
    pub reason: Option<String>,
    /// Its data does not survive or does not move with it: the container paths of those anonymous volumes and writable mounts.
    pub data_left_behind: Vec<String>,
}

/// The outcome for one container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DrainAction {
    /// It is replaced on another host.
    Move,
    /// It stops, and its replacement is pending.
    Wait,
    /// It stops and is not replaced, as in a global service.
    Stop,
}
