//! Services whose replica count follows their load or the clock: `idle`, `autoscale` and `schedule`.

mod connections;
mod spec;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use connections::{OpenConnections, OpenCount};
pub use spec::{Autoscale, CATCH_UP_MS, HISTORY_RUNS, IDLE_MS, Overlap, Schedule, WINDOW_MS};

/// In [`crate::link::HostFacts::features`]: the agent holds and reports connection attempts to sleeping services.
pub const WAKE_FEATURE: &str = "wake-on-connect";
/// The reason that an agent reports for a running container that cannot accept a connection yet.
pub const NOT_LISTENING: &str = "waiting for it to listen on a TCP port, which `idle` requires";

/// A summary of a service's automatic scaling. Fields of settings that it does not use are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Scaling {
    /// It has no containers because it is idle. The next connection starts it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_asleep: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<u32>,
    /// The cron expression.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_run: Option<String>,
    /// The latest run that started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_run: Option<JobRun>,
}

/// Why a service has its replica count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ScalingDetails {
    /// The current evaluation, one sentence each. Empty if the service has a fixed replica count.
    pub status: Vec<String>,
    /// The latest automatic changes, oldest first.
    pub decisions: Vec<ScalingDecision>,
    /// The runs of a scheduled job, oldest first.
    pub runs: Vec<JobRun>,
}

/// An automatic change of the replica count. It is also the stored form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ScalingDecision {
    pub time: String,
    pub from: u32,
    pub to: u32,
    pub reason: String,
}

/// One run of a scheduled job. It is also the stored form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct JobRun {
    /// Counts the service's runs from 1.
    pub number: u64,
    /// When it was due or was requested.
    pub scheduled: String,
    pub started: Option<String>,
    pub finished: Option<String>,
    pub state: RunState,
    /// Why it failed or did not start, or that it was started manually. Otherwise empty.
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RunState {
    /// It waits for the previous run to end.
    #[default]
    Queued,
    Running,
    Succeeded,
    Failed,
    /// It did not start because of the overlap policy.
    Skipped,
    /// It did not start because no server was up in time.
    Missed,
    /// It was stopped by a newer run or by a user.
    Cancelled,
}

impl RunState {
    pub fn name(self) -> &'static str {
        match self {
            RunState::Queued => "queued",
            RunState::Running => "running",
            RunState::Succeeded => "succeeded",
            RunState::Failed => "failed",
            RunState::Skipped => "skipped",
            RunState::Missed => "missed",
            RunState::Cancelled => "cancelled",
        }
    }

    pub fn has_ended(self) -> bool {
        !matches!(self, RunState::Queued | RunState::Running)
    }
}
