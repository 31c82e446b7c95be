//! The Compose files that a stack was deployed from, as their author wrote them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The largest source as JSON. Each host of a stack stores an encrypted copy.
pub const SOURCE_MAX_BYTES: usize = 128 << 10;

/// The inputs of a stack before interpolation. It contains no value of a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StackSource {
    /// The first Compose file.
    pub text: String,
    /// The variables that the files use.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    #[serde(default)]
    pub project: ComposeProject,
}

impl StackSource {
    /// Fails if the source cannot be stored.
    pub fn check(&self) -> Result<(), String> {
        match serde_json::to_vec(self) {
            Ok(json) if json.len() <= SOURCE_MAX_BYTES => Ok(()),
            _ => Err(format!("the files and variables are larger than {} KiB", SOURCE_MAX_BYTES >> 10)),
        }
    }
}

/// The other inputs that a Compose file needs to be loaded without its directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ComposeProject {
    /// The name of the first Compose file. If empty, it is `compose.yaml`.
    pub file_name: String,
    /// The absolute path that relative paths resolve against. If empty, they are rejected.
    pub directory: String,
    /// As in `remuda up --allow-folder`.
    pub allowed_folders: Vec<String>,
    /// Whether the rules of `docker stack` apply instead of those of `docker compose`.
    pub swarm_dialect: bool,
    pub files: Vec<ProjectFile>,
    /// Variables that the files use and whose values are not stored, usually because a secret has the same value.
    pub withheld_variables: BTreeSet<String>,
    /// The files of each bind mount that is copied to the hosts, by the mount's source.
    pub copied_mounts: BTreeMap<String, Vec<CopiedFile>>,
}

/// A text file of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProjectFile {
    pub path: String,
    pub role: ProjectFileRole,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProjectFileRole {
    /// A further Compose file, which is merged over those before it.
    Override,
    Rancher,
    /// A file that `env_file`, `include`, `extends` or a similar key names.
    Referenced,
    /// A referenced file whose text is not stored, because it contains the value of a secret.
    Withheld,
}

/// A file of a bind mount, without its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CopiedFile {
    /// The path below the mount's source.
    pub path: String,
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
}

/// Response of `GET /v1/stacks/{stack}/source`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StoredSource {
    /// The source of the last deployment that had one. Null if none had, or if it was deleted.
    pub source: Option<StackSource>,
    /// The caller may not read the stored files, so `source` is generated from the running stack. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_withheld: bool,
    /// The running stack as a Compose file.
    pub running: String,
    /// In the same form, the result of deploying the source. Null if that equals `running`, or if there is no source.
    pub deployed: Option<String>,
    /// The generation of the stack's latest change.
    pub index: u64,
}
