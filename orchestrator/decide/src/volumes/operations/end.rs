//! Commits, rolls back and finishes operations.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::link::HostVolume;
use remuda_api::moment::rfc3339_seconds;
use remuda_api::units::duration_ms;
use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep};

use super::{backups, capture, cleanup, evacuate, group, hold, ledger, request, schedule, start, store, view};
use crate::state::{Ending, Operation, OperationVolume, Origin, Retirement, State, Volume};
use crate::volumes::options::LOCAL;
use crate::volumes::{identity, unnamed};

/// Finished operations that are kept, of the requested ones and of the scheduled ones each. Events outlast them.
const HISTORY_MAX: usize = 100;

/// Makes the installed data the volumes' data.
pub(super) fn commit(state: &mut State, operation: &Operation, now_ms: u64) {
    for other in request::overlapping(state, operation).iter().filter(|other| other.is_irrevocable()) {
        give_up(state, other, &format!("replaced by the {}", view::title(operation)), now_ms);
    }
    leave_other_data(state, operation, now_ms);
    hold::clear_sources(state, operation, now_ms);
    for volume in &operation.volumes {
        let record = record_of(state, volume);
        ledger::commit(record, operation, volume);
        if !volume.is_exchanged {
            record.clones.clear();
        }
        if ![0, operation.to].contains(&volume.node_id) && !volume.id.is_empty() {
            let (node_id, id) = (volume.node_id, volume.id.clone());
            record.retirements.push(Retirement { node_id, id, operation: operation.id.clone(), issued_ms: None });
        }
        (record.node_id, record.host, record.id) = (operation.to, operation.to_host.clone(), volume.new_id.clone());
        (record.must_exist, record.backup.attempts.retry_ms, record.standby.attempts.retry_ms) = (false, 0, 0);
        record.copies.clear();
        if operation.kind == OperationKind::Failover {
            (record.standby.copy, record.standby.since_ms) = (None, 0);
        }
        record.standby.is_outdated = record.standby.copy.is_some() && operation.kind != OperationKind::Move;
        // The host's next list of volumes can arrive later than the result of its task.
        let found = HostVolume { name: volume.name.clone(), id: volume.new_id.clone(), creator_node_id: operation.to };
        if !volume.is_exchanged {
            cleanup::edit_inventory(state, operation.to, &volume.name, Some(found));
        }
    }
    for name in &operation.tmpfs {
        identity::edit(state, name, |volume| {
            (volume.node_id, volume.host, volume.id) = (operation.to, operation.to_host.clone(), String::new());
        });
    }
    announce(state, operation, now_ms);
}

/// Lets the replicas start on the destination although their bind directories and anonymous volumes stay behind,
/// if the user has agreed to that.
pub(super) fn leave_other_data(state: &mut State, operation: &Operation, now_ms: u64) {
    if !operation.leave_other_data {
        return;
    }
    let (units, mut left) = (group::units(state), BTreeSet::new());
    for volume in operation.volumes.iter().filter(|volume| ![0, operation.to].contains(&volume.node_id)) {
        for unit in units.iter().filter(|unit| unit.volumes.contains(&volume.name)) {
            left.extend(unit.services(state).map(|service| (service.id, unit.ordinal, volume.node_id)));
        }
    }
    for (service_id, ordinal, node_id) in left {
        unnamed::leave_behind(state, service_id, ordinal, node_id, now_ms);
    }
}

fn record_of<'a>(state: &'a mut State, volume: &OperationVolume) -> &'a mut Volume {
    let (name, stack) = (volume.name.clone(), volume.stack.clone());
    let new = || Arc::new(Volume { name: name.clone(), stack, driver: LOCAL.into(), ..Volume::default() });
    Arc::make_mut(state.volumes.entry(name.clone()).or_insert_with(new))
}

