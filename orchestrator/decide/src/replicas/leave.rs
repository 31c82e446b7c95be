//! The way out of a container: draining, stopping, forgotten.

use std::cell::LazyCell;
use std::sync::Arc;

use remuda_api::resource::HostState;

use super::select::{keys, unsteady};
use super::single;
use crate::access::docker_socket::Pollers;
use crate::network::addresses::reserve_for_rescue;
use crate::state::{Container, Live, Rollout, Service, Stage, State};

/// Starts the way out of a container; one without a place is simply forgotten, as is one of a lost host, which leaves
/// something behind there.
pub fn leave(state: &mut State, name: &str, now_ms: u64) {
    let revision = state.revision;
    let Some(container) = state.containers.get(name).cloned() else { return };
    state.vacancies.push(container.vacancy());
    state.add_to_history(&container, now_ms);
    reserve_for_rescue(state, &container, now_ms);
    if container.node_id == 0 {
        state.containers.remove(name);
        return;
    }
    if state.is_lost(container.node_id) {
        forget_on_lost(state, name);
        return;
    }
    let is_replaced = |service: &Arc<Service>| !container.is_current(service) && is_to_keep(service, &container);
    let is_kept = container.is_superseded && state.services.get(&container.service_id).is_some_and(is_replaced);
    let Some(container) = state.containers.get_mut(name) else { return };
    let draining = Stage::Draining { revision, since_ms: now_ms };
    // One that is being drained for a copy may still have connections.
    let is_drained = container.is_drained_for_copy && container.is_wanted() && container.is_running();
    let serves = container.is_serving() || is_drained;
    let container = Arc::make_mut(container);
    container.stage = if serves { draining } else { Stage::Stopping };
    container.drains = serves;
    container.left_revision = revision;
    container.failing = None;
    container.is_kept |= is_kept;
}

/// An upgrade keeps the containers that ran before it, and none that failed since.
pub(crate) fn is_to_keep(service: &Service, container: &Container) -> bool {
    let Rollout { keeps_old, from, .. } = service.rollout;
    keeps_old && (from == 0 || from == container.spec_revision) && container.node_id != 0
}

/// Nobody is there to stop it: its host stops what it no longer is asked for, should it come back.
pub fn forget_on_lost(state: &mut State, name: &str) {
    let Some(container) = state.containers.remove(name) else { return };
    let leftover = single::leftover(state, &container);
    if let Some(node) = state.nodes.get_mut(&container.node_id) {
        Arc::make_mut(node).leftovers.push(leftover);
    }
}

/// A host that does not confirm a generation holds up a stop no longer than this.
pub const CONFIRM_TIMEOUT_MS: u64 = 2_000;

/// Something will change at this time although nobody says anything (unix ms).
pub(crate) fn next_deadline_ms(state: &State) -> Option<u64> {
    let pollers = LazyCell::new(|| Pollers::of(state));
    let leaving = unsteady(state, |container| !container.is_wanted());
    let draining = leaving.into_iter().filter_map(|container| match container.stage {
        Stage::Draining { since_ms, .. } => Some(since_ms + pollers.hold_ms(state, container).max(CONFIRM_TIMEOUT_MS)),
        _ => None,
    });
    draining.min()
}

/// Stops what every host has taken out of service, and forgets what was on its way out on a host that is lost.
pub(crate) fn advance_leaving(state: &mut State, now_ms: u64) {
    // Earlier releases left finished containers of a removed host without one.
    let has_no_host = |container: &Container| container.node_id == 0 || state.is_lost(container.node_id);
    for name in keys(unsteady(state, |container| !container.is_wanted() && has_no_host(container))) {
        forget_on_lost(state, &name);
    }
    // Who is suspect may be there: after a start of this server all are.
    let may_hear = |live: &&Live| matches!(live.state, HostState::Ready | HostState::Suspect);
    let confirmed = state.live.values().filter(may_hear).map(|live| live.generation).min().unwrap_or(u64::MAX);
    let drained = {
        let state = &*state;
        let pollers = LazyCell::new(|| Pollers::of(state));
        keys(unsteady(state, |container| match container.stage {
            Stage::Draining { revision, since_ms } => match pollers.hold_ms(state, container) {
                0 => revision <= confirmed || since_ms + CONFIRM_TIMEOUT_MS <= now_ms,
                hold_ms => since_ms + hold_ms <= now_ms,
            },
            _ => false,
        }))
    };
    for name in drained {
        state.edit_container(&name, |container| container.stage = Stage::Stopping);
    }
}
