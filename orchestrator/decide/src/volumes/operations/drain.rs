//! Takes a replica out of service while its agent stops it for a copy, if other replicas can take its traffic.
//!
//! The container stays assigned, so its agent starts it again without a server. Its mark lasts only while [`follow`]
//! finds a reason for it, so no ending of an operation has to remove it.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::volume::operation::OperationStep;

use super::advance::{Flow, Step};
use super::{hold, start};
use crate::access::docker_socket::Pollers;
use crate::replicas::leave::CONFIRM_TIMEOUT_MS;
use crate::replicas::select::{keys, unsteady};
use crate::state::{Container, Operation, State};

fn takes_traffic(state: &State, container: &Container) -> bool {
    container.is_serving() && !state.is_down(container.node_id)
}

/// Whether the services go on without an operation's containers. Otherwise those stay in service, so that they need no
/// server to get traffic again.
pub(super) fn has_other_replicas(state: &State, operation: &Operation) -> bool {
    let users = hold::users(state, operation);
    let is_other = |one: &Arc<Container>| takes_traffic(state, one) && users.iter().all(|user| user.name != one.name);
    !users.is_empty() && users.iter().all(|user| state.containers_of(user.service_id).any(is_other))
}

/// Marks the containers, and waits for the whole drain timeout, because the server cannot count their connections.
pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    if !operation.is_assigned {
        (operation.is_assigned, operation.step_ms) = (true, now_ms);
        operation.containers = keys(hold::users(state, operation).iter().filter(|one| one.is_wanted() && !one.is_done));
        for name in &operation.containers {
            state.edit_container(name, |container| container.is_drained_for_copy = true);
        }
    }
    let state = &*state;
    let pollers = Pollers::of(state);
    let drain_ms = |container: &Arc<Container>| {
        let timeout_ms = state.services.get(&container.service_id).map_or(0, |service| service.spec.drain_timeout_ms);
        timeout_ms.max(pollers.hold_ms(state, container))
    };
    let longest_ms = operation.containers.iter().filter_map(|name| state.containers.get(name)).map(drain_ms).max();
    let until_ms = operation.step_ms + CONFIRM_TIMEOUT_MS + longest_ms.unwrap_or(0);
    if until_ms <= now_ms {
        return Ok(());
    }
    operation.wake_ms = Some(until_ms);
    Err(Flow::Wait("waiting for connections to drain".into()))
}

/// Ends the drains that have no reason any more. The containers then serve as soon as they are healthy.
pub(super) fn follow(state: &mut State) {
    let ended = keys(unsteady(state, |container| container.is_drained_for_copy && !is_needed(state, container)));
    for name in ended {
        state.edit_container(&name, |container| container.is_drained_for_copy = false);
    }
}

fn is_needed(state: &State, container: &Container) -> bool {
    let is_stopped_by = |operation: &Arc<Operation>| {
        let is_ongoing = match operation.step {
            OperationStep::Stopping | OperationStep::LastPass => operation.agent_stops,
            OperationStep::Starting => start::has_stale_verdict(operation, container),
            _ => false,
        };
        is_ongoing && operation.containers.contains(&container.name)
    };
    let is_stopped = is_suspended(container) || state.running_operations().all.iter().any(is_stopped_by);
    is_stopped && state.containers_of(container.service_id).any(|other| takes_traffic(state, other))
}

/// An agent reports a container that it has stopped for a copy as running, with a reason and without a process.
pub(super) fn is_suspended(container: &Container) -> bool {
    container.is_running() && container.status.as_ref().is_some_and(|one| one.pid == 0 && !one.reason.is_empty())
}

/// The operation that is stopping another replica of the same service. Replicas take turns, so that one always serves.
pub(super) fn ahead_of<'a>(state: &'a State, operation: &Operation) -> Option<&'a Arc<Operation>> {
    use OperationStep::{BeforeCommand, Checking, Copying, LastPass, Starting, Stopping};
    let stops = |one: &Operation| one.capture.as_ref().is_some_and(|capture| capture.stops);
    if !stops(operation) {
        return None;
    }
    let serving = hold::users(state, operation).into_iter().filter(|user| user.is_serving());
    let service_ids: BTreeSet<u32> = serving.map(|user| user.service_id).collect();
    state.running_operations().all.iter().find(|other| {
        stops(other)
            && matches!(other.step, Checking | BeforeCommand | Copying | Stopping | LastPass | Starting)
            && hold::users(state, other).iter().any(|user| service_ids.contains(&user.service_id))
    })
}
