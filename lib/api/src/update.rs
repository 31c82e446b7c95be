//! How the containers of a service give way to those of its next spec: what a user asks for, and how far it is.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use crate::revision::Revision;

/// Compose's `update_config` and `rollback_config`, with Docker Swarm's defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct UpdateSpec {
    /// Number of containers replaced at a time. 0 means all.
    pub parallelism: u32,
    /// Delay after a batch is ready, before the next batch starts.
    pub delay_ms: u64,
    pub failure_action: FailureAction,
    /// A new container that fails within this time of becoming ready counts as a failure.
    pub monitor_ms: u64,
    /// Tolerated share of failed containers before `failure_action` applies, in thousandths.
    pub max_failure_permille: u32,
    pub order: UpdateOrder,
}

impl Default for UpdateSpec {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            failure_action: FailureAction::default(),
            monitor_ms: MONITOR_DEFAULT_MS,
            max_failure_permille: 0,
            order: UpdateOrder::default(),
        }
    }
}

impl UpdateSpec {
    /// Nothing is asked for.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// What happens when too many new containers fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FailureAction {
    /// Pause the update. The remaining containers keep the old spec.
    #[default]
    Pause,
    Continue,
    /// Roll back to the previous spec. A failed rollback is paused.
    Rollback,
}

impl FailureAction {
    pub const ALL: [FailureAction; 3] = [Self::Pause, Self::Continue, Self::Rollback];

    /// As files say it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Continue => "continue",
            Self::Rollback => "rollback",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    /// The old container is taken out of service before its replacement starts.
    #[default]
    StopFirst,
    /// The old container keeps serving until its replacement is ready.
    StartFirst,
}

impl UpdateOrder {
    pub const ALL: [UpdateOrder; 2] = [Self::StopFirst, Self::StartFirst];

    /// As files say it.
    pub fn name(self) -> &'static str {
        match self {
            Self::StopFirst => "stop-first",
            Self::StartFirst => "start-first",
        }
    }
}

/// As in Docker Swarm.
pub const MONITOR_DEFAULT_MS: u64 = 5_000;
/// A day: who waits longer than that between two batches changes the file twice.
pub const DELAY_MAX_MS: u64 = 24 * 60 * 60 * 1_000;

/// Matches `upgrade_strategy` in rancher-compose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct UpgradeStrategy {
    pub batch_size: Option<u32>,
    pub interval_ms: Option<u64>,
    pub start_first: bool,
}

/// The progress of a rolling update or rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Change {
    pub state: ChangeState,
    /// The generation in which it started.
    pub generation: u64,
    /// Number of serving containers with the new spec.
    pub updated: u32,
    pub desired: u32,
    /// Why it was paused or rolled back. Further lines contain the failed container's last output.
    pub reason: Option<String>,
    /// Whether it is an upgrade, which keeps the old containers until it is confirmed or rolled back.
    #[serde(default)]
    pub keeps_old: bool,
    /// Whether it is returning to the last working revision, so that there is nothing to roll back. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restoring: bool,
    /// What it is waiting for, such as a new container, a canary step or the delay between batches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeState {
    #[default]
    Updating,
    RollingBack,
    RolledBack,
    Paused,
    /// The old containers are stopped and kept until the upgrade is confirmed or rolled back.
    Upgraded,
}

/// An action on a service's rolling update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case", tag = "action", deny_unknown_fields)]
pub enum RolloutOrder {
    /// Roll back to revision `to`, or to the last working revision before the current one if it is null.
    Undo {
        #[serde(default)]
        to: Option<u32>,
    },
    Pause,
    Resume,
    /// Confirm an upgrade and remove the old containers.
    Confirm,
}
