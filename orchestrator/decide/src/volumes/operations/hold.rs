//! Keeps the containers of an operation's volumes stopped.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::volume::operation::OperationStep;

use super::group::{self, Names};
use super::{hosts, view};
use crate::network::heir;
use crate::replicas::leave::{forget_on_lost, leave};
use crate::state::{Container, Operation, Service, State};

const REASON_PREFIX: &str = "waiting for volume ";

/// Rejects a new container while an operation holds one of its volumes, or is making a point-in-time copy of it.
///
/// # Errors
///
/// The text is the reason why the container is pending.
pub(crate) fn require_released(state: &State, service: &Service, ordinal: u32) -> Result<(), String> {
    let running = state.running_operations();
    if running.all.is_empty() {
        return Ok(());
    }
    for name in group::of_service(state, service, ordinal) {
        // A container would create an empty volume where the operation is about to put the first data.
        let is_filling = |one: &Operation| {
            !one.is_committed() && one.volumes.iter().any(|volume| volume.name == name && volume.node_id == 0)
        };
        // A container that started during a drain would be stopped without one.
        let is_draining = |one: &Operation| one.agent_stops && one.step == OperationStep::Stopping;
        let blocks = |one: &Operation| {
            one.is_holding || is_draining(one) || one.step == OperationStep::LastPass || is_filling(one)
        };
        if let Some(operation) = running.on(&name).iter().find(|one| blocks(one)) {
            return Err(format!("{REASON_PREFIX}{name}: its {} is in progress", view::title(operation)));
        }
    }
    Ok(())
}

/// Whether a container's pending reason comes from [`require_released`].
pub(crate) fn is_reason(reason: &str) -> bool {
    reason.starts_with(REASON_PREFIX)
}

pub(super) fn names(operation: &Operation) -> Names {
    operation.all_names().cloned().collect()
}

/// The hosts on which containers can have the volumes of an operation.
fn source_hosts(state: &State, operation: &Operation) -> BTreeSet<u32> {
    let unbound = operation.volumes.iter().filter(|volume| volume.node_id == 0);
    let tried =
        unbound.filter_map(|volume| state.volumes.get(&volume.name)).flat_map(|volume| volume.copies.iter().copied());
    operation.volumes.iter().map(|volume| volume.node_id).chain(tried).filter(|id| *id != 0).collect()
}

/// The scheduled containers that use the volumes of an operation.
pub(super) fn users(state: &State, operation: &Operation) -> Vec<Arc<Container>> {
    let hosts = source_hosts(state, operation);
    group::users(state, &names(operation), |node_id| hosts.contains(&node_id))
}

/// Starts to stop every user. Those on a lost host keep their records, so that a rollback leaves them as they are.
pub(super) fn stop(state: &mut State, operation: &mut Operation, now_ms: u64) {
    let is_running = |container: &Container| container.is_wanted() && !container.is_done;
    for user in users(state, operation) {
        // A sidekick leaves after its primary.
        let has_primary = state.containers.get(&user.beside).is_some_and(|one| is_running(one) || one.is_alive());
        if is_running(&user) && !has_primary && !state.is_lost(user.node_id) {
            operation.stopped_ms.get_or_insert(now_ms);
            leave(state, &user.name, now_ms);
        }
    }
}

/// The name of a user whose host has not reported that it has stopped.
pub(super) fn still_running(state: &State, operation: &Operation) -> Option<String> {
    let counts = |node_id: u32| !operation.is_forced || !hosts::is_gone(state, node_id);
    let is_stopped = |user: &Container| user.is_shelved() || (user.is_done && !user.is_alive());
    let user = users(state, operation).into_iter().find(|user| counts(user.node_id) && !is_stopped(user));
    user.map(|user| state.public_name(&user).into_owned()).or_else(|| {
        let nodes = source_hosts(state, operation).into_iter().filter(|id| counts(*id));
        let mut leftovers = nodes.filter_map(|id| state.nodes.get(&id)).flat_map(|node| &node.leftovers);
        leftovers
            .find(|left| operation.all_names().any(|name| left.written.contains(name)))
            .map(|left| left.name.clone())
    })
}

/// Removes every user from the hosts that the volumes leave, so that none can start or serve there with the old data.
pub(super) fn clear_sources(state: &mut State, operation: &Operation, now_ms: u64) {
    for user in users(state, operation).into_iter().filter(|user| user.node_id != operation.to) {
        let name = &user.name;
        if user.is_wanted() && user.is_done {
            // Its work is not repeated, but a stopped container would keep its host from retiring the volume.
            state.edit_container(name, |container| container.node_id = 0);
        } else if !hosts::is_gone(state, user.node_id) {
            state.edit_container(name, |container| container.is_kept = false);
        } else if user.is_wanted() && heir::keeps_address(state, &user) {
            state.add_to_history(&user, now_ms);
            forget_on_lost(state, name);
            state.containers.insert(name.clone(), Arc::new(heir::waiting(&user)));
        } else {
            if user.is_wanted() {
                leave(state, name, now_ms);
            }
            forget_on_lost(state, name);
        }
    }
}
