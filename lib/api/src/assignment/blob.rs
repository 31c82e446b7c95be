//! Secrets and configs as a host is told them: each once, and which containers find it where.

use serde::{Deserialize, Serialize};

use crate::blob::Content;

/// What a secret or config holds. Hosts that run no container with it are never told.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[prost(skip_debug)]
#[serde(deny_unknown_fields, default)]
pub struct Blob {
    /// `secret/shop_db@3f0c…`: the key. Other content has another id.
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(bytes = "vec", tag = "2")]
    #[serde(with = "base64")]
    pub content: Vec<u8>,
}

impl std::fmt::Debug for Blob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Blob({}, {} bytes)", self.id, self.content.len())
    }
}

/// One of them as a file in a container.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct File {
    /// A [`Blob`] by id.
    #[prost(string, tag = "1")]
    pub blob: String,
    /// Absolute path in the container.
    #[prost(string, tag = "2")]
    pub target: String,
    #[prost(uint32, tag = "3")]
    pub uid: u32,
    #[prost(uint32, tag = "4")]
    pub gid: u32,
    /// Permission bits.
    #[prost(uint32, tag = "5")]
    pub mode: u32,
}

/// As the REST API writes it.
pub(super) mod base64 {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Content;

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        Content(bytes.to_vec()).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: From<Vec<u8>>>(deserializer: D) -> Result<T, D::Error> {
        Content::deserialize(deserializer).map(|content| content.0.into())
    }
}
