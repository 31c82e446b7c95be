//! Catalogs: git repositories of ready-made stacks in Rancher's layout, and the stacks that were installed from them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The name of the catalog that is part of the server.
pub const BUILT_IN: &str = "remuda";

/// A catalog. Its credentials are never returned.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Catalog {
    pub name: String,
    /// Empty for the built-in catalog.
    pub url: String,
    /// Empty means the repository's default branch.
    pub branch: String,
    /// Whether a password or an SSH key is stored.
    pub is_private: bool,
    /// The commit that the server has read. Empty if it has read none.
    pub commit: String,
    /// The number of entries.
    pub entries: u32,
    /// When the server last reached the repository (RFC 3339).
    pub refreshed: Option<String>,
    /// Why the last refresh failed. The entries of the previous commit remain available.
    pub error: Option<String>,
    /// Files and entries that were skipped, and other things to know.
    pub warnings: Vec<String>,
}

/// Request body of `PUT /v1/catalogs/{name}`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CatalogAdd {
    /// An `https`, `http`, `ssh` or `git` URL. An administrator can also give an absolute path on the server.
    pub url: String,
    /// A branch or tag. Empty means the repository's default branch.
    pub branch: String,
    pub username: String,
    /// A password or access token, for `https` and `http`.
    pub password: String,
    /// An unencrypted private key, for `ssh`.
    pub ssh_key: String,
    /// The PEM certificate of the CA of an `https` server, if the system does not trust it.
    pub ca_certificate: String,
    /// Replace a catalog of this name that has another URL.
    pub replace: bool,
}

/// An application in a catalog.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CatalogEntry {
    pub catalog: String,
    /// The name of its directory.
    pub name: String,
    pub title: String,
    pub description: String,
    pub category: String,
    pub maintainer: String,
    pub license: String,
    pub project_url: String,
    /// The version that is installed by default.
    pub version: String,
    /// All versions, oldest first.
    pub versions: Vec<String>,
}

/// One version of an entry.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CatalogVersion {
    pub entry: CatalogEntry,
    pub version: String,
    /// Untrusted text, usually Markdown.
    pub readme: String,
    pub questions: Vec<CatalogQuestion>,
}

/// A variable that the files of an entry need.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CatalogQuestion {
    pub variable: String,
    pub label: String,
    pub description: String,
    /// `string`, `multiline`, `password`, `int`, `float`, `boolean`, `enum`, `service`, `certificate` or `secret`.
    /// Treat any other type as `string`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Empty if there is none.
    pub default: String,
    pub required: bool,
    /// The choices of an `enum`.
    pub options: Vec<String>,
}

/// Request body of `POST /v1/stacks/{stack}/install` and `POST /v1/stacks/{stack}/upgrade`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CatalogInstall {
    /// `CATALOG/ENTRY`, or `ENTRY` if only one catalog has it. An upgrade does not need it.
    pub entry: String,
    /// Empty means the entry's default version for an installation, and the newest possible one for an upgrade.
    pub version: String,
    /// Answers by variable. An upgrade keeps the stored answers that this does not replace.
    pub answers: BTreeMap<String, String>,
    /// Report the changes without applying them.
    pub dry_run: bool,
    /// Apply only if a dry run would still return this `plan_digest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_plan: Option<String>,
    /// Keep the replaced containers, stopped, until the upgrade is confirmed or rolled back.
    pub keep_old: bool,
    /// Remove the stack's services that the version does not have.
    pub prune: bool,
}

/// A stack that was installed from a catalog.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CatalogStack {
    pub stack: String,
    pub catalog: String,
    pub entry: String,
    pub version: String,
    /// The newer versions to which it can be upgraded, oldest first.
    pub upgrades: Vec<String>,
    /// Whether its services were changed after the installation. An upgrade overwrites such changes.
    pub is_modified: bool,
    /// The stored answers. The value is null for passwords and other secrets.
    pub answers: BTreeMap<String, Option<String>>,
    /// Why the server cannot tell whether there are newer versions.
    pub error: Option<String>,
}
