//! Images: resolving tags to digests, and pulling them ahead of an update.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent resolves, prefetches and receives images.
pub const FEATURE: &str = "images";

/// When the server asks a registry for the digest of a tag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ResolveImage {
    /// At every deployment.
    #[default]
    Always,
    /// Only if the service's `image` has changed.
    Changed,
    Never,
}

impl ResolveImage {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// An image that some hosts must have before an update stops any container.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Prefetch {
    #[prost(string, tag = "1")]
    pub image: String,
    /// See [`crate::assignment::Container::image_digest`].
    #[prost(string, tag = "2")]
    pub digest: String,
    #[prost(bool, tag = "3")]
    pub is_pushed: bool,
    /// See [`crate::engine::EngineSpec::platform`].
    #[prost(string, tag = "4")]
    pub platform: String,
    /// See [`crate::engine::EngineSpec::pull`].
    #[prost(string, tag = "5")]
    pub pull: String,
    /// The hosts that need it, sorted.
    #[prost(uint32, repeated, tag = "6")]
    pub node_ids: Vec<u32>,
    /// Identifies this request among those of the service. A host pulls once per value.
    #[prost(uint64, tag = "7")]
    pub request: u64,
}

/// A host's answer to a [`Prefetch`]. A pull that is still running has none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ImageStatus {
    #[prost(uint32, tag = "1")]
    pub service_id: u32,
    /// See [`Prefetch::request`].
    #[prost(uint64, tag = "2")]
    pub request: u64,
    /// Why the pull failed. Empty if the host has the image.
    #[prost(string, tag = "3")]
    pub error: String,
}
