//! The steps of the operations that read data: make a point-in-time copy, then upload, send or offer it.

use remuda_api::resource::Health;
use remuda_api::volume::CHECKS_FEATURE;
use remuda_api::volume::operation::{OperationKind, OperationStep};
use remuda_api::volume::report::Outcome;

use super::advance::{Flow, STEP_MAX_MS, STREAM_START_MS, Step, TRANSFER_MAX_MS, run_task};
use super::group::{self, Names};
use super::{drain, hold, ids, images, ledger, pruning, queue, reports, schedule, start, switch};
use crate::state::{CaptureCommand, Container, Operation, Pause, State};
use crate::volumes::mounts::written_by;

/// How long a command waits for its container to run.
const CONTAINER_WAIT_MS: u64 = 2 * 60_000;
/// How long a complete standby copy waits for its host's pull. Until then, a failover would use the previous copy.
const STANDBY_PULL_MS: u64 = 2 * 60_000;
/// How long a backup without a copy may keep the containers stopped.
const DIRECT_MAX_MS: u64 = 6 * 60 * 60_000;

pub(super) fn begin(state: &mut State, operation: &mut Operation, now_ms: u64) {
    let Some(capture) = &operation.capture else {
        return operation.enter(OperationStep::Ready, Some(STREAM_START_MS), now_ms);
    };
    operation.agent_stops = capture.stops && state.has_feature(operation.from, CHECKS_FEATURE);
    if operation.kind == OperationKind::Backup {
        ledger::assign_generations(state, operation);
    }
    enter_command(operation, OperationStep::BeforeCommand, now_ms);
}

pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    match operation.step {
        OperationStep::BeforeCommand | OperationStep::AfterCommand => run_command(state, operation, now_ms)?,
        OperationStep::Copying => {
            run_task(state, operation)?;
            operation.pass_ms = now_ms.saturating_sub(operation.step_ms);
            interrupt(state, operation, now_ms);
        }
        OperationStep::Stopping => {
            queue::await_repository(state, operation)?;
            match operation.agent_stops {
                true => drain::step(state, operation, now_ms)?,
                false => switch::stop(state, operation, now_ms)?,
            }
            enter_last_pass(state, operation, now_ms);
        }
        OperationStep::LastPass => {
            let outcome = run_task(state, operation)?;
            if operation.is_direct {
                note_snapshot(state, operation, &outcome)?;
            }
            end_pause(state, operation, now_ms);
            if operation.agent_stops {
                operation.stopped_ms = outcome.pause_ms.map(|stopped_ms| now_ms.saturating_sub(stopped_ms));
            }
            if stops(operation) {
                start::enter(operation, now_ms);
            } else {
                operation.interruption_ms = outcome.pause_ms;
                enter_command(operation, OperationStep::AfterCommand, now_ms);
            }
        }
        OperationStep::Starting => {
            start::await_containers(state, operation, now_ms)?;
            enter_command(operation, OperationStep::AfterCommand, now_ms);
        }
        _ => upload(state, operation, now_ms)?,
    }
    Ok(())
}

/// Whether an operation stops its containers for the last pass.
pub(super) fn stops(operation: &Operation) -> bool {
    operation.capture.as_ref().is_some_and(|capture| capture.stops)
}

/// The next command of the current step.
pub(super) fn command(operation: &Operation) -> Option<&CaptureCommand> {
    let capture = operation.capture.as_ref()?;
    if operation.step == OperationStep::BeforeCommand { capture.before.first() } else { capture.after.first() }
}

pub(super) fn enter_command(operation: &mut Operation, step: OperationStep, now_ms: u64) {
    operation.enter(step, None, now_ms);
    operation.limit_ms = command(operation).map(|command| command.timeout_ms.saturating_add(STEP_MAX_MS));
}

/// Removes the current command from its list, and goes on to the next one.
pub(super) fn finish_command(operation: &mut Operation, now_ms: u64) {
    let is_before = operation.step == OperationStep::BeforeCommand;
    if let Some(capture) = &mut operation.capture {
        let commands = if is_before { &mut capture.before } else { &mut capture.after };
        commands.drain(..commands.len().min(1));
    }
    enter_command(operation, operation.step, now_ms);
}

fn run_command(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    while let Some(command) = command(operation).cloned() {
        if !operation.is_assigned {
            let Some(container) = container_for(state, operation, &command)? else {
                operation.warning =
                    "its `snapshot` commands did not run, because their service has no container".into();
                finish_command(operation, now_ms);
                continue;
            };
            (operation.containers, operation.give_up_ms) = (vec![container], None);
        }
        let part = if operation.step == OperationStep::BeforeCommand { "before" } else { "after" };
        run_task(state, operation).map_err(|flow| match flow {
            Flow::Failed(why) => Flow::Failed(format!("the `{part}` command failed on {why}")),
            other => other,
        })?;
        finish_command(operation, now_ms);
    }
    match (operation.step, operation.kind) {
        (OperationStep::BeforeCommand, _) if operation.is_direct => interrupt(state, operation, now_ms),
        (OperationStep::BeforeCommand, _) => operation.enter(OperationStep::Copying, Some(TRANSFER_MAX_MS), now_ms),
        _ if operation.ending.is_some() => return Err(Flow::Failed(String::new())),
        _ if operation.is_direct => pruning::after_backup(state, operation, now_ms)?,
        (_, OperationKind::Export) => operation.enter(OperationStep::Ready, Some(STREAM_START_MS), now_ms),
        _ => operation.enter(OperationStep::Uploading, Some(TRANSFER_MAX_MS), now_ms),
    }
    Ok(())
}

