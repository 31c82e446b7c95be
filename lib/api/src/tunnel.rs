//! The results of the probes that hosts send to each other through the tunnel.

/// The path from the reporting host to one peer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerPath {
    #[prost(uint32, tag = "1")]
    pub node_id: u32,
}
