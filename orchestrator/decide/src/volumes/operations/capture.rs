//! The steps of the operations that read data: make a point-in-time copy, then upload, send or offer it.

use remuda_api::resource::Health;
use remuda_api::volume::operation::{OperationKind, OperationStep};

use super::advance::{Flow, STEP_MAX_MS, STREAM_START_MS, Step, TRANSFER_MAX_MS, run_task};
use super::group::{self, Names};
use super::{hold, reports, schedule, switch, tasks};
use crate::state::{CaptureCommand, Container, Operation, Pause, State};
use crate::volumes::mounts::written_by;

/// How long a command waits for its container to run.
const CONTAINER_WAIT_MS: u64 = 2 * 60_000;
/// How long retention may wait for the repository and then run. The next backup applies it again.
const PRUNE_MAX_MS: u64 = 6 * 60 * 60_000;

pub(super) fn begin(operation: &mut Operation, now_ms: u64) {
    match operation.capture {
        Some(_) => enter_command(operation, OperationStep::BeforeCommand, now_ms),
        None => operation.enter(OperationStep::Ready, Some(STREAM_START_MS), now_ms),
    }
}

pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    let stops = operation.capture.as_ref().is_some_and(|capture| capture.stops);
    match operation.step {
        OperationStep::BeforeCommand | OperationStep::AfterCommand => run_command(state, operation, now_ms)?,
        OperationStep::Copying => {
            run_task(state, operation)?;
            operation.pass_ms = now_ms.saturating_sub(operation.step_ms);
            if stops {
                switch::enter_stopping(state, operation, now_ms)
            } else {
                enter_last_pass(state, operation, now_ms)
            }
        }
        OperationStep::Stopping => {
            switch::stop(state, operation, now_ms)?;
            enter_last_pass(state, operation, now_ms);
        }
        OperationStep::LastPass if stops => {
            run_task(state, operation)?;
            switch::enter_starting(operation, now_ms);
        }
        OperationStep::LastPass => {
            operation.interruption_ms = run_task(state, operation)?.pause_ms;
            end_pause(state, operation, now_ms);
            enter_command(operation, OperationStep::AfterCommand, now_ms);
        }
        OperationStep::Starting => {
            switch::await_containers(state, operation, now_ms)?;
            enter_command(operation, OperationStep::AfterCommand, now_ms);
        }
        OperationStep::Uploading => upload(state, operation, now_ms)?,
        _ => {
            run_task(state, operation)?;
            return Err(Flow::Succeeded);
        }
    }
    Ok(())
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

fn run_command(state: &State, operation: &mut Operation, now_ms: u64) -> Step {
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
        (OperationStep::BeforeCommand, _) => operation.enter(OperationStep::Copying, Some(TRANSFER_MAX_MS), now_ms),
        _ if operation.ending.is_some() => return Err(Flow::Failed(String::new())),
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
    let is_up = |c: &Container| c.node_id == operation.from && c.is_running() && c.health() != Health::Initializing;
    match (all.iter().find(|container| is_up(container)), all.first()) {
        (Some(container), _) => Ok(Some(container.name.clone())),
        (None, None) => Ok(None),
        (None, Some(first)) => {
            let what = format!("waiting for {} to start and run its `snapshot` command", state.public_name(first));
            Err(Flow::Stalled(what, CONTAINER_WAIT_MS))
        }
    }
}

fn enter_last_pass(state: &mut State, operation: &mut Operation, now_ms: u64) {
    let max_pause_ms = operation.capture.as_ref().map_or(0, |capture| capture.max_pause_ms);
    let limit_ms = STEP_MAX_MS + max_pause_ms + operation.pass_ms.saturating_mul(2).min(TRANSFER_MAX_MS);
    operation.enter(OperationStep::LastPass, Some(limit_ms), now_ms);
    let names: Names = hold::names(operation);
    let writes =
        |user: &Container| !operation.is_holding && !user.is_done && !written_by(state, user).is_disjoint(&names);
    let writers = hold::users(state, operation).into_iter().filter(|user| writes(user));
    operation.containers = writers.map(|user| user.name.clone()).collect::<Vec<_>>();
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
    reports::has_copy(state, operation.to, &tasks::standby_copy(&operation.id), &operation.names()) == Some(true)
}

fn upload(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    if operation.kind == OperationKind::Standby {
        if has_arrived(state, operation) {
            return Err(Flow::Succeeded);
        }
        run_task(state, operation)?;
        return Err(Flow::Stalled(format!("waiting for {} to list the copy", operation.to_host), STEP_MAX_MS));
    }
    let snapshot = run_task(state, operation)?.snapshot;
    operation.snapshot =
        snapshot.ok_or_else(|| Flow::Failed(format!("{} returned no snapshot ID", operation.from_host)))?;
    schedule::note_backup(state, operation);
    if operation.keep.counts().next().is_none() {
        return Err(Flow::Succeeded);
    }
    operation.enter(OperationStep::Pruning, Some(PRUNE_MAX_MS), now_ms);
    Ok(())
}