/// The key of the container in which a command runs. None if its service is stopped, asleep or has finished.
fn container_for(state: &State, operation: &Operation, command: &CaptureCommand) -> Step<Option<String>> {
    let mounts = |c: &Container| group::of_container(state, c).contains(&command.volume);
    let all = state.containers_of(command.service_id).filter(|c| c.is_wanted() && !c.is_done && mounts(c));
    let all: Vec<_> = all.collect();
    let is_up = |c: &Container| {
        c.node_id == operation.from && c.is_running() && c.health() != Health::Initializing && !drain::is_suspended(c)
    };
    match (all.iter().find(|container| is_up(container)), all.first()) {
        (Some(container), _) => Ok(Some(container.name.clone())),
        (None, None) => Ok(None),
        (None, Some(first)) => {
            let what = format!("waiting for {} to start and run its `snapshot` command", state.public_name(first));
            Err(Flow::Stalled(what, CONTAINER_WAIT_MS))
        }
    }
}

/// Goes on to the last pass. A stop first needs a drain if other replicas serve, or a hold if the agent is older.
fn interrupt(state: &mut State, operation: &mut Operation, now_ms: u64) {
    match stops(operation) && (!operation.agent_stops || drain::has_other_replicas(state, operation)) {
        true => switch::enter_stopping(state, operation, now_ms),
        false => enter_last_pass(state, operation, now_ms),
    }
}

/// How long the last pass may keep the containers stopped.
pub(super) fn stop_limit_ms(operation: &Operation) -> u64 {
    match operation.is_direct {
        // Without running containers, nothing waits for it but a start.
        true if !stops(operation) => TRANSFER_MAX_MS,
        true => DIRECT_MAX_MS,
        false => STEP_MAX_MS + operation.pass_ms.saturating_mul(2).min(TRANSFER_MAX_MS),
    }
}

fn enter_last_pass(state: &mut State, operation: &mut Operation, now_ms: u64) {
    let max_pause_ms = operation.capture.as_ref().map_or(0, |capture| capture.max_pause_ms);
    // The agent's own deadline comes first, and it still has to start the containers.
    let limit_ms = stop_limit_ms(operation) + if operation.agent_stops { STEP_MAX_MS } else { max_pause_ms };
    operation.enter(OperationStep::LastPass, Some(limit_ms), now_ms);
    let names: Names = hold::names(operation);
    let is_interrupted = |user: &Container| match () {
        () if operation.agent_stops => !user.is_done,
        () if operation.is_holding || operation.is_direct => false,
        () => !user.is_done && !written_by(state, user).is_disjoint(&names),
    };
    let interrupted = hold::users(state, operation).into_iter().filter(|user| is_interrupted(user));
    operation.containers = interrupted.map(|user| user.name.clone()).collect::<Vec<_>>();
    operation.point_ms = now_ms;
    for name in &operation.containers {
        state.edit_container(name, |c| c.pause = Some(Pause { since_ms: now_ms, until_ms: now_ms + limit_ms }));
    }
}

/// Lets health checks count again soon.
pub(super) fn end_pause(state: &mut State, operation: &Operation, now_ms: u64) {
    for name in &operation.containers {
        state.edit_container(name, |container| container.pause.iter_mut().for_each(|pause| pause.until_ms = now_ms));
    }
}

/// Whether the standby host reports the new copy as complete.
pub(super) fn has_arrived(state: &State, operation: &Operation) -> bool {
    reports::has_copy(state, operation.to, &ids::standby_copy(&operation.id), &operation.names()) == Some(true)
}

fn upload(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    if operation.kind == OperationKind::Standby {
        if has_arrived(state, operation) {
            return Err(await_images(state, operation, now_ms));
        }
        run_task(state, operation)?;
        return Err(Flow::Stalled(format!("waiting for {} to list the copy", operation.to_host), STEP_MAX_MS));
    }
    let outcome = run_task(state, operation)?;
    note_snapshot(state, operation, &outcome)?;
    pruning::after_backup(state, operation, now_ms)
}

fn note_snapshot(state: &mut State, operation: &mut Operation, outcome: &Outcome) -> Step {
    let snapshot = outcome.snapshot.clone();
    operation.snapshot =
        snapshot.ok_or_else(|| Flow::Failed(format!("{} returned no snapshot ID", operation.from_host)))?;
    ledger::add(state, operation, outcome);
    schedule::note_backup(state, operation);
    Ok(())
}

/// Ends a standby update whose copy is complete, once its host has the images or has failed to get them.
fn await_images(state: &State, operation: &mut Operation, now_ms: u64) -> Flow {
    let (host, until_ms) = (&operation.to_host, operation.step_ms.saturating_add(STANDBY_PULL_MS));
    let why = match images::is_pulling(state, operation) {
        Ok(false) => return Flow::Succeeded,
        Ok(true) if now_ms < until_ms => {
            operation.wake_ms = Some(until_ms);
            return Flow::Wait(format!("waiting for {host} to pull the images"));
        }
        Ok(true) => format!("{host} has not pulled the images yet"),
        Err(why) => why,
    };
    images::warn_of_failover(operation, &why);
    Flow::Succeeded
}
