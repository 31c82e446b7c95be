//! Who this fleet is to registries of images.

use remuda_api::blob::Content;
use serde::{Deserialize, Serialize};

use crate::table::{Encrypted, RestoreRule, Schema, Stored, Summary};

/// A credential for one registry, never shown again, and in no event.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Registry {
    pub address: String,
    pub username: String,
    /// Plain text. Only records of release 0.1.0 and the copy from which assignments are built have it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub password: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted_password: Option<Content>,
}

impl Registry {
    /// Binds a cipher text to its registry.
    pub fn label(&self) -> String {
        format!("registry/{}", self.address)
    }
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Registry({} as {})", self.address, self.username)
    }
}

impl Stored for Registry {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "registry",
        encrypted: Some(|address, registry| {
            Encrypted::field(
                registry.label(),
                registry.encrypted_password.as_ref(),
                Some(format!("the password for {address}")),
            )
        }),
        restore: RestoreRule::Recovered(|address, registry| Summary::of(format!("the login for {address}"), registry)),
    };
}
