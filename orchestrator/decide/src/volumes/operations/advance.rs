//! Takes one operation through its steps, and enforces their deadlines.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::units::duration_ms;
use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep};
use remuda_api::volume::report::{Outcome, TaskStatus};

use super::{
    capture, checks, drills, end, group, hold, hosts, ids, preflight, pruning, queue, reports, store, switch, view,
};
use crate::state::{Operation, State};

const MINUTE_MS: u64 = 60_000;
/// How long a host or a task may be stalled while containers are stopped. It outlasts a restart of an agent.
const HELD_STALL_MS: u64 = 30_000;
/// How long a host may be away while the service runs. It outlasts a reboot.
const AWAY_MS: u64 = 3 * MINUTE_MS;
/// How long a task may retry while the service runs.
pub(super) const RETRYING_MS: u64 = 5 * MINUTE_MS;
/// The limit of a step whose duration depends on the data and the bandwidth.
pub(super) const TRANSFER_MAX_MS: u64 = 7 * 24 * 60 * MINUTE_MS;
/// The limit of a step that normally takes seconds.
pub(super) const STEP_MAX_MS: u64 = 10 * MINUTE_MS;
/// How long an export or an import waits for its client, and how long the stream may take.
pub(super) const STREAM_START_MS: u64 = 5 * MINUTE_MS;
pub(super) const STREAM_MAX_MS: u64 = 24 * 60 * MINUTE_MS;
/// More steps than can follow each other without a host's report, apart from commands that are skipped.
const STEPS_MAX: usize = 16;

/// The result of looking at an operation's current step.
pub(super) enum Flow {
    /// Another step has begun.
    Next,
    /// The text, which can be empty, says what for.
    Wait(String),
    /// The operation fails if this lasts for the given time.
    Stalled(String, u64),
    Failed(String),
    Succeeded,
}

/// An error ends the evaluation of a step, which lets steps use `?`.
pub(super) type Step<T = ()> = Result<T, Flow>;

pub(super) fn advance(state: &mut State, id: &str, now_ms: u64) {
    let Some(stored) = state.volume_operations.get(id).filter(|operation| operation.is_running()) else { return };
    let mut operation = Arc::unwrap_or_clone(stored.clone());
    for _ in 0..STEPS_MAX {
        let serial = operation.serial;
        operation.wake_ms = None;
        if operation.is_holding {
            hold::stop(state, &mut operation, now_ms);
        }
        let checked = require_hosts(state, &operation).and_then(|()| require_volumes(state, &operation));
        let flow = checked.and_then(|()| step(state, &mut operation, now_ms)).err().unwrap_or(Flow::Next);
        report_if_stuck(state, &mut operation, &flow, now_ms);
        match with_deadlines(&mut operation, flow, now_ms) {
            Flow::Failed(why) => end::abort(state, &mut operation, OperationState::Failed, why, now_ms),
            Flow::Succeeded => end::succeed(state, &mut operation, now_ms),
            Flow::Wait(what) | Flow::Stalled(what, _) => {
                operation.message = what;
                break;
            }
            Flow::Next => {}
        }
        // The rules that follow this one create and schedule the containers for which that step waits.
        if !operation.is_running() || (operation.step == OperationStep::Starting && operation.serial != serial) {
            break;
        }
    }
    store(state, operation);
}

fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    let has_receiver = ids::receiver(operation).map(|(id, _)| reports::status(state, operation.to, &id));
    if let Some(Some(TaskStatus::Failed(why))) = has_receiver {
        return Err(Flow::Failed(format!("{} failed to receive the data: {why}", operation.to_host)));
    }
    match operation.step {
        OperationStep::Queued => {
            queue::obstacle(state, operation).map_or(Ok(()), |what| Err(Flow::Wait(what)))?;
            match operation.kind {
                OperationKind::Verify => operation.enter(OperationStep::Receiving, Some(TRANSFER_MAX_MS), now_ms),
                OperationKind::Check => operation.enter(OperationStep::Checking, Some(TRANSFER_MAX_MS), now_ms),
                OperationKind::Forget => pruning::enter(state, operation, now_ms),
                _ => preflight::begin(state, operation, now_ms),
            }
            Ok(())
        }
        OperationStep::Pruning => pruning::step(state, operation, now_ms),
        _ if operation.kind == OperationKind::Verify => drills::step(state, operation, now_ms),
        _ if operation.kind == OperationKind::Check => checks::step(state, operation, now_ms),
        OperationStep::Checking => preflight::step(state, operation, now_ms),
        _ if is_stream(operation) && operation.is_assigned => Err(Flow::Wait(String::new())),
        _ if is_stream(operation) => Err(Flow::Wait("waiting for a client to transfer the archive".into())),
        _ if operation.is_replacing() => switch::step(state, operation, now_ms),
        _ => capture::step(state, operation, now_ms),
    }
}

/// A step that cannot be rolled back records an event at its deadline, and then waits without one.
fn report_if_stuck(state: &mut State, operation: &mut Operation, flow: &Flow, now_ms: u64) {
    let (Flow::Wait(what) | Flow::Stalled(what, _)) = flow else { return };
    let is_late = operation.limit_ms.is_some_and(|limit_ms| operation.step_ms.saturating_add(limit_ms) <= now_ms);
    if !is_late || !operation.is_irrevocable() {
        return;
    }
    operation.limit_ms = None;
    let (title, volume, host) = (view::title(operation), operation.volume(), &operation.to_host);
    let what = if what.is_empty() { "waiting for the host" } else { what.as_str() };
    let message = format!(
        "the {title} of volume {volume} keeps its containers stopped and cannot be rolled back ({what}): repair the \
         host, or stop its agent and run `remuda volume restore {volume} --host HOST`"
    );
    state.record(now_ms, EventKind::HostProblem, host.clone(), message);
}

/// Turns a wait that has lasted too long into a failure.
fn with_deadlines(operation: &mut Operation, flow: Flow, now_ms: u64) -> Flow {
    let (what, give_up_ms) = match &flow {
        Flow::Wait(what) => (what, None),
        Flow::Stalled(what, _) if operation.is_irrevocable() => (what, None),
        Flow::Stalled(what, limit_ms) => (what, Some(operation.give_up_ms.unwrap_or(u64::MAX).min(now_ms + limit_ms))),
        _ => return flow,
    };
    operation.give_up_ms = give_up_ms;
    match operation.limit_ms.filter(|limit_ms| operation.step_ms.saturating_add(*limit_ms) <= now_ms) {
        _ if give_up_ms.is_some_and(|give_up_ms| give_up_ms <= now_ms) => Flow::Failed(format!("timed out {what}")),
        Some(limit_ms) if what.is_empty() => Flow::Failed(format!("the step took more than {}", duration_ms(limit_ms))),
        Some(_) => Flow::Failed(format!("timed out {what}")),
        None => flow,
    }
}

/// When an operation has to be looked at although nothing has changed (unix ms).
pub(super) fn deadline_ms(operation: &Operation) -> Option<u64> {
    let is_new = operation.step == OperationStep::Starting && !operation.is_assigned && operation.give_up_ms.is_none();
    let limit_ms = if is_new { Some(1) } else { operation.limit_ms };
    let step_ms = limit_ms.map(|limit_ms| operation.step_ms.saturating_add(limit_ms));
    [step_ms, operation.give_up_ms, operation.wake_ms].into_iter().flatten().min()
}

/// Whether the REST API carries out the current step.
pub(super) fn is_stream(operation: &Operation) -> bool {
    use {OperationKind::*, OperationStep::*};
    matches!((operation.kind, operation.step), (Export, Ready) | (Import, Receiving))
}

