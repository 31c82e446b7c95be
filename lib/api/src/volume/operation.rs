//! Operations on volumes as the REST API starts and shows them. The server stores and advances them, so they outlive the client.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::report::CopyKind;

/// A running or recent operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeOperation {
    pub id: String,
    pub kind: OperationKind,
    /// The volume of the request comes first, followed by those that its containers also mount.
    pub volumes: Vec<String>,
    pub stack: Option<String>,
    pub state: OperationState,
    pub step: OperationStep,
    /// The host that has the data at the start.
    pub from: Option<String>,
    /// The host that receives data.
    pub to: Option<String>,
    /// The progress of the current step. The total is 0 while it is unknown.
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// What the step waits for, why the operation failed, or a warning about its result.
    pub message: Option<String>,
    /// The backup target.
    pub target: Option<String>,
    /// The ID of the snapshot that was made or is restored.
    pub snapshot: Option<String>,
    /// How long the containers were paused or kept stopped.
    pub interruption_ms: Option<u64>,
    /// How long a drill took to restore the snapshot and pass its test.
    #[serde(default)]
    pub recovery_ms: Option<u64>,
    /// Who requested it, or `schedule`.
    pub by: String,
    pub started: String,
    pub finished: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OperationKind {
    #[default]
    Move,
    Backup,
    Restore,
    Export,
    Import,
    Standby,
    Failover,
    /// A restore drill.
    Verify,
    /// A check of a backup target.
    Check,
    /// The deletion of snapshots by a user.
    Forget,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OperationState {
    #[default]
    Running,
    Succeeded,
    /// The volumes have the data and the host that they had before, unless it failed at the step `starting`.
    Failed,
    Cancelled,
}

/// The current step of an operation, or the one at which it ended. Each kind has some of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OperationStep {
    /// It waits for another operation, or for a host.
    #[default]
    Queued,
    /// The `before` command runs.
    BeforeCommand,
    /// The first pass runs, while the containers still write.
    Copying,
    /// A snapshot or an archive is written to a new copy.
    Receiving,
    /// The containers are being stopped.
    Stopping,
    /// The last pass runs, while the containers are paused or stopped.
    LastPass,
    /// The `after` command runs.
    AfterCommand,
    /// The point-in-time copy goes to the target or the standby host.
    Uploading,
    /// Retention removes old snapshots.
    Pruning,
    /// The archive of an export can be downloaded.
    Ready,
    /// The new copy becomes the volume.
    Switching,
    /// The containers start with the new data.
    Starting,
    /// A host checks a target, or runs the container of a drill.
    Checking,
    Done,
}

/// Request body of `POST /v1/volumes/{name}/move`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeMove {
    pub host: String,
    /// 0 means no limit.
    pub limit_bytes_per_s: u64,
    /// Move although the containers have anonymous volumes or writable bind mounts, which stay behind.
    pub leave_other_data: bool,
}

/// Request body of `POST /v1/volumes/{name}/backup`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeBackup {
    /// The default is the target of the volume's `backup` setting, or the only target.
    pub target: Option<String>,
    /// 0 means no limit.
    pub limit_bytes_per_s: u64,
}

/// Request body of `POST /v1/volumes/{name}/restore`. The path names the volume in the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeRestore {
    /// An ID or the start of one. The default is this fleet's latest snapshot of the volume.
    pub snapshot: Option<String>,
    /// The default is the target of the volume's `backup` setting, or the only target.
    pub target: Option<String>,
    /// The default is the volume's host.
    pub host: Option<String>,
    /// Restore into a volume of this name. Implies `only`.
    pub name: Option<String>,
    /// Do not restore the other volumes of the snapshot.
    pub only: bool,
    /// See [`VolumeMove::leave_other_data`].
    pub leave_other_data: bool,
}

/// Request body of `POST /v1/volumes/{name}/export`. At the step `ready`, `GET /v1/volume-operations/{id}/archive` returns the tar stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeExport {
    /// Read the volume directly. That needs no free space, but is not one point in time while a container writes.
    pub live: bool,
    /// Read this old or standby copy instead of the volume.
    pub copy: Option<String>,
}

/// Request body of `POST /v1/volumes/{name}/import`. At the step `receiving`, `PUT /v1/volume-operations/{id}/archive` takes the tar stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeImport {
    /// The host for a volume that has no data yet. If null, the server chooses one.
    pub host: Option<String>,
    /// The directory of the archive that becomes the volume. The default is the whole archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
}

/// Request body of `POST /v1/volumes/{name}/verify`. The defaults are those of the volume's `backup` setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct VolumeVerify {
    /// An ID or the start of one. The default is this fleet's latest snapshot of the volume.
    pub snapshot: Option<String>,
    pub target: Option<String>,
    pub host: Option<String>,
    /// The service whose image runs. Required if several services mount the volume.
    pub service: Option<String>,
    /// A command that must succeed in the container. Without one, the health check decides.
    pub command: Vec<String>,
    /// The limit for the start of the container and the command together.
    pub timeout_ms: Option<u64>,
}

/// Request body of `POST /v1/volumes/{name}/revert`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct VolumeRevert {
    /// The ID of an old copy. The default is the newest one.
    pub copy: Option<String>,
    /// See [`VolumeMove::leave_other_data`].
    pub leave_other_data: bool,
}

/// Request body of `POST /v1/volumes/{name}/failover`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct VolumeFailover {
    /// The ID of the standby copy that the user has agreed to. The request fails if another one is the latest.
    pub copy: Option<String>,
    /// See [`VolumeMove::leave_other_data`].
    pub leave_other_data: bool,
}

/// The backups of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupStatus {
    pub target: String,
    /// The point in time of the last successful backup.
    pub last: Option<String>,
    pub snapshot: Option<String>,
    /// Null without a schedule.
    pub next: Option<String>,
    /// Why the last attempt failed. Null if it succeeded.
    pub error: Option<String>,
    pub is_late: bool,
    /// The size of the files in the last snapshot.
    #[serde(default)]
    pub size_bytes: Option<u64>,
    /// When a drill last passed. Null if its snapshot is gone, or if a later check, drill or restore has failed.
    #[serde(default)]
    pub verified: Option<String>,
    /// How long that drill took.
    #[serde(default)]
    pub recovery_ms: Option<u64>,
    /// Why the last snapshot may not bring the data back.
    #[serde(default)]
    pub fault: Option<String>,
}

/// The standby copy of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StandbyStatus {
    /// The host, the ID and the point in time of the latest complete copy. Null while there is none.
    pub host: Option<String>,
    pub copy: Option<String>,
    pub time: Option<String>,
    /// Why the last attempt failed. Null if it succeeded.
    pub error: Option<String>,
    pub is_late: bool,
}

/// A copy of a volume that is not in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeCopy {
    pub id: String,
    pub kind: CopyKind,
    pub host: String,
    /// The directory with the volume's files on that host.
    pub path: String,
    /// The point in time of its data.
    pub time: String,
    pub size_bytes: Option<u64>,
}

/// What `host drain --move-volumes` would do with volumes that have to stay together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedMove {
    pub volumes: Vec<String>,
    /// Null until the host has measured them.
    pub size_bytes: Option<u64>,
    /// Null if they cannot move.
    pub to: Option<String>,
    /// Why they cannot move.
    pub reason: Option<String>,
}