pub(super) fn succeed(state: &mut State, operation: &mut Operation, now_ms: u64) {
    if !operation.is_replacing() {
        announce(state, operation, now_ms);
    }
    // A schedule would repeat a failed backup, and stop the containers again. The volume's status has the error.
    if operation.origin == Origin::User
        && capture::stops(operation)
        && !operation.has_started
        && !operation.warning.is_empty()
    {
        let reason = std::mem::take(&mut operation.warning);
        operation.ending = Some(Ending { state: OperationState::Failed, step: OperationStep::Starting, reason });
        return fail(state, operation, now_ms);
    }
    (operation.state, operation.step) = (OperationState::Succeeded, OperationStep::Done);
    operation.message.clone_from(&operation.warning);
    finish(state, operation, now_ms);
}

/// Handles a failure or a cancellation. After the steps that matter, it is only a warning.
pub(super) fn abort(state: &mut State, operation: &mut Operation, result: OperationState, why: String, now_ms: u64) {
    let (is_failure, has_host) = (result == OperationState::Failed, state.nodes.contains_key(&operation.from));
    match operation.step {
        _ if operation.is_committed() && !operation.has_started => {
            let reason =
                format!("the new data is in place on {}; {why}{}", operation.to_host, start::way_back(operation));
            operation.ending = Some(Ending { state: OperationState::Failed, step: operation.step, reason });
            return fail(state, operation, now_ms);
        }
        _ if operation.is_committed() => {
            operation.warning = format!("the new data is in place; {why}");
            return succeed(state, operation, now_ms);
        }
        OperationStep::Pruning if operation.kind == OperationKind::Backup => {
            operation.warning = format!("the backup is complete, but old snapshots were not removed: {why}");
            operation.has_problem = is_failure;
            return succeed(state, operation, now_ms);
        }
        OperationStep::Starting if is_failure && has_host => {
            (operation.warning, operation.has_problem) = (format!("the copy is complete; {why}"), true);
            return capture::enter_command(operation, OperationStep::AfterCommand, now_ms);
        }
        OperationStep::AfterCommand if is_failure && has_host && capture::command(operation).is_some() => {
            (operation.warning, operation.has_problem) = (why, true);
            return capture::finish_command(operation, now_ms);
        }
        _ => {}
    }
    roll_back(state, operation, Ending { state: result, step: operation.step, reason: why }, now_ms);
    let has_after = operation.capture.as_ref().is_some_and(|capture| !capture.after.is_empty());
    match operation.step {
        _ if !has_after || !has_host => fail(state, operation, now_ms),
        OperationStep::Queued | OperationStep::Checking => fail(state, operation, now_ms),
        OperationStep::AfterCommand => {}
        _ => capture::enter_command(operation, OperationStep::AfterCommand, now_ms),
    }
}

/// Ends the hold, so that the containers run on their old data. What the destination may have installed is set aside.
fn roll_back(state: &mut State, operation: &mut Operation, ending: Ending, now_ms: u64) {
    operation.ending.get_or_insert(ending);
    if std::mem::take(&mut operation.is_holding) {
        operation.interruption_ms = operation.stopped_ms.map(|stopped_ms| now_ms.saturating_sub(stopped_ms));
    }
    if operation.step == OperationStep::LastPass {
        capture::end_pause(state, operation, now_ms);
    }
    let has_installed = operation.step == OperationStep::Switching && state.nodes.contains_key(&operation.to);
    for volume in operation.volumes.iter().filter(|volume| has_installed && !volume.is_exchanged) {
        let (node_id, id, operation) = (operation.to, volume.new_id.clone(), operation.id.clone());
        record_of(state, volume).retirements.push(Retirement { node_id, id, operation, issued_ms: Some(now_ms) });
    }
}

pub(super) fn cancel(state: &mut State, operation: &Operation, why: &str, now_ms: u64) {
    let mut operation = operation.clone();
    abort(state, &mut operation, OperationState::Cancelled, why.to_owned(), now_ms);
    store(state, operation);
}

/// Cancels an operation whose host is lost, without waiting for its `after` commands.
pub(super) fn give_up(state: &mut State, operation: &Operation, why: &str, now_ms: u64) {
    let mut operation = operation.clone();
    operation.capture.iter_mut().for_each(|capture| capture.after.clear());
    cancel(state, &operation, why, now_ms);
}

