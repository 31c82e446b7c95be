//! What a stack records about its last deployment and the changes since.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::spec::ServiceSpec;
use serde::{Deserialize, Serialize};

/// Empty for a stack that has not changed since a server without this record stored it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DeploymentLog {
    /// The revision in which a deployment last changed a service.
    pub generation: u64,
    /// That deployment, unless it created the stack.
    pub last: Option<LastDeployment>,
    /// Changes that were made outside a deployment, oldest first.
    pub edits: Vec<ServiceEdit>,
    /// The secrets and configs that came with a deployment, by title, such as `secret shop_db`.
    pub files: BTreeMap<String, DeployedFile>,
}

impl DeploymentLog {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The services that a rollback would create again. Their secrets, configs and images must be kept.
    pub fn pruned(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.last.iter().flat_map(|last| last.services.values()).filter_map(|previous| match previous {
            PreviousService::Pruned(spec) => Some(&**spec),
            _ => None,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LastDeployment {
    pub author: String,
    pub at_ms: u64,
    /// The services that it changed, as they were before it.
    pub services: BTreeMap<String, PreviousService>,
    /// The pruned services that were stopped.
    pub stopped: BTreeSet<String>,
    /// The keys of the volumes whose definition or backup settings it changed.
    pub volumes: BTreeSet<String>,
    /// When it was last repeated for the services that had rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retried_ms: Option<u64>,
    /// When it was rolled back.
    pub undone_ms: Option<u64>,
}

impl LastDeployment {
    pub fn new(author: &str, at_ms: u64, services: BTreeMap<String, PreviousService>) -> Self {
        Self { author: author.to_owned(), at_ms, services, ..Self::default() }
    }
}

/// A service before a deployment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum PreviousService {
    /// The deployment created it.
    Absent,
    /// The deployment removed it, and its revisions with it.
    Pruned(Box<ServiceSpec>),
    Changed {
        /// The number of the revision to return to. None if only the scale changed.
        revision: Option<u32>,
        /// The scale before and after the deployment, if they differ.
        scale: Option<(u32, u32)>,
    },
}

/// The latest change of one field. It has no values, because they can be passwords.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ServiceEdit {
    pub service: String,
    /// A path in the spec, `scale`, or the title of a secret or config. Empty if the service was created or removed.
    pub field: String,
    pub author: String,
    pub at_ms: u64,
    /// It was made in the stored Compose file, so only a deployment of another file can revert it unnoticed.
    pub is_in_source: bool,
}

impl ServiceEdit {
    pub fn new(service: &str, field: String, author: &str, at_ms: u64) -> Self {
        Self { service: service.to_owned(), field, author: author.to_owned(), at_ms, is_in_source: false }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DeployedFile {
    /// The blob with the file's content. Its version is a keyed hash, so the content cannot be guessed from it.
    pub blob: String,
    pub rotation: Option<FileRotation>,
}

impl DeployedFile {
    pub fn new(blob: String, rotation: Option<FileRotation>) -> Self {
        Self { blob, rotation }
    }
}

/// A new value that a secret or config was given after its file was deployed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FileRotation {
    pub blob: String,
    pub author: String,
    pub at_ms: u64,
}

impl FileRotation {
    pub fn new(blob: String, author: &str, at_ms: u64) -> Self {
        Self { blob, author: author.to_owned(), at_ms }
    }
}
