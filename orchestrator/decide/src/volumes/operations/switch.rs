//! The steps of the operations that replace data: fill a copy, stop the containers, install the copy, start them.

use remuda_api::volume::operation::{OperationKind, OperationStep};

use super::advance::{Flow, RETRYING_MS, STEP_MAX_MS, STREAM_START_MS, Step, TRANSFER_MAX_MS, run_task};
use super::hosts::Room;
use super::start::{self, START_MAX_MS};
use super::{cleanup, drills, end, hold, images, replace};
use crate::state::{Operation, State};
use crate::volumes::identity::inventory;

/// The most live passes of a move. Each further one gains less.
const PASSES_MAX: u32 = 3;
/// After a pass that is shorter than this, another one cannot shorten the last pass much.
const SHORT_PASS_MS: u64 = 1_000;
/// How long an operation whose containers run again waits for the former host to make its old copy.
const RETIRING_MS: u64 = 10_000;

pub(super) fn begin(state: &State, operation: &mut Operation, now_ms: u64) {
    match operation.kind {
        OperationKind::Move => operation.enter(OperationStep::Copying, Some(TRANSFER_MAX_MS), now_ms),
        OperationKind::Restore if operation.is_revert() => enter_stopping(state, operation, now_ms),
        OperationKind::Restore => operation.enter(OperationStep::Receiving, Some(TRANSFER_MAX_MS), now_ms),
        OperationKind::Import => operation.enter(OperationStep::Receiving, Some(STREAM_START_MS), now_ms),
        _ => enter_stopping(state, operation, now_ms),
    }
}

pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    match operation.step {
        OperationStep::Copying => live_pass(state, operation, now_ms)?,
        OperationStep::Receiving => {
            run_task(state, operation)?;
            drills::note_restored(state, operation);
            enter_stopping(state, operation, now_ms);
        }
        OperationStep::Stopping => {
            if !operation.is_assigned {
                require_images(state, operation)?;
                require_possible(state, operation)?;
            }
            stop(state, operation, now_ms)?;
            match operation.kind {
                OperationKind::Move => {
                    let limit_ms = STEP_MAX_MS.saturating_add(operation.pass_ms.saturating_mul(3));
                    operation.enter(OperationStep::LastPass, Some(limit_ms), now_ms);
                }
                _ => enter_switching(state, operation, now_ms)?,
            }
        }
        OperationStep::LastPass => {
            run_task(state, operation)?;
            enter_switching(state, operation, now_ms)?;
        }
        OperationStep::Switching => {
            run_task(state, operation)?;
            // The host that a failover gives up may have returned.
            require_stopped(state, operation)?;
            end::commit(state, operation, now_ms);
            start::enter(operation, now_ms);
        }
        _ => {
            start::await_containers(state, operation, now_ms)?;
            let Some(host) = cleanup::issue_retirements(state, operation, now_ms) else { return Err(Flow::Succeeded) };
            return Err(Flow::Stalled(format!("waiting for {host} to set aside the old data"), RETIRING_MS));
        }
    }
    Ok(())
}

/// Repeats the pass for as long as that halves its duration, and so that of the last pass.
fn live_pass(state: &State, operation: &mut Operation, now_ms: u64) -> Step {
    run_task(state, operation)?;
    require_images(state, operation)?;
    let pass_ms = now_ms.saturating_sub(operation.step_ms);
    let is_shorter = operation.passes == 0 || pass_ms < operation.pass_ms / 2;
    (operation.passes, operation.pass_ms) = (operation.passes + 1, pass_ms);
    match is_shorter && pass_ms >= SHORT_PASS_MS && operation.passes < PASSES_MAX {
        true => operation.enter(OperationStep::Copying, Some(TRANSFER_MAX_MS), now_ms),
        false => enter_stopping(state, operation, now_ms),
    }
    Ok(())
}

fn require_images(state: &State, operation: &Operation) -> Step {
    match images::is_pulling(state, operation).map_err(Flow::Failed)? {
        true => Err(Flow::Wait(format!("waiting for {} to pull the images", operation.to_host))),
        false => Ok(()),
    }
}

/// Deployments and other operations may have changed the group or filled the destination since the request.
fn require_possible(state: &State, operation: &Operation) -> Step {
    let is_failover = operation.kind == OperationKind::Failover;
    let lost =
        operation.volumes.first().filter(|_| is_failover).map_or(Ok(()), |one| replace::require_lost(state, one));
    let possible = lost.and_then(|()| replace::require_possible(state, &Room::of(state), operation));
    possible.map_err(|error| match error {
        super::Error::Unavailable(why) => Flow::Stalled(format!("waiting: {why}"), START_MAX_MS),
        other => Flow::Failed(other.to_string()),
    })
}

pub(super) fn enter_stopping(state: &State, operation: &mut Operation, now_ms: u64) {
    let users = hold::users(state, operation);
    let specs = users.iter().filter_map(|user| state.services.get(&user.service_id)).map(|service| &service.spec);
    let longest_ms = specs.map(|spec| spec.stop_grace_ms.saturating_add(spec.drain_timeout_ms)).max().unwrap_or(0);
    // A sidekick stops after its primary.
    operation.enter(OperationStep::Stopping, Some(STEP_MAX_MS.saturating_add(longest_ms.saturating_mul(2))), now_ms);
}

/// Begins the hold, and waits until the hosts have reported that the containers have stopped.
pub(super) fn stop(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    if !operation.is_assigned {
        (operation.is_assigned, operation.is_holding) = (true, true);
        hold::stop(state, operation, now_ms);
    }
    require_stopped(state, operation)
}

fn require_stopped(state: &State, operation: &Operation) -> Step {
    hold::still_running(state, operation).map_or(Ok(()), |name| Err(Flow::Wait(format!("waiting for {name} to stop"))))
}

/// Data on another host gets a new ID, so that the data that it replaces can never be mistaken for it.
fn enter_switching(state: &State, operation: &mut Operation, now_ms: u64) -> Step {
    require_possible(state, operation)?;
    let (to, found) = (operation.to, inventory(state, operation.to));
    for (index, volume) in operation.volumes.iter_mut().enumerate() {
        let reported = found.and_then(|found| found.get(&volume.name)).map(|found| found.id.clone());
        let is_missing = found.is_some_and(|found| found.lacks(&volume.name));
        let existing =
            reported.or(Some(volume.id.clone())).filter(|id| volume.node_id == to && !is_missing && !id.is_empty());
        volume.is_exchanged = existing.is_some();
        volume.new_id = existing.unwrap_or_else(|| format!("{}-{index}", operation.id));
    }
    operation.enter(OperationStep::Switching, Some(STEP_MAX_MS), now_ms);
    if operation.is_irrevocable() {
        operation.limit_ms = Some(RETRYING_MS);
    }
    Ok(())
}