fn fail(state: &mut State, operation: &mut Operation, now_ms: u64) {
    let Ending { state: result, step, reason } = operation.ending.take().unwrap_or_default();
    let has_warning = operation.step == OperationStep::AfterCommand && !operation.warning.is_empty();
    operation.message = if has_warning { format!("{reason}; {}", operation.warning) } else { reason };
    (operation.state, operation.step) = (result, step);
    if operation.origin != Origin::Schedule || schedule::is_new_failure(state, operation) {
        let verb = if result == OperationState::Failed { " failed:" } else { " was" };
        let message = format!("the {}{verb} {}", view::title(operation), operation.message);
        let object = if operation.volumes.is_empty() { &operation.target } else { operation.volume() };
        state.record(now_ms, EventKind::VolumeOperationFailed, object, message);
    }
    finish(state, operation, now_ms);
}

fn finish(state: &mut State, operation: &mut Operation, now_ms: u64) {
    (operation.finished_ms, operation.give_up_ms, operation.limit_ms) = (Some(now_ms), None, None);
    (operation.capture, operation.containers, operation.prefetch) = (None, Vec::new(), Vec::new());
    (operation.bind_sources, operation.wake_ms) = (Vec::new(), None);
    operation.snapshots = Vec::new();
    cleanup::issue_retirements(state, operation, now_ms);
    schedule::note_result(state, operation, now_ms);
    backups::note_result(state, operation, now_ms);
    evacuate::note_result(state, operation, now_ms);
    // Frequent standby updates and checks must not displace the other operations.
    let is_frequent = |one: &Operation| {
        one.origin == Origin::Schedule && matches!(one.kind, OperationKind::Standby | OperationKind::Check)
    };
    let is_replaced = |other: &Operation| {
        is_frequent(operation)
            && is_frequent(other)
            && (other.volume(), &other.target) == (operation.volume(), &operation.target)
    };
    state.volume_operations.retain(|_, other| other.is_running() || !is_replaced(other));
    let class = |one: &Operation| (one.origin == Origin::Schedule, is_frequent(one));
    let finished =
        state.volume_operations.values().filter(|other| !other.is_running() && class(other) == class(operation));
    let mut finished: Vec<_> = finished.map(|other| (other.finished_ms, other.id.clone())).collect();
    finished.sort();
    for (_, id) in finished.iter().take((finished.len() + 1).saturating_sub(HISTORY_MAX)) {
        state.volume_operations.remove(id);
    }
}

fn announce(state: &mut State, operation: &Operation, now_ms: u64) {
    let Operation { from_host, to_host, target, by, .. } = operation;
    let snapshot = backups::short_id(&operation.snapshot);
    let (kind, what) = match operation.kind {
        OperationKind::Standby | OperationKind::Verify | OperationKind::Check | OperationKind::Forget => return,
        OperationKind::Move => (EventKind::VolumeMoved, format!("moved from {from_host} to {to_host}")),
        OperationKind::Backup => (EventKind::VolumeBackedUp, format!("snapshot {snapshot} in target {target}")),
        OperationKind::Export => (EventKind::VolumeExported, format!("exported from {from_host}")),
        OperationKind::Import => (EventKind::VolumeRestored, format!("imported from an archive on {to_host}")),
        OperationKind::Restore if operation.is_revert() => {
            (EventKind::VolumeRestored, format!("reverted to old copy {} on {to_host}", operation.copy))
        }
        OperationKind::Restore => {
            (EventKind::VolumeRestored, format!("restored from snapshot {snapshot} in target {target} on {to_host}"))
        }
        OperationKind::Failover => {
            let age = duration_ms(now_ms.saturating_sub(operation.point_ms) / 1_000 * 1_000);
            let copy = format!("the standby copy of {} ({age} old)", rfc3339_seconds(operation.point_ms));
            (EventKind::VolumeFailedOver, format!("failed over from {from_host} to {to_host} with {copy}"))
        }
    };
    for volume in &operation.volumes {
        state.record(now_ms, kind, &volume.name, format!("{what}, by {by}"));
    }
}
