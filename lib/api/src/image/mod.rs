//! Images: resolving tags to digests, pulling them ahead of an update, and pushing them to the server.

pub mod credentials;
mod pushed;
mod reference;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use pushed::*;
pub use reference::{Reference, is_digest, listed, pinned};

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

/// Who this environment is to a registry of images.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Registry {
    /// As the first part of an image's name: `registry.example:5000`, `docker.io`.
    #[prost(string, tag = "1")]
    pub address: String,
    #[prost(string, tag = "2")]
    pub username: String,
    #[prost(string, tag = "3")]
    pub password: String,
}

/// Asks an agent for the digest of a tag. It answers with a [`Resolution`] as JSON in `Stdout`, or with `Error` if it
/// cannot reach the registry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ResolveOrder {
    #[prost(string, tag = "1")]
    pub image: String,
    /// Ask the registry even if the answer would be [`Resolution::Local`].
    #[prost(bool, tag = "2")]
    pub ignores_local: bool,
    /// The server understands [`Resolution::Unauthorized`]. Otherwise the agent answers [`Resolution::Rejected`].
    #[prost(bool, tag = "3")]
    pub accepts_unauthorized: bool,
    /// The fleet's credentials for the registry. The agent's assignment may still have older ones.
    #[prost(message, optional, tag = "4")]
    pub login: Option<Registry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Resolution {
    Found(Resolved),
    /// The name has no registry, and the host has an image of that name that was built or loaded there.
    Local,
    /// The registry does not have the tag, denies access or limits the request rate.
    Rejected(String),
    /// The registry rejects the credentials, or needs some.
    Unauthorized(String),
}

/// An agent's answer to [`crate::link::OrderKind::CheckLogin`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LoginCheck {
    Accepted,
    Rejected(String),
}

/// Response body of `PUT /v1/registries/{address}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegistryLoggedIn {
    pub address: String,
    pub username: String,
    /// Why the credentials were stored without being checked. Omitted if the registry accepted them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// What a tag refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolved {
    pub digest: String,
    /// Sorted, as `OS/ARCHITECTURE`. Empty if unknown.
    pub platforms: Vec<String>,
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
