//! Connections and requests per backend: what hosts report, and what the API returns.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What one host has counted for one backend since its last report.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BackendCounts {
    #[prost(uint32, tag = "1")]
    pub endpoint_id: u32,
    /// New connections, including those that failed.
    #[prost(uint64, tag = "2")]
    pub connections: u64,
    /// For a backend that is not watched, this includes the unanswered connections from inside the fleet.
    #[prost(uint64, tag = "3")]
    pub refused: u64,
    #[prost(uint64, tag = "4")]
    pub unanswered: u64,
    #[prost(uint64, tag = "5")]
    pub reset: u64,
    /// Completed TCP handshakes.
    #[prost(uint64, tag = "6")]
    pub accepted: u64,
    /// The handshakes that were timed, and their total duration.
    #[prost(uint64, tag = "7")]
    pub timed: u64,
    #[prost(uint64, tag = "8")]
    pub connect_us: u64,
    /// Responses that the ingress received, and those with a 5xx status.
    #[prost(uint64, tag = "9")]
    pub requests: u64,
    #[prost(uint64, tag = "10")]
    pub server_errors: u64,
    /// Set if this host asks for the backend to be ejected.
    #[prost(message, optional, tag = "11")]
    pub fault: Option<BackendFault>,
    #[prost(uint32, tag = "12")]
    pub service_id: u32,
}

impl BackendCounts {
    pub fn failures(&self) -> u64 {
        self.refused.saturating_add(self.unanswered).saturating_add(self.reset)
    }

    pub fn add(&mut self, more: &BackendCounts) {
        self.combine(more, u64::saturating_add);
        self.fault = more.fault.or(self.fault);
    }

    /// What was counted after `earlier`.
    pub fn since(mut self, earlier: &BackendCounts) -> BackendCounts {
        self.combine(earlier, u64::saturating_sub);
        self
    }

    fn combine(&mut self, other: &BackendCounts, how: fn(u64, u64) -> u64) {
        for (own, other) in [
            (&mut self.connections, other.connections),
            (&mut self.refused, other.refused),
            (&mut self.unanswered, other.unanswered),
            (&mut self.reset, other.reset),
            (&mut self.accepted, other.accepted),
            (&mut self.timed, other.timed),
            (&mut self.connect_us, other.connect_us),
            (&mut self.requests, other.requests),
            (&mut self.server_errors, other.server_errors),
        ] {
            *own = how(*own, other);
        }
    }
}

/// A port at which a backend failed consecutive connections and a probe, while other backends passed the probe.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BackendFault {
    #[prost(uint32, tag = "1")]
    pub port: u32,
    /// The probe was refused. Otherwise it got no answer.
    #[prost(bool, tag = "2")]
    pub is_refused: bool,
}

/// Traffic to one container, summed over all hosts. The totals start again when the server does.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BackendTraffic {
    pub stack: String,
    pub service: String,
    pub container: String,
    pub host: String,
    /// The number of the service's revision that it runs.
    pub revision: u32,
    /// `serving`, `ejected` or `out-of-service`.
    pub state: String,
    /// New connections, including those that failed.
    pub connections: u64,
    pub refused: u64,
    /// Connections that got no answer within a second, or before the client gave up.
    pub unanswered: u64,
    /// Established connections that the container reset.
    pub reset: u64,
    /// Responses through the ingress, and those with a 5xx status.
    pub requests: u64,
    pub server_errors: u64,
    /// Rates over the last 10 seconds.
    pub connections_per_second: f64,
    pub failures_per_second: f64,
    pub requests_per_second: f64,
    /// Mean duration of recent TCP handshakes from inside the fleet, in microseconds. Null if none was timed.
    pub connect_latency_us: Option<u64>,
    /// Start of the current run of failures (RFC 3339). Null if it is not failing.
    pub failing_since: Option<String>,
    /// Start and planned end of its ejection (RFC 3339). Null unless it is ejected.
    pub ejected_since: Option<String>,
    pub ejected_until: Option<String>,
    /// Why it is ejected.
    pub reason: Option<String>,
    /// Its share of new connections during a canary step, in percent.
    pub weight_percent: Option<f64>,
    /// Omitted unless the service is balanced adaptively.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load: Option<super::BackendLoad>,
}

/// One step of a canary release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CanaryStep {
    /// The share of new connections and requests that the new containers receive, in percent: 1 to 99.
    pub weight: u32,
    /// How long the step lasts once its containers serve.
    pub pause_ms: u64,
}

/// The pause of a canary step that names none.
pub const CANARY_PAUSE_DEFAULT_MS: u64 = 30_000;
/// More steps than this differ by less than any test of traffic can show.
pub const CANARY_STEPS_MAX: usize = 20;
/// The value of [`crate::assignment::Endpoint::weight`] that 0 stands for.
pub const WEIGHT_DEFAULT: u32 = 100;
