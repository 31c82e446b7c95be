//! What a request was answered, for who repeats it.

use remuda_api::blob::Content;
use serde::{Deserialize, Serialize};

use crate::table::{Encrypted, RestoreRule, Schema, Stored};

/// A request with an `Idempotency-Key` that was done.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Answered {
    /// Digest of all that was asked.
    pub request: String,
    pub at_ms: u64,
    /// The revision that it made.
    pub generation: u64,
    /// JSON that the vault opens; empty = it was too long to keep.
    pub sealed: Content,
}

impl Stored for Answered {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "answered",
        encrypted: Some(|id, answered| Encrypted::field(id.to_owned(), Some(&answered.sealed), None)),
        restore: RestoreRule::Disposable,
    };
}
