//! Blocked clients: single blocks, and lists with their parts.

use remuda_api::assignment::BlockSet;
use serde::{Deserialize, Serialize};

use crate::table::{RestoreRule, Schema, Stored, Summary};

/// A single blocked network.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Block {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    pub created_ms: u64,
    pub by: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
}

impl Block {
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
    }
}

impl Stored for Block {
    // With another rule, each new block would send hosts an inventory that names all the others.
    const SCHEMA: Schema<Self> = Schema { prefix: "block", encrypted: None, restore: RestoreRule::Disposable };
}

/// A named list. Its networks are in [`super::State::block_list_parts`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BlockList {
    /// The number of networks.
    pub networks: usize,
    /// Of the networks.
    pub digest: u64,
    pub updated_ms: u64,
    pub by: String,
}

impl Stored for BlockList {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "block-list",
        encrypted: None,
        restore: RestoreRule::Reported(|name, list| Summary::of(format!("block list {name}"), &list.digest)),
    };
}

impl Stored for BlockSet {
    // The digest of its list reports a lost change.
    const SCHEMA: Schema<Self> =
        Schema { prefix: "block-list-part", encrypted: None, restore: RestoreRule::Disposable };
}
