//! The record of a stack.

use std::collections::BTreeMap;

use remuda_api::blob::Content;
use remuda_api::spec::{NetworkSpec, VolumeSpec};
use serde::{Deserialize, Serialize};

use super::{CatalogOrigin, DeploymentLog};
use crate::table::{Encrypted, RestoreRule, Schema, Stored};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stack {
    pub name: String,
    pub networks: BTreeMap<String, NetworkSpec>,
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Whether its named networks isolate. False for a stack that was last deployed before networks did.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
    /// The catalog versions that it was installed from, oldest first. Earlier ones identify a rollback.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<CatalogOrigin>,
    /// The Compose files of the last deployment that had any, and its result. Empty if they were deleted, so that a
    /// restore does not bring them back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted_source: Option<Content>,
    #[serde(skip_serializing_if = "DeploymentLog::is_empty")]
    pub deployments: DeploymentLog,
    /// The revision that last changed it.
    pub generation: u64,
}

impl Stack {
    /// Binds the cipher text of a source to its stack.
    pub fn source_label(name: &str) -> String {
        format!("stack-source/{name}")
    }
}

impl Stored for Stack {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "stack",
        encrypted: Some(|name, stack| {
            let answers = stack.origins.last().and_then(|origin| origin.encrypted_answers.as_ref());
            let mut fields = Encrypted::field(
                CatalogOrigin::answers_label(name),
                answers,
                Some(format!("the catalog answers of stack {name}")),
            );
            // The operator cannot replace the answers of earlier versions, so they have no name.
            for earlier in stack.origins.iter().rev().skip(1).map(|origin| origin.encrypted_answers.as_ref()) {
                fields.extend(Encrypted::field(CatalogOrigin::answers_label(name), earlier, None));
            }
            let source = Some(format!("the Compose file of stack {name}"));
            fields.extend(Encrypted::field(Stack::source_label(name), stack.encrypted_source.as_ref(), source));
            fields
        }),
        restore: RestoreRule::Merged,
    };
}
