//! Backup targets, which are restic repositories, and the snapshots in them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The variables that a target may set for restic. None of them names a program or a file.
pub const VARIABLES: &[&str] =
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_DEFAULT_REGION"];
/// The same for a `rest:` repository: its user and its password.
pub const REST_VARIABLES: &[&str] = &["RESTIC_REST_USERNAME", "RESTIC_REST_PASSWORD"];
/// Allowed values of [`TargetAdd::check_every_ms`], apart from 0.
pub const CHECK_EVERY_MS: RangeInclusive<u64> = 10_000..=366 * 24 * 3_600_000;
/// As [`TargetCheck::read_bytes`]: read all data. Only such a check can show that damage was repaired.
pub const READ_ALL_BYTES: u64 = 1 << 50;
/// In a snapshot, the data of a volume is in this directory, under the volume's name.
pub const SNAPSHOT_ROOT: &str = "/volumes";
/// The server's backups go to a second repository with this path below the target's.
pub const SERVER_REPOSITORY: &str = "server";
/// A shorter secret is not hidden in errors, because it would match ordinary words.
pub const HIDDEN_MIN_BYTES: usize = 6;

/// Followed by a name, these are the tags of a snapshot.
pub mod tag {
    /// Tells apart the fleets that share a repository. A server that is restored from a backup has the same one.
    pub const FLEET: &str = "fleet:";
    /// One for each volume in the snapshot, followed by `VOLUME:GENERATION`.
    pub const GENERATION: &str = "generation:";
    pub const ENVIRONMENT: &str = "environment:";
    /// The stack that owns the snapshot. Absent if its volumes belong to no stack.
    pub const STACK: &str = "stack:";
    /// One for each volume in the snapshot.
    pub const VOLUME: &str = "volume:";
    /// The volume whose schedule made the snapshot, and whose retention applies to it.
    pub const SCHEDULE: &str = "schedule:";
    /// A whole tag. Reading the data needed host access when the snapshot was made.
    pub const HOST_ACCESS: &str = "host-access";
}

/// Everything that restic needs to open a repository.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Repository {
    /// `s3:HOST/BUCKET`, `rest:https://HOST/PATH`, `sftp:USER@HOST:PATH`, `sftp://USER@HOST:PORT/PATH` or an absolute directory.
    pub location: String,
    pub password: String,
    /// S3 or REST credentials, by the names of restic's variables.
    pub variables: BTreeMap<String, String>,
    /// S3 and REST: the PEM certificate of a private CA.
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
    /// If set, only the servers delete snapshots, so the credentials of the hosts can be append-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prune: Option<PruneAccess>,
    /// The time between two checks of the repository. The default is a day, and 0 switches them off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_every_ms: Option<u64>,
    /// How much of the data each check reads. The default is 256 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_read_bytes: Option<u64>,
}

/// How the servers reach a repository to delete snapshots. No agent receives it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct PruneAccess {
    /// Another address of the same repository. The default is the one that the hosts use.
    pub location: Option<String>,
    /// The credentials, by the names of restic's variables.
    pub variables: BTreeMap<String, String>,
}

/// Request body of `POST /v1/volume-targets/{name}/check`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct TargetCheck {
    /// How much of the data to read. The default is the target's setting.
    pub read_bytes: Option<u64>,
    /// The host that reads the repository. If null, the server chooses one.
    pub host: Option<String>,
}

/// Request body of `POST /v1/volume-targets/{name}/forget`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct TargetForget {
    /// The IDs of the snapshots to delete, or the start of each.
    pub snapshots: Vec<String>,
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
    /// Only the servers delete its snapshots.
    #[serde(default)]
    pub is_pruned_by_servers: bool,
    /// The time between two checks. 0 if they are switched off.
    #[serde(default)]
    pub check_every_ms: u64,
    /// When a check last found no damage.
    #[serde(default)]
    pub checked: Option<String>,
    /// The damage that a check has found, or why the last one could not run.
    #[serde(default)]
    pub error: Option<String>,
    /// The host that has the directory, if another host lacks it.
    #[serde(default)]
    pub only_on: Option<String>,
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
    /// The ID of the fleet that made it. Null if the agent that listed it is too old.
    #[serde(default)]
    pub fleet: Option<String>,
    /// The generation of each volume's data. Empty for a snapshot of release 0.2.0.
    #[serde(default)]
    pub generations: BTreeMap<String, String>,
    #[serde(default)]
    pub origin: SnapshotOrigin,
    /// The size of its files. Null if neither the server nor restic has recorded it.
    #[serde(default)]
    pub size_bytes: Option<u64>,
    /// When it last passed a restore drill.
    #[serde(default)]
    pub verified: Option<String>,
    /// Its data needed host access when it was made, so a restore does too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_host_access: bool,
}

/// Where a snapshot comes from. Retention deletes only `current` ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SnapshotOrigin {
    /// This server ordered it, and the volumes still have that data.
    Current,
    /// This fleet made it before the data was replaced, the server was restored or the target was added.
    Earlier,
    /// It has this fleet's ID, but this server did not order it. A rehearsal or a host may have made it.
    Unordered,
    OtherFleet,
    #[default]
    Unknown,
}

impl SnapshotOrigin {
    /// Whether this fleet is known to have made the snapshot.
    pub fn is_own(self) -> bool {
        matches!(self, SnapshotOrigin::Current | SnapshotOrigin::Earlier)
    }
}

impl Snapshot {
    /// The snapshot to restore if the user names none: this fleet's latest one, or else the latest one of the only other
    /// fleet. `all` is sorted by time. None if it is empty or the user has to choose.
    pub fn preferred(all: &[Snapshot]) -> Option<&Snapshot> {
        let is_alike = |last: &&Snapshot| all.iter().all(|other| other.fleet == last.fleet);
        let only_source = all.last().filter(|last| last.origin != SnapshotOrigin::Unordered).filter(is_alike);
        all.iter().rfind(|snapshot| snapshot.origin.is_own()).or(only_source)
    }
}

#[cfg(test)]
mod tests {
    use super::SnapshotOrigin::{Current, Earlier, OtherFleet, Unknown, Unordered};
    use super::*;

    #[test]
    fn a_restore_prefers_this_fleet_and_never_guesses_between_others() {
        let preferred = |all: &[(SnapshotOrigin, Option<&str>)]| {
            let snapshot = |(at, (origin, fleet)): (usize, &(SnapshotOrigin, Option<&str>))| Snapshot {
                id: at.to_string(),
                origin: *origin,
                fleet: fleet.map(str::to_owned),
                ..Snapshot::default()
            };
            let all: Vec<Snapshot> = all.iter().enumerate().map(snapshot).collect();
            Snapshot::preferred(&all).map(|found| found.id.parse::<usize>().unwrap())
        };
        let (own, staging, lost) = (Some("a"), Some("b"), Some("c"));
        assert_eq!(preferred(&[(Earlier, own), (Current, own), (Unordered, own), (OtherFleet, staging)]), Some(1));
        assert_eq!(preferred(&[(OtherFleet, lost), (OtherFleet, lost)]), Some(1));
        assert_eq!(preferred(&[(Unknown, None), (Unknown, None)]), Some(1));
        assert_eq!(preferred(&[(OtherFleet, lost), (OtherFleet, staging)]), None);
        assert_eq!((preferred(&[(Unordered, own)]), preferred(&[])), (None, None));
    }
}
