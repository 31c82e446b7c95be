//! The settings `autoscale` and `schedule` of a service.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Allowed values of `idle`. Agents look for connections once a second.
pub const IDLE_MS: RangeInclusive<u64> = 1_000..=30 * DAY_MS;
/// Allowed stabilisation windows. The server keeps the recommendations of one window in memory.
pub const WINDOW_MS: RangeInclusive<u64> = 0..=DAY_MS;
/// Allowed values of `catch_up`.
pub const CATCH_UP_MS: RangeInclusive<u64> = 0..=366 * DAY_MS;
/// Allowed values of `history`. The runs are stored in the service's record.
pub const HISTORY_RUNS: RangeInclusive<u32> = 1..=100;

/// Keeps the replica count between `min` and `max`. Targets are averages per replica, and the one that needs the most
/// replicas decides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Autoscale {
    pub min: u32,
    pub max: u32,
    /// Percent of the CPU reservation. Without one, of the limit. Without either, of one core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_percent: Option<u32>,
    /// Percent of the memory reservation. Without one, of the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_percent: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// Open inbound TCP connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<u32>,
    /// Requests per second through the ingress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<u32>,
    /// Rancher's `scale_policy`: add this many replicas at a time while the hosts have room. Excludes targets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub increment: Option<u32>,
    /// How long the load must stay low before replicas are removed.
    pub stabilization_ms: u64,
    /// How long the load must stay high before replicas are added.
    pub up_stabilization_ms: u64,
}

impl Default for Autoscale {
    fn default() -> Self {
        Autoscale {
            min: 1,
            max: 1,
            cpu_percent: None,
            memory_percent: None,
            memory_bytes: None,
            connections: None,
            requests: None,
            increment: None,
            stabilization_ms: 120_000,
            up_stabilization_ms: 5_000,
        }
    }
}

impl Autoscale {
    pub fn has_target(&self) -> bool {
        let counts = [self.cpu_percent, self.memory_percent, self.connections, self.requests];
        self.memory_bytes.is_some() || counts.iter().any(Option::is_some)
    }

    /// The allowed replica count that is nearest to `replicas`.
    pub fn limit(&self, replicas: u32) -> u32 {
        replicas.min(self.max).max(self.min)
    }
}

/// When a job runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Schedule {
    /// Five cron fields, six with leading seconds, a name such as `@daily`, or `@every DURATION`.
    pub cron: String,
    /// A name from the IANA time zone database.
    pub time_zone: String,
    pub overlap: Overlap,
    /// A run that was due while no server was up starts late by at most this time.
    pub catch_up_ms: u64,
    /// Number of past runs to keep.
    pub history: u32,
}

impl Default for Schedule {
    fn default() -> Self {
        let (cron, time_zone) = (String::new(), "UTC".to_owned());
        Schedule { cron, time_zone, overlap: Overlap::Skip, catch_up_ms: 3_600_000, history: 20 }
    }
}

/// What happens if a run is due while the previous one is still running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// The new run is left out.
    #[default]
    Skip,
    /// The new run starts when the previous one has ended. At most one waits.
    Queue,
    /// The previous run is stopped first.
    Replace,
    /// Both run.
    Allow,
}

impl Overlap {
    pub fn name(self) -> &'static str {
        match self {
            Overlap::Skip => "skip",
            Overlap::Queue => "queue",
            Overlap::Replace => "replace",
            Overlap::Allow => "allow",
        }
    }
}
