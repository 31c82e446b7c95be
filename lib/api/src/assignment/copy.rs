//! Encrypted copies of the server's records, which hosts store for it and return after a restore.

use prost::bytes::Bytes;

/// Announced by agents that store copies and implement the `Resync` call.
pub const COPIES_FEATURE: &str = "state-copies";

/// One record of the server's state. Only the server can read or create `data`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StateCopy {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
}
