//! Takes a container out of service.

use std::sync::Arc;

use super::single;
use crate::state::{Stage, State};

/// Starts the way out of a container; one without a place is simply forgotten, as is one of a lost host, which leaves
/// something behind there.
pub fn leave(state: &mut State, name: &str, now_ms: u64) {
    let revision = state.revision;
    let Some(container) = state.containers.get(name).cloned() else { return };
    state.vacancies.push(container.vacancy());
    state.add_to_history(&container, now_ms);
    if container.node_id == 0 {
        state.containers.remove(name);
        return;
    }
    if state.is_lost(container.node_id) {
        forget_on_lost(state, name);
        return;
    }
    let Some(container) = state.containers.get_mut(name) else { return };
    let draining = Stage::Draining { revision, since_ms: now_ms };
    let serves = container.is_serving();
    let container = Arc::make_mut(container);
    container.stage = if serves { draining } else { Stage::Stopping };
    container.drains = serves;
    container.failing = None;
}

/// Nobody is there to stop it: its host stops what it no longer is asked for, should it come back.
pub fn forget_on_lost(state: &mut State, name: &str) {
    let Some(container) = state.containers.remove(name) else { return };
    let leftover = single::leftover(state, &container);
    if let Some(node) = state.nodes.get_mut(&container.node_id) {
        Arc::make_mut(node).leftovers.push(leftover);
    }
}
