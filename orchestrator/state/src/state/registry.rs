//! Who this fleet is to registries of images.

use remuda_api::blob::Content;
use serde::{Deserialize, Serialize};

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

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Registry({} as {})", self.address, self.username)
    }
}
