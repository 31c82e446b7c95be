//! The catalogs of an environment, and the origin of a stack that was installed from one.

use std::collections::BTreeMap;

use remuda_api::blob::Content;
use serde::{Deserialize, Serialize};

use crate::table::{Encrypted, RestoreRule, Schema, Stored, Summary};

/// Where a catalog is fetched from. Each server keeps its own copy of the files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CatalogSource {
    pub name: String,
    /// Without credentials.
    pub url: String,
    pub branch: String,
    pub encrypted_credentials: Option<Content>,
    pub ca_certificate: String,
    /// The SSH host key that the repository had when it was added, in the format of `known_hosts`.
    pub known_hosts: String,
    /// An administrator added it, so it may be on the server itself.
    pub may_be_local: bool,
}

/// The version of a catalog entry that a stack was made from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CatalogOrigin {
    pub catalog: String,
    pub entry: String,
    pub version: String,
    /// The name of the version's directory.
    pub directory: String,
    pub encrypted_answers: Option<Content>,
    /// The variables whose answers are never returned.
    pub secret_variables: Vec<String>,
    /// The digest of each service's spec as it was installed, by service name.
    pub digests: BTreeMap<String, String>,
}

impl CatalogSource {
    /// Binds a cipher text to the URL of its repository.
    pub fn credentials_label(url: &str) -> String {
        format!("catalog:{url}")
    }
}

impl CatalogOrigin {
    /// Binds a cipher text to its stack.
    pub fn answers_label(stack: &str) -> String {
        format!("catalog-answers:{stack}")
    }
}

impl Stored for CatalogSource {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "catalog",
        encrypted: Some(|name, source| {
            let name = Some(format!("the credentials of catalog {name}"));
            Encrypted::field(CatalogSource::credentials_label(&source.url), source.encrypted_credentials.as_ref(), name)
        }),
        restore: RestoreRule::Recovered(|name, source| Summary::of(format!("catalog {name}"), source)),
    };
}
