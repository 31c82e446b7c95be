//! The catalogs of an environment, and the origin of a stack that was installed from one.

use std::collections::BTreeMap;

use remuda_api::blob::Content;
use serde::{Deserialize, Serialize};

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
