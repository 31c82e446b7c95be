//! The open connections of containers whose service sleeps when idle or scales by its connections.

/// The latest measurement of one host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenConnections {
    /// Changes with each measurement, about once a second.
    #[prost(uint64, tag = "1")]
    pub sample: u64,
    /// A container that could not be measured is left out.
    #[prost(message, repeated, tag = "2")]
    pub containers: Vec<OpenCount>,
}

/// The inbound TCP connections of one container.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OpenCount {
    #[prost(uint32, tag = "1")]
    pub endpoint_id: u32,
    #[prost(uint32, tag = "2")]
    pub open: u32,
    /// Those that were also open at the previous measurement. A health check's connection is rarely among them.
    #[prost(uint32, tag = "3")]
    pub lasting: u32,
}
