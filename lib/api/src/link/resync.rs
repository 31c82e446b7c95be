//! The call with which a host returns its [`StateCopy`]s to a restored server.

use crate::assignment::{Blob, Ring, StateCopy};

/// Set in the metadata of a rejected `Assign` call if the server asks for a `Resync` call.
pub const RESYNC_HEADER: &str = "remuda-resync";

/// Parts of the host's last assignment. The server checks every field against the copies.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ResyncRequest {
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    #[prost(message, repeated, tag = "2")]
    pub copies: Vec<StateCopy>,
    #[prost(uint32, repeated, tag = "3")]
    pub node_ids: Vec<u32>,
    #[prost(uint32, repeated, tag = "4")]
    pub service_ids: Vec<u32>,
    #[prost(message, repeated, tag = "5")]
    pub rings: Vec<Ring>,
    /// The secrets and configs that the agent has in memory.
    #[prost(message, repeated, tag = "6")]
    pub blobs: Vec<Blob>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ResyncReply {}
