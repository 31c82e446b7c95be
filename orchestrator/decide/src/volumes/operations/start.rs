//! Waits for the containers of an operation to run again, and explains why they do not.

use remuda_api::resource::{ContainerState, Health};
use remuda_api::spec::RuntimeKind;
use remuda_api::volume::operation::{OperationKind, OperationStep};

use super::advance::{Flow, Step};
use super::{group, hold, ids};
use crate::replicas::select::waits_for_another;
use crate::state::{Container, Operation, State};

/// How long an operation waits for its containers to become healthy. They keep trying afterwards.
pub(super) const START_MAX_MS: u64 = 5 * 60_000;
/// How long it waits for a container that has failed or has no host.
const FAILING_MS: u64 = 15_000;
/// A container that has crashed this often is failing even while it runs again.
const CRASHES_MAX: usize = 2;
/// Without a health check, a program that rejects its new data or host looks healthy until it exits.
const STABLE_MS: u64 = 2_000;

/// Ends the hold.
pub(super) fn enter(operation: &mut Operation, now_ms: u64) {
    operation.is_holding = false;
    operation.enter(OperationStep::Starting, Some(START_MAX_MS), now_ms);
}

/// Waits until the containers serve again, and notes how long they did not.
pub(super) fn await_containers(state: &State, operation: &mut Operation, now_ms: u64) -> Step {
    operation.is_assigned = true;
    if operation.has_started {
        return Ok(());
    }
    let node_id = if operation.is_replacing() { operation.to } else { operation.from };
    let mut users = group::users(state, &hold::names(operation), |id| [0, node_id].contains(&id));
    users.retain(|user| user.is_staying() && !user.is_done);
    let waits = users.iter().filter_map(|user| wait_for(state, operation, user));
    // A container that is failing must not hide behind one that waits for it.
    if let Some(flow) = waits.min_by_key(|flow| !matches!(flow, Flow::Stalled(..))) {
        operation.interruption_ms = None;
        return Err(flow);
    }
    let stopped_ms = operation.stopped_ms.map(|stopped_ms| now_ms.saturating_sub(stopped_ms));
    operation.interruption_ms = operation.interruption_ms.or(stopped_ms);
    let unchecked = users.iter().filter(|user| operation.is_replacing() && !has_check(state, user));
    let unstable = unchecked.map(|user| (user.verdict.since_ms.saturating_add(STABLE_MS), user));
    let unstable = unstable.filter(|(stable_ms, _)| (now_ms + 1..=now_ms + STABLE_MS).contains(stable_ms));
    if let Some((stable_ms, user)) = unstable.max_by_key(|(stable_ms, _)| *stable_ms) {
        operation.wake_ms = Some(stable_ms);
        return Err(match is_crashing(operation, user) {
            true => failing(state, user),
            false => Flow::Wait("checking that the containers keep running".into()),
        });
    }
    operation.has_started = true;
    Ok(())
}

fn has_check(state: &State, container: &Container) -> bool {
    let spec = state.services.get(&container.service_id).map(|service| &service.spec);
    spec.is_some_and(|spec| spec.healthcheck.is_some() || spec.health_check.is_some())
}

/// Whether a container has crashed repeatedly since the step began.
fn is_crashing(operation: &Operation, container: &Container) -> bool {
    let times_ms = container.crashes.iter().flat_map(|crashes| &crashes.times_ms);
    times_ms.filter(|time_ms| **time_ms >= operation.step_ms).count() >= CRASHES_MAX
}

/// A container that its agent has stopped keeps its verdict until the agent reports the next start.
pub(super) fn has_stale_verdict(operation: &Operation, user: &Container) -> bool {
    operation.agent_stops && user.runtime == RuntimeKind::Docker && user.verdict.since_ms < operation.point_ms
}

/// None if a container serves.
fn wait_for(state: &State, operation: &Operation, user: &Container) -> Option<Flow> {
    let what = format!("waiting for {} to start", state.public_name(user));
    Some(match user.state() {
        _ if user.is_serving() && has_stale_verdict(operation, user) => Flow::Wait(what),
        _ if user.is_serving() => return None,
        ContainerState::Pending if user.pending_reason.is_empty() || hold::is_reason(&user.pending_reason) => {
            Flow::Wait(what)
        }
        ContainerState::Pending if waits_for_another(user) => Flow::Wait(format!("{what}: {}", user.pending_reason)),
        ContainerState::Pending => Flow::Stalled(format!("{what}: {}", user.pending_reason), FAILING_MS),
        ContainerState::Failed | ContainerState::Stopped | ContainerState::Complete => failing(state, user),
        _ if user.health() == Health::Unhealthy || is_crashing(operation, user) => failing(state, user),
        _ => Flow::Wait(what),
    })
}

fn failing(state: &State, user: &Container) -> Flow {
    let why = error(user).map(|why| format!(": {why}")).unwrap_or_default();
    Flow::Stalled(format!("waiting for {} to start{why}", state.public_name(user)), FAILING_MS)
}

/// The last error of a container, without the part that changes with every attempt.
fn error(container: &Container) -> Option<&str> {
    let crashed = container.crashes.as_ref().map(|crashes| crashes.reason.as_str());
    let reported =
        container.status.as_ref().and_then(|status| status.reason.lines().next()?.split(" (next start").next());
    [Some(container.verdict.reason.as_str()), crashed, reported].into_iter().flatten().find(|why| !why.is_empty())
}

/// The command that undoes a committed operation, as the end of a sentence. Empty if the volumes had no data before.
pub(super) fn way_back(operation: &Operation) -> String {
    let (volume, from) = (operation.volume(), &operation.from_host);
    let flag = if operation.leave_other_data { " --leave-other-data" } else { "" };
    let revert = format!("`remuda volume revert {volume} --copy {}{flag}`", ids::old_copy(&operation.id));
    match operation.kind {
        _ if operation.from == 0 => String::new(),
        OperationKind::Move => format!("; to go back, run `remuda volume move {volume} {from}{flag}`"),
        _ if operation.is_forced => format!("; to go back when {from} has returned, run {revert}"),
        _ => format!("; to go back, run {revert}"),
    }
}
