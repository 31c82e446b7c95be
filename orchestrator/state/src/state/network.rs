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
}

impl Stored for Network {
    const SCHEMA: Schema<Self> = Schema { prefix: "network", encrypted: None, restore: RestoreRule::Merged };
}
