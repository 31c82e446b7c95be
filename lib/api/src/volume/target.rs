//! Backup targets, which are restic repositories, and the snapshots in them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The variables that a target may set for restic. None of them names a program or a file.
pub const VARIABLES: &[&str] =
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_DEFAULT_REGION"];
/// In a snapshot, the data of a volume is in this directory, under the volume's name.
pub const SNAPSHOT_ROOT: &str = "/volumes";
/// The server's backups go to a second repository with this path below the target's.
pub const SERVER_REPOSITORY: &str = "server";
/// A shorter secret is not hidden in errors, because it would match ordinary words.
pub const HIDDEN_MIN_BYTES: usize = 6;

/// Followed by a name, these are the tags of a snapshot.
pub mod tag {
    pub const ENVIRONMENT: &str = "environment:";
    /// The stack that owns the snapshot. Absent if its volumes belong to no stack.
    pub const STACK: &str = "stack:";
    /// One for each volume in the snapshot.
    pub const VOLUME: &str = "volume:";
    /// The volume whose schedule made the snapshot, and whose retention applies to it.
    pub const SCHEDULE: &str = "schedule:";
}

/// Everything that restic needs to open a repository.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Repository {
    /// `s3:HOST/BUCKET`, `sftp:USER@HOST:PATH`, `sftp://USER@HOST:PORT/PATH` or an absolute directory.
    pub location: String,
    pub password: String,
    /// S3 credentials, by the names of restic's variables.
    pub variables: BTreeMap<String, String>,
    /// S3: the PEM certificate of a private CA.
    pub ca_certificate: Option<String>,
    /// SFTP: a private key without a passphrase.
    pub ssh_key: Option<String>,
    /// SFTP: the server's lines of a `known_hosts` file.
    pub known_hosts: Option<String>,
}

impl Repository {
    /// Hides the secrets in a text. A storage server may repeat a credential in its error.
    pub fn hide_secrets(&self, text: String) -> String {
        let credentials = self.variables.iter().filter(|(name, _)| *name != "AWS_DEFAULT_REGION");
        let secrets = credentials.map(|(_, value)| value).chain([&self.password]).chain(&self.ssh_key);
        let secrets = secrets.filter(|secret| secret.len() >= HIDDEN_MIN_BYTES);
        secrets.fold(text, |text, secret| text.replace(secret, "[hidden]"))
    }
}

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Repository({})", self.location)
    }
}

/// Request body of `POST /v1/volume-targets`. A host opens the repository, and creates it if it does not exist.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TargetAdd {
    pub name: String,
    pub repository: Repository,
    /// If set, the server uploads its own backups under this password, which no agent receives.
    pub server_password: Option<String>,
    /// The host that opens the repository. If null, the server chooses one.
    pub host: Option<String>,
    /// Replace a target of this name, for example to change its credentials.
    pub replace: bool,
}

/// A backup target, without its passwords and credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Target {
    pub name: String,
    pub repository: String,
    /// The server uploads its own backups there.
    pub has_server_backups: bool,
    /// The volumes whose `backup` names it.
    pub used_by: Vec<String>,
    pub created: String,
}

/// A snapshot in a target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Snapshot {
    /// restic's full ID.
    pub id: String,
    pub target: String,
    /// The point in time of its data, in RFC 3339 format.
    pub time: String,
    pub environment: String,
    pub stack: Option<String>,
    pub volumes: Vec<String>,
    /// The host that made it.
    pub host: String,
    /// A schedule made it, so retention can delete it.
    pub is_scheduled: bool,
}
