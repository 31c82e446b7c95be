//! Removes the containers whose host or service is gone, and the services and stacks that are left empty.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::resource::HostState;

use super::leave::leave;
use super::select::{keys, scoped};
use crate::network::{balancer, heir};
use crate::placement::{place, runtime};
use crate::state::{Container, Service, State, Tally};

/// Containers of hosts that are no longer in the fleet.
pub(crate) fn forget_lost(state: &mut State, now_ms: u64) {
    if state.census().hosts.iter().all(|id| state.nodes.contains_key(id)) {
        return;
    }
    let is_orphan = |c: &&Arc<Container>| c.node_id != 0 && !state.nodes.contains_key(&c.node_id);
    let orphans = state.containers.values().filter(is_orphan).filter(|c| c.is_wanted() && !c.is_done);
    for container in orphans.cloned().collect::<Vec<_>>() {
        state.vacancies.push(container.vacancy());
        state.add_to_history(&container, now_ms);
    }
    heir::outlive_hosts(state);
    let State { nodes, containers, .. } = state;
    let exists = |id: u32| id == 0 || nodes.contains_key(&id);
    for container in containers.values_mut().filter(|c| c.is_done && c.is_wanted() && !exists(c.node_id)) {
        // The work is done, wherever that was.
        Arc::make_mut(container).node_id = 0;
    }
    containers.retain(|_, container| exists(container.node_id) && exists(container.pinned_node));
}

/// Containers of a service that was global once belong to no host any more: they move as others do.
pub(crate) fn untie(state: &mut State) {
    let is_global = |id: &u32| state.services.get(id).is_some_and(|service| service.is_global());
    let was_global = |service: &Service, tally: &Tally| tally.has_pinned && !service.is_global();
    for name in keys(scoped(state, was_global, |c| c.pinned_node != 0 && !is_global(&c.service_id))) {
        state.edit_container(&name, |container| container.pinned_node = 0);
    }
}

/// Containers whose service goes, is stopped or works without any, and those that wait for the one host they belong to,
/// which no longer suits them. Who has a place that no longer suits leaves it in order ([`moving`]).
pub(crate) fn retire_unfit(state: &mut State, now_ms: u64) {
    let unfit = |container: &Container| {
        let Some(service) = state.services.get(&container.service_id) else { return true };
        let is_unsuited = || {
            let node = state.nodes.get(&container.pinned_node).filter(|_| container.node_id == 0);
            let wish = || place::wish(state, service, runtime::of(state, service), &container.claim, 0);
            node.is_some_and(|node| place::lack_of_kind(&wish(), &place::host(node, HostState::Ready)).is_some())
        };
        runs_nothing(service) || is_outdone(container, service) || (!container.is_done && is_unsuited())
    };
    let in_scope = |service: &Service, _: &Tally| runs_nothing(service) || service.spec.job;
    for name in keys(scoped(state, in_scope, |container| container.is_wanted() && unfit(container))) {
        leave(state, &name, now_ms);
    }
}

fn runs_nothing(service: &Service) -> bool {
    !service.is_active() || !service.spec.has_containers() || service.scale_factor() == 0
}

/// A job whose spec changed begins anew: nobody waits for what its old containers serve.
fn is_outdone(container: &Container, service: &Service) -> bool {
    // A scheduled run finishes with the spec that it started with.
    let starts_again = service.spec.job && service.spec.schedule.is_none();
    starts_again && (container.node_id != 0 || container.is_done) && container.program() != service.program()
}

/// Services and stacks that are being removed and have no container left; a balancer goes after those it leads to.
pub(crate) fn sweep(state: &mut State) {
    let mut busy: BTreeSet<u32> = state.census().services.keys().copied().collect();
    let leaving = |id: &u32| busy.contains(id) && state.services.get(id).is_some_and(|service| service.removing);
    let waits = |service: &&Arc<Service>| service.removing && balancer::targets(state, service).iter().any(leaving);
    let waiting: Vec<u32> = state.services.values().filter(waits).map(|service| service.id).collect();
    busy.extend(waiting);
    let count = state.services.len();
    state.services.retain(|id, service| !service.removing || busy.contains(id));
    let State { stacks, services, histories, .. } = state;
    if services.len() != count {
        histories.retain(|_, history| services.contains_key(&history.service_id));
    }
    let living: BTreeSet<&str> = services.values().map(|service| service.stack.as_str()).collect();
    stacks.retain(|name, _| living.contains(name.as_str()));
}
