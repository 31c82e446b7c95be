//! Resource statistics: CPU, memory, network and OOM kills. They are kept in memory and never stored.

mod sample;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use sample::{ContainerSample, HostSample, METRICS_QUESTION, SAMPLE_INTERVAL_MS, Sample};

/// The resources that are in use. Rates are means over the last few seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Usage {
    /// 1.0 is one core.
    pub cpu_cores: f64,
    /// Memory in use, without the inactive page cache.
    pub memory_bytes: u64,
    pub rx_bytes_per_second: u64,
    pub tx_bytes_per_second: u64,
    /// Processes that the kernel killed for lack of memory.
    pub oom_kills: u64,
}

/// The usage of a container, a service or a host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageRow {
    /// A container's name, `stack/service` or a host's name.
    pub name: String,
    /// `stack/service`. Null in the row of a host.
    pub service: Option<String>,
    /// Null in the row of a service.
    pub host: Option<String>,
    /// Number of running containers that were measured.
    pub containers: u32,
    pub usage: Usage,
    /// The limit, or a host's capacity. Null if there is none.
    pub cpu_limit_cores: Option<f64>,
    /// The limit, or a host's capacity. Null if there is none.
    pub memory_limit_bytes: Option<u64>,
    /// Time of the oldest measurement in this row (RFC 3339).
    pub sampled: String,
}

/// Response of `GET /v1/stats`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Stats {
    /// An object without a current measurement has no row.
    pub rows: Vec<UsageRow>,
    /// The sum of all matching rows, regardless of `limit`.
    pub total: Usage,
    /// Number of matching rows, regardless of `limit`.
    pub count: u32,
    /// Number of matching hosts or running containers that have no current measurement.
    pub unmeasured: u32,
    /// Reasons why rows are missing.
    pub warnings: Vec<String>,
}
