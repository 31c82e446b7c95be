//! Published ports that a host cannot open.

/// The first port of a service that keeps failing to open on the reporting host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct FailedPort {
    #[prost(uint32, tag = "1")]
    pub service_id: u32,
    /// As in `8080/tcp`.
    #[prost(string, tag = "2")]
    pub port: String,
    #[prost(string, tag = "3")]
    pub error: String,
    /// The generation of the assignment under which it last failed.
    #[prost(uint64, tag = "4")]
    pub generation: u64,
}

impl FailedPort {
    /// The most services that one report names.
    pub const LISTED_MAX: usize = 256;

    pub fn new(service_id: u32, port: String, error: String) -> FailedPort {
        FailedPort { service_id, port, error, generation: 0 }
    }

    #[must_use]
    pub fn at(self, generation: u64) -> FailedPort {
        FailedPort { generation, ..self }
    }
}
