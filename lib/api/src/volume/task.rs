//! The steps of volume operations that an agent runs. The server decides their order.
//!
//! A *copy* is a directory in the agent's store with one subdirectory for each volume. Every task is idempotent, because
//! a restarted agent runs the tasks of its assignment again. A task that leaves the assignment is cancelled. Tasks that
//! use the same copy never run at the same time, so a cancelled one has ended before its successor starts.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::drill::Drill;
use super::spec::Retention;
use super::target::Repository;
pub use crate::assignment::VolumeTask;

impl VolumeTask {
    pub fn new(id: String, work: &Work) -> Self {
        VolumeTask { id, work: serde_json::to_string(work).unwrap_or_default() }
    }

    /// # Errors
    ///
    /// If the task comes from a newer server.
    pub fn work(&self) -> Result<Work, serde_json::Error> {
        serde_json::from_str(&self.work)
    }
}

/// A Docker volume that must have this ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRef {
    pub name: String,
    pub id: String,
}

/// The data that a task reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    /// The volumes, which containers may be writing to.
    Live(Vec<VolumeRef>),
    /// The volumes. The task fails if a running container mounts one of them at its start or at its end.
    Stopped(Vec<VolumeRef>),
    /// These volumes of a complete copy.
    Copy { copy: String, volumes: Vec<String> },
}

/// The secret from which the two agents of one transfer derive their TLS key: 32 bytes in hex.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant(pub String);

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Grant")
    }
}

/// What a task does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Work {
    /// Accepts passes into a staging copy, for as long as the task is assigned. It is never done.
    /// Unchanged files can be linked from the copy `base`, which is not modified.
    Receive { copy: String, volumes: Vec<String>, grant: Grant, base: Option<String> },
    /// Sends one pass to the host with the overlay address `peer`, into its copy `into`. It is done when that host has
    /// flushed the data. After a pass that is not from [`Source::Live`], that copy is complete.
    Send { source: Source, peer: String, into: String, grant: Grant, limit_bytes_per_s: u64 },
    /// Runs the first pass into a local staging copy, unless the file system has reflinks.
    Prepare { copy: String, volumes: Vec<VolumeRef> },
    /// Completes that copy while the running ones of the containers in `pause` are frozen. It fails if the pause would be
    /// longer than `max_pause_ms`, or if another running container can write to the volumes. The copy may be that of an
    /// earlier snapshot.
    Snapshot { copy: String, volumes: Vec<VolumeRef>, pause: Vec<String>, max_pause_ms: u64 },
    /// Runs a command in a container. It fails unless the command exits with 0.
    Command { container: String, argv: Vec<String>, timeout_ms: u64 },
    /// Uploads a complete copy as one snapshot.
    Backup { copy: String, volumes: Vec<String>, repository: Repository, tags: Vec<String>, limit_bytes_per_s: u64 },
    /// Applies retention to the snapshots that have all of these tags, and deletes unused data.
    Prune { repository: Repository, tags: Vec<String>, keep: Retention },
    /// Fills a new, complete copy from a snapshot. Each pair is a volume in the snapshot and its name in the copy.
    Restore { copy: String, repository: Repository, snapshot: String, volumes: Vec<(String, String)> },
    /// Moves the data of a complete or old copy into volumes. A missing volume is created with the given ID. If one exists with
    /// that ID, its data is exchanged and goes to the old copy `old`. The task fails without a change if a volume has
    /// another ID or a running container mounts it. Once it has changed something, it retries instead of failing.
    Install {
        copy: String,
        volumes: Vec<VolumeRef>,
        stack: String,
        /// By volume, the stacks that differ from `stack`.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        other_stacks: BTreeMap<String, String>,
        old: String,
    },
    /// Moves the data of a volume to the old copy `old`, and removes the Docker volume. It waits while a container
    /// mounts it. It is done at once if the host has no volume with this name and ID.
    Retire { volume: VolumeRef, old: String },
    /// Deletes a copy.
    Discard { copy: String },
    /// Checks what an operation needs before it stops anything, and changes nothing. It fails unless the repository opens
    /// and every path in `bind_sources` exists. The outcome tells whether a local copy of `copy_of` fits.
    Preflight { repository: Option<Repository>, bind_sources: Vec<String>, copy_of: Vec<VolumeRef> },
    /// Like [`Work::Backup`], but reads the volumes themselves, as [`Source::Stopped`] does. It needs no free space.
    DirectBackup { volumes: Vec<VolumeRef>, repository: Repository, tags: Vec<String>, limit_bytes_per_s: u64 },
    /// Stops the running ones of these containers, runs `work`, and starts them again whatever its result. They also
    /// start again after `limit_ms`, which fails the task, and if the task is cancelled or the agent restarts.
    WhileStopped { containers: Vec<String>, limit_ms: u64, work: Box<Work> },
    /// Lists the repository, and reports which of `snapshots` it lacks. With `read_bytes`, it also checks the structure
    /// and about that much of the data. Damage is an outcome; the task fails only if it cannot check.
    Check { repository: Repository, snapshots: Vec<String>, read_bytes: Option<u64> },
    /// Deletes those of these snapshots that exist and have all of these tags, and then the unused data.
    Forget { repository: Repository, snapshots: Vec<String>, tags: Vec<String> },
    /// Runs a container on a complete copy, which it changes. It is done if the container passes its test.
    Drill { copy: String, drill: Box<Drill> },
}

/// The JSON of [`crate::link::OrderKind::Volume`]: work for which a user waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Opens a repository, and creates it if it does not exist. Answered by `Exit` 0.
    OpenRepository { repository: Repository },
    /// Lists the snapshots that have all of these tags. `Stdout` has one [`super::target::Snapshot`] per line, without `target`.
    Snapshots { repository: Repository, tags: Vec<String> },
    /// Writes a tar archive of one volume to `Stdout`. The archive is complete only after `Exit` 0.
    Export { source: Source },
    /// Fills a new copy from the tar archive in `Stdin`. After `StdinEnd` and `Exit` 0, it is complete.
    Import {
        copy: String,
        volume: String,
        /// The directory of the archive that becomes the volume. The rest is dropped.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        directory: Option<String>,
    },
    /// Deletes the data of one volume from these copies. Answered by `Exit` 0.
    RemoveCopies { copies: Vec<String>, volume: String },
    /// Tells whether this host has a repository in a directory, without its password. `Stdout` is `true` or `false`.
    HasRepository { directory: String },
}

/// Whether a copy can have this ID, which is also the name of its directory.
pub fn is_copy_id(id: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&id.len()) && id.bytes().all(is_allowed) && !id.starts_with('-') && !id.ends_with('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_carries_its_work_and_prints_no_password() {
        let repository = Repository { location: "/mnt/r".into(), password: "hunter2".into(), ..Repository::default() };
        let work = Work::Prune { repository, tags: Vec::new(), keep: Retention::default() };
        let task = VolumeTask::new("a".into(), &work);
        assert_eq!(task.work().expect("valid"), work);
        assert!(!format!("{task:?} {work:?}").contains("hunter2"));
    }

    #[test]
    fn a_copy_id_is_one_path_component() {
        assert_eq!(["k3-old", "", "..", "a/b", "-a"].map(is_copy_id), [true, false, false, false, false]);
    }
}
