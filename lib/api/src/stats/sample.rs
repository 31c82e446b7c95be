//! The resource usage that an agent sends to the server.

/// How often an agent measures, in milliseconds.
pub const SAMPLE_INTERVAL_MS: u64 = 5000;
/// The [`crate::link::SeeOrder::question`] that an agent answers with the text of its `/metrics`.
pub const METRICS_QUESTION: &str = r#"{"ask":"metrics"}"#;

/// One measurement of a host and all its containers. It replaces the previous one.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HostSample {
    /// The whole machine.
    #[prost(message, optional, tag = "1")]
    pub host: Option<Sample>,
    #[prost(message, repeated, tag = "2")]
    pub containers: Vec<ContainerSample>,
    /// The size of the machine. The host's facts can offer less to the scheduler.
    #[prost(uint32, tag = "3")]
    pub cores: u32,
    #[prost(uint64, tag = "4")]
    pub memory_capacity_bytes: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ContainerSample {
    /// See [`crate::assignment::Container::name`].
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "2")]
    pub sample: Option<Sample>,
    /// A container without a process is reported only if it has had OOM kills.
    #[prost(bool, tag = "3")]
    pub is_running: bool,
}

/// Rates are means since the previous measurement.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Sample {
    /// Microseconds of CPU time per second.
    #[prost(uint64, tag = "1")]
    pub cpu_us_per_second: u64,
    #[prost(uint64, tag = "2")]
    pub memory_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub rx_bytes_per_second: u64,
    #[prost(uint64, tag = "4")]
    pub tx_bytes_per_second: u64,
    /// A total.
    #[prost(uint64, tag = "5")]
    pub oom_kills: u64,
}
