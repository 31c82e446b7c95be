//! Adaptive balancing: its settings in assignments, the messages about load, and what the API returns.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent implements `balance: adaptive`.
pub const ADAPTIVE_FEATURE: &str = "adaptive-balancing";
pub const WARMUP_DEFAULT_MS: u64 = 15_000;
pub const WARMUP_MAX_MS: u64 = 3_600_000;
/// The most backends in one [`crate::link::Report`], and in one [`SlowBackends`].
pub const LOAD_ENTRIES_MAX: usize = 1_024;

/// The settings of a service whose [`crate::assignment::Service::balance`] is `adaptive`.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Adaptive {
    #[prost(uint64, tag = "1")]
    pub warmup_ms: u64,
    /// A key of [`crate::assignment::Node::zones`], or empty.
    #[prost(string, tag = "2")]
    pub prefer: String,
}

impl Adaptive {
    pub fn new(warmup_ms: u64, prefer: String) -> Adaptive {
        Adaptive { warmup_ms, prefer }
    }
}

/// What one host has measured of one backend since its last report.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct LoadReport {
    #[prost(uint32, tag = "1")]
    pub endpoint_id: u32,
    #[prost(uint32, tag = "2")]
    pub service_id: u32,
    /// The fields of `remuda_load::Samples`. More can follow.
    #[prost(uint64, repeated, tag = "3")]
    pub samples: Vec<u64>,
}

impl LoadReport {
    pub fn new(endpoint_id: u32, service_id: u32, samples: [u64; 5]) -> LoadReport {
        LoadReport { endpoint_id, service_id, samples: samples.into() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SlowBackendsRequest {}

/// The backends that the leader finds slow. Each message replaces the one before.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct SlowBackends {
    /// The part of an even share that each should get, by endpoint ID.
    #[prost(btree_map = "uint32, float", tag = "1")]
    pub factors: std::collections::BTreeMap<u32, f32>,
}

/// How adaptive balancing treats one container, by the measurements of all hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct BackendLoad {
    /// Its part of the service's recent connections and requests, in percent. Null if there were none.
    pub share_percent: Option<f64>,
    /// The geometric mean of its recent response times, in microseconds. Null if none was timed.
    pub response_time_us: Option<u64>,
    /// Its weight for published ports, in percent of a full one. Hosts with clients of their own can give it less.
    pub weight_percent: f64,
    /// `normal`, `slow`, `warming-up`, `failing` or `implausible`.
    pub condition: String,
    /// Why it gets less, or no more, than an even share. Null if its condition is `normal`.
    pub reason: Option<String>,
}