/// The node IDs of the hosts without which the current step cannot end.
pub(super) fn needed_hosts(state: &State, operation: &Operation) -> Vec<u32> {
    use {OperationKind::*, OperationStep::*};
    let (from, to) = (operation.from, operation.to);
    match (operation.kind, operation.step) {
        (Standby, Uploading) if capture::has_arrived(state, operation) => Vec::new(),
        (Forget, _) if from == 0 => Vec::new(),
        (_, Pruning) if operation.prunes_on_server => Vec::new(),
        (Standby, Queued | Checking | Uploading) | (Move, Queued | Checking | Copying | Stopping | LastPass) => {
            vec![from, to]
        }
        (Restore | Import, Stopping) => {
            let sources = operation.volumes.iter().map(|volume| volume.node_id).filter(|id| *id != 0);
            sources.filter(|id| !operation.is_forced || !hosts::is_gone(state, *id)).chain([to]).collect()
        }
        (Move | Restore | Import | Failover | Verify, _) => vec![to],
        (Backup | Export | Standby | Check | Forget, _) => vec![from],
    }
}

fn require_hosts(state: &State, operation: &Operation) -> Step {
    let needed = needed_hosts(state, operation);
    if let Some(node_id) = needed.iter().find(|id| !state.nodes.contains_key(id)) {
        let host = if *node_id == operation.to { &operation.to_host } else { &operation.from_host };
        return Err(Flow::Failed(format!("host {host} was removed from the fleet")));
    }
    match needed.into_iter().find(|id| hosts::require(state, *id, &[]).is_err()) {
        Some(id) => Err(stalled(operation, format!("waiting for host {} to report", hosts::name(state, id)), AWAY_MS)),
        None => Ok(()),
    }
}

/// A rollback ends an outage only if the containers can run on their old data again.
fn stalled(operation: &Operation, what: String, limit_ms: u64) -> Flow {
    let causes_outage = operation.is_holding && operation.stopped_ms.is_some() && !operation.is_forced;
    Flow::Stalled(what, if causes_outage { HELD_STALL_MS } else { limit_ms })
}

/// Fails if a volume has got other data since the request, for example because another host proved that it has it.
fn require_volumes(state: &State, operation: &Operation) -> Step {
    let is_past =
        operation.is_committed() || operation.is_irrevocable() || operation.step == OperationStep::AfterCommand;
    for volume in operation.volumes.iter().filter(|_| operation.uses_volumes() && !is_past) {
        let now = group::locate(state, &volume.name);
        // An external volume without a host appears on the destination before the commit.
        let is_installed =
            !volume.new_id.is_empty() && state.volumes.get(&volume.name).is_some_and(|one| one.node_id == 0);
        if !is_installed && (now.node_id != volume.node_id || (!volume.id.is_empty() && now.id != volume.id)) {
            return Err(Flow::Failed(format!("volume {} was removed or got another host meanwhile", volume.name)));
        }
    }
    Ok(())
}

/// Assigns the task of the current step, and returns its outcome once it is done.
pub(super) fn run_task(state: &State, operation: &mut Operation) -> Step<Outcome> {
    queue::await_repository(state, operation)?;
    operation.is_assigned = true;
    let node_id = ids::host(operation);
    let host = hosts::name(state, node_id);
    match reports::status(state, node_id, &ids::id(operation)) {
        Some(TaskStatus::Done(outcome)) => Ok(outcome.clone()),
        Some(TaskStatus::Failed(why)) => Err(Flow::Failed(format!("{host}: {why}"))),
        // The host's text can change with every attempt, so only the first one is stored.
        Some(TaskStatus::Running { waiting_for: Some(what), .. }) => {
            let is_new = operation.give_up_ms.is_none();
            let what = if is_new {
                format!("waiting for {host}, which is retrying: {what}")
            } else {
                operation.message.clone()
            };
            Err(stalled(operation, what, RETRYING_MS))
        }
        _ => Err(Flow::Wait(String::new())),
    }
}
