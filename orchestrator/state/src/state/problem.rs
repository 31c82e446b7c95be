//! The start of a problem that has lasted long, so that a restart or a new leader does not reset it.

use serde::{Deserialize, Serialize};

use crate::table::{RestoreRule, Schema, Stored};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProblemStart {
    pub since_ms: u64,
}

impl Stored for ProblemStart {
    const SCHEMA: Schema<Self> = Schema { prefix: "problem", encrypted: None, restore: RestoreRule::Disposable };
}
