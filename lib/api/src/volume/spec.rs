//! The settings `backup`, `standby` and `snapshot` of a volume.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const HOUR_MS: u64 = 60 * 60 * 1_000;

/// Allowed values of [`StandbySpec::every_ms`]. Each copy pauses the writers and changes the store a few times.
pub const STANDBY_EVERY_MS: RangeInclusive<u64> = 10_000..=30 * 24 * HOUR_MS;
/// Allowed values of [`SnapshotSpec::max_pause_ms`].
pub const MAX_PAUSE_MS: RangeInclusive<u64> = 100..=10 * 60 * 1_000;
/// Allowed values of [`SnapshotSpec::command_timeout_ms`].
pub const COMMAND_TIMEOUT_MS: RangeInclusive<u64> = 1_000..=24 * HOUR_MS;

/// A command is stored with each operation and sent in an assignment.
const COMMAND_MAX_BYTES: usize = 16 << 10;

/// Checks a command of `snapshot` or `verify`. An empty one is valid.
///
/// # Errors
///
/// The end of a sentence that starts with the command's name.
pub fn check_command(argv: &[String]) -> Result<(), String> {
    let is_long = argv.iter().map(|word| word.len() + 1).sum::<usize>() > COMMAND_MAX_BYTES;
    if is_long || argv.first().is_some_and(String::is_empty) || argv.iter().any(|word| word.contains('\0')) {
        return Err(format!("must start with a program, contain no NUL and have at most {COMMAND_MAX_BYTES} bytes"));
    }
    Ok(())
}

/// Backups of a volume, together with the other volumes of its containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BackupSpec {
    /// The name of a backup target.
    pub target: String,
    /// A schedule like that of a job. If null, backups run only on request.
    pub schedule: Option<String>,
    /// A name from the IANA time zone database.
    pub time_zone: String,
    /// The scheduled backups to keep. If every count is 0, all are kept.
    pub keep: Retention,
    /// The restore drills of the newest snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verify: Option<VerifySpec>,
}

/// Restore drills, which start the service's image on a restored snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct VerifySpec {
    /// A schedule like that of the backup, in its time zone. If null, drills run only on request.
    pub schedule: Option<String>,
    /// A command that must succeed in the container. Without one, the health check decides.
    pub command: Vec<String>,
    /// The service whose image runs. Required if several services mount the volume.
    pub service: Option<String>,
    /// The limit for the start of the container and the command together. The default is 10 minutes.
    pub timeout_ms: Option<u64>,
    /// The host that restores the snapshot. If null, the server chooses one.
    pub host: Option<String>,
}

impl Default for BackupSpec {
    fn default() -> Self {
        let (time_zone, keep) = ("UTC".to_owned(), Retention::default());
        BackupSpec { target: String::new(), schedule: None, time_zone, keep, verify: None }
    }
}

/// The counts of restic's `--keep-last`, `--keep-hourly` and so on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Retention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

impl Retention {
    /// The counts that are set, each with its key.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u32)> + use<> {
        let Retention { last, hourly, daily, weekly, monthly, yearly } = *self;
        let names = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];
        names.into_iter().zip([last, hourly, daily, weekly, monthly, yearly]).filter(|(_, count)| *count != 0)
    }
}

/// A copy of a volume that another host keeps for a failover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StandbySpec {
    /// The time between two copies.
    pub every_ms: u64,
    /// The host that keeps the copy. If null, the server chooses one on which the containers can run.
    pub host: Option<String>,
}

/// How the point-in-time copy for a backup, a standby copy or an export is made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SnapshotSpec {
    pub mode: SnapshotMode,
    /// The longest pause. A copy that needs more time is discarded.
    pub max_pause_ms: u64,
    /// A command that runs in the container before the copy. If it fails, no copy is made.
    pub before: Vec<String>,
    /// A command that runs in the container after the copy, even if that failed.
    pub after: Vec<String>,
    /// The service in which the commands run. Required if several services mount the volume.
    pub service: Option<String>,
    pub command_timeout_ms: u64,
}

impl Default for SnapshotSpec {
    fn default() -> Self {
        SnapshotSpec {
            mode: SnapshotMode::Pause,
            max_pause_ms: 10_000,
            before: Vec::new(),
            after: Vec::new(),
            service: None,
            command_timeout_ms: HOUR_MS,
        }
    }
}

/// How writes are prevented during the last pass of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SnapshotMode {
    /// The containers are frozen. The copy is like the disk after a power failure.
    #[default]
    Pause,
    /// The containers are stopped, and started again afterwards.
    Stop,
    /// A backup keeps the containers stopped while it uploads, and needs no space for a copy. Otherwise like `stop`.
    Direct,
}
