//! A network that was created with `remuda network create`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::table::{RestoreRule, Schema, Stored};

/// A network that belongs to no stack.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Network {
    pub internal: bool,
    pub labels: BTreeMap<String, String>,
    pub created_ms: u64,
    /// As a client of the Docker API sent it. It has no effect.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub attachable: bool,
    /// As a client of the Docker API sent them. They have no effect.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub driver_options: BTreeMap<String, String>,
}

impl Stored for Network {
    const SCHEMA: Schema<Self> = Schema { prefix: "network", encrypted: None, restore: RestoreRule::Merged };
}
