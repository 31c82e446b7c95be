//! Deletes snapshots, for retention or for a user. A host does that, or the leader if the hosts may only append.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep};
use remuda_api::volume::target::Snapshot;

use super::advance::{Flow, Step, run_task};
use super::backups::listed;
use super::hosts::{self, Tool};
use super::{Error, end, ids, ledger, plan, queue, reports, retention, store, targets};
use crate::state::{Operation, State};
use crate::volumes::identity;

/// How long a deletion may wait for the repository and then run. The next backup applies retention again.
const PRUNE_MAX_MS: u64 = 6 * 60 * 60_000;
/// The IDs are stored with the operation and sent in an assignment.
const SNAPSHOTS_MAX: usize = 1_000;

/// Describes the deletion of listed snapshots.
///
/// # Errors
///
/// If there are none or too many, or no host can delete them.
pub fn plan_forget(state: &State, target: &str, snapshots: &[Snapshot]) -> Result<Operation, Error> {
    let target = targets::resolve(state, "", Some(target))?;
    if !(1..=SNAPSHOTS_MAX).contains(&snapshots.len()) || !snapshots.iter().all(|one| reports::is_snapshot_id(&one.id))
    {
        return Err(Error::Invalid(format!("name between 1 and {SNAPSHOTS_MAX} snapshots")));
    }
    let from = match target.encrypted_prune_repository {
        Some(_) => 0,
        None => targets::checking_host(state, &target.name, None)?,
    };
    let snapshots = snapshots.iter().map(|snapshot| snapshot.id.clone()).collect();
    Ok(Operation { snapshots, ..plan::on_target(state, OperationKind::Forget, target, from) })
}

pub(super) fn enter(state: &State, operation: &mut Operation, now_ms: u64) {
    let target = state.volume_targets.get(&operation.target);
    operation.prunes_on_server = target.is_some_and(|target| target.encrypted_prune_repository.is_some());
    operation.enter(OperationStep::Pruning, Some(PRUNE_MAX_MS), now_ms);
}

/// Ends a backup, unless its retention has snapshots to delete.
pub(super) fn after_backup(state: &State, operation: &mut Operation, now_ms: u64) -> Step {
    if retention::expired(state, operation).is_empty() {
        return Err(Flow::Succeeded);
    }
    enter(state, operation, now_ms);
    Ok(())
}

pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    if !operation.is_assigned {
        queue::await_repository(state, operation)?;
        if operation.kind == OperationKind::Backup {
            operation.snapshots = retention::expired(state, operation);
            operation.snapshots.drain(..operation.snapshots.len().saturating_sub(SNAPSHOTS_MAX));
        }
    }
    if operation.snapshots.is_empty() {
        return Err(Flow::Succeeded);
    }
    if !operation.is_assigned {
        if !operation.prunes_on_server {
            hosts::require(state, operation.from, &[Tool::Checks]).map_err(|why| Flow::Failed(why.to_string()))?;
        }
        ledger::withdraw(state, &operation.target, &operation.snapshots);
        operation.is_assigned = true;
    }
    if operation.prunes_on_server {
        return Err(Flow::Wait(String::new()));
    }
    run_task(state, operation)?;
    note_removal(state, operation, now_ms);
    Err(Flow::Succeeded)
}

fn note_removal(state: &mut State, operation: &Operation, now_ms: u64) {
    let Operation { target, snapshots, by, .. } = operation;
    ledger::remove(state, target, snapshots);
    if operation.kind == OperationKind::Backup {
        let message = format!("retention deleted {} in target {target}", listed(snapshots));
        return state.record(now_ms, EventKind::VolumeSnapshotsRemoved, operation.volume(), message);
    }
    let failures = state.volumes.values().filter_map(|one| Some((&one.name, one.verification.failure.as_ref()?)));
    let settled = failures.filter(|(_, failure)| failure.target == *target && snapshots.contains(&failure.snapshot));
    for name in settled.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        identity::edit(state, &name, |volume| volume.verification.failure = None);
    }
    state.record(now_ms, EventKind::VolumeSnapshotsRemoved, target, format!("deleted {}, by {by}", listed(snapshots)));
}

fn is_for_server(operation: &Operation) -> bool {
    operation.step == OperationStep::Pruning && operation.prunes_on_server && operation.is_assigned
}

/// A deletion that the leader has to run. It is idempotent, so a new leader repeats it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServerTask {
    pub operation: String,
    pub target: String,
    /// See [`remuda_api::volume::task::Work::Forget`].
    pub snapshots: Vec<String>,
    pub tags: Vec<String>,
    /// The snapshot that displaces them. A host has reported its ID, so nothing is deleted unless it exists with those tags.
    pub successor: Option<String>,
}

pub fn server_tasks(state: &State) -> Vec<ServerTask> {
    let task = |operation: &Arc<Operation>| ServerTask {
        operation: operation.id.clone(),
        target: operation.target.clone(),
        snapshots: operation.snapshots.clone(),
        tags: ids::series_tags(state, operation),
        successor: Some(operation.snapshot.clone()).filter(|id| !id.is_empty()),
    };
    state.running_operations().all.iter().filter(|operation| is_for_server(operation)).map(task).collect()
}

/// Reports the end of a [`ServerTask`]. It does nothing if the operation has ended meanwhile.
pub fn end_server_task(state: &mut State, operation: &str, result: Result<(), String>, now_ms: u64) {
    let found = state.volume_operations.get(operation).filter(|one| one.is_running() && is_for_server(one));
    let Some(mut operation) = found.cloned().map(Arc::unwrap_or_clone) else { return };
    match result {
        Ok(()) => {
            note_removal(state, &operation, now_ms);
            end::succeed(state, &mut operation, now_ms);
        }
        Err(why) => end::abort(state, &mut operation, OperationState::Failed, reports::clean(&why), now_ms),
    }
    store(state, operation);
}
