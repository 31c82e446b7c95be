//! The ring of one published port, as it is kept: small enough to be written at each step.

use prost::bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::table::{RestoreRule, Schema, Stored};

/// See [`remuda_api::assignment::Ring`], which is this as hosts are told.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ring {
    pub number: u64,
    pub before: u64,
    pub digest: u64,
    /// Endpoint id and weight (0 = drains), sorted by id.
    pub members: Vec<(u32, u32)>,
    /// Owner and previous owners of each slot, as crate `ring` writes them.
    #[serde(with = "text")]
    pub checkpoint: Bytes,
    /// Living former owners that slots had to forget since the ring began.
    pub forgotten: u64,
}

/// The weight of an adaptive service's container in Maglev tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableWeight {
    /// Of `remuda_load::COARSE_FULL`.
    pub parts: u32,
    /// It warms up or is a canary, so it may need slots that it has never had.
    pub is_new: bool,
}

impl TableWeight {
    pub fn new(parts: u32, is_new: bool) -> TableWeight {
        TableWeight { parts, is_new }
    }
}

/// Bytes as base64: records are JSON.
mod text {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use prost::bytes::Bytes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        let text = String::deserialize(deserializer)?;
        STANDARD.decode(text).map(Bytes::from).map_err(D::Error::custom)
    }
}

impl Stored for Ring {
    const SCHEMA: Schema<Self> = Schema { prefix: "ring", encrypted: None, restore: RestoreRule::Merged };
}
