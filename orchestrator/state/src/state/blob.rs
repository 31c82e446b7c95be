//! A secret or a config: what it is called and whose it is; what it holds is sealed.

pub mod checks;

use std::collections::BTreeMap;

use remuda_api::blob::{BlobKind, Content};
use serde::{Deserialize, Serialize};

use crate::table::{Encrypted, RestoreRule, Schema, Stored, Summary};

/// One version of a secret or config. It never changes; other content under its name is another one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Blob {
    pub kind: BlobKind,
    /// Full name.
    pub name: String,
    pub version: String,
    /// The stack it came with: forgotten when no service has it, now or in a revision that is kept. Empty = made by hand.
    pub stack: String,
    pub labels: BTreeMap<String, String>,
    pub created_ms: u64,
    /// Of its content.
    pub bytes: u64,
    /// By the orchestrator's vault.
    pub sealed: Content,
}

impl Blob {
    /// For messages, such as `secret shop_db`.
    pub fn title(&self) -> String {
        format!("{} {}", self.kind.name(), self.name)
    }

    /// What services and hosts know it by: `secret/shop_db@3f0c…`.
    pub fn id(&self) -> String {
        format!("{}/{}@{}", self.kind.name(), self.name, self.version)
    }
}

/// A resync recovers those that a container uses together with its service.
impl Stored for Blob {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "blob",
        encrypted: Some(|_, blob| {
            vec![Encrypted { label: blob.id(), content: &blob.sealed, name: Some(blob.title()) }]
        }),
        restore: RestoreRule::Reported(|_, blob| match blob.stack.is_empty() {
            true => Summary::of(blob.title(), &blob.version),
            false => Vec::new(),
        }),
    };
}
