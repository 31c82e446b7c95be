//! From what is declared to container records with a place, and from unwanted containers to none.
//!
//! Runs inside every change, on the changed copy of the state, and is idempotent: whatever the cause of a wait was
//! (a label, room, a host, a dependency), the change that removes it places what waited ([`pending`]); what ran on a
//! host that is lost is placed the same way. A host that is drained is left one container after the other, each once
//! another one serves in its place ([`moving`]); a new spec replaces containers batch by batch ([`update`]). Leaving goes in
//! order ([`mod@leave`]): out of names, lists and rings (draining), told to stop once every host has that, forgotten when its
//! host says so.

mod addresses;
mod cni;
mod depends;
mod failing;
mod handover;
mod heir;
mod leave;
mod members;
mod moving;
mod numbers;
mod one_shot;
mod overlap;
mod pending;
mod prefetch;
mod replace;
pub mod revisions;
mod rollback;
mod seats;
mod sidekicks;
#[cfg(test)]
mod tests;
mod update;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::resource::HostState;

pub use leave::CONFIRM_TIMEOUT_MS;

pub(crate) use crate::workload::leave::leave;
pub use crate::workload::single;
pub(crate) use addresses::taken_blocks;
use leave::{advance_leaving, retire_surplus};
use moving::{advance_moving, start_moving};
pub(crate) use numbers::create;
use numbers::{create_missing, reclaim_names};
use pending::place_pending;
use update::follow_specs;
pub(crate) use update::revive;
pub use update::{confirm, go_back, pause, resume};

use crate::health;
use crate::network::balancer;
use crate::publish::rings;
use crate::state::{Container, Service, State};
use crate::workload::blobs;
use crate::workload::place;
use crate::workload::{runtime, volumes};

/// Brings the records in line with what is declared and with what hosts said.
pub fn reconcile(state: &mut State, now_ms: u64) {
    remuda_state::encryption::advance(state, now_ms);
    cni::assign_blocks(state);
    one_shot::finish(state);
    remuda_scale::idle::follow(state, now_ms);
    forget_lost(state, now_ms);
    volumes::identity::follow(state, now_ms);
    single::note_ends(state, now_ms);
    untie(state);
    health::judge(state, now_ms);
    advance_leaving(state, now_ms);
    seats::assign(state);
    follow_specs(state, now_ms);
    retire_unfit(state, now_ms);
    failing::follow(state, now_ms);
    remuda_scale::cron::follow(state, now_ms);
    start_moving(state, now_ms);
    retire_surplus(state, now_ms);
    create_missing(state, now_ms);
    sidekicks::follow(state, now_ms);
    seats::assign(state);
    reclaim_names(state);
    depends::release_services(state);
    place_pending(state, now_ms);
    depends::release_containers(state);
    advance_moving(state, now_ms);
    sweep(state);
    blobs::sweep(state);
    volumes::follow_hosts(state);
    remuda_state::traffic::ejection::follow(state, now_ms);
    balancer::announce(state, now_ms);
    health::ask(state);
    rings::follow(state);
    state.vacancies.clear();
}

/// Something will change at this time although nobody says anything (unix ms).
pub fn next_deadline_ms(state: &State) -> Option<u64> {
    if state.restore.is_waiting {
        return remuda_state::restore::deadline_ms(state);
    }
    let deadlines = [
        leave::next_deadline_ms,
        moving::next_deadline_ms,
        update::next_deadline_ms,
        failing::next_deadline_ms,
        health::next_deadline_ms,
        single::next_deadline_ms,
        remuda_state::traffic::ejection::next_deadline_ms,
        remuda_scale::cron::next_deadline_ms,
    ];
    deadlines.into_iter().filter_map(|of| of(state)).min()
}

/// Containers of hosts that are no longer in the fleet.
fn forget_lost(state: &mut State, now_ms: u64) {
    let is_orphan = |c: &&Arc<Container>| c.node_id != 0 && !state.nodes.contains_key(&c.node_id);
    let orphans = state.containers.values().filter(is_orphan).filter(|c| c.is_wanted() && !c.is_done);
    for container in orphans.cloned().collect::<Vec<_>>() {
        state.vacancies.push(container.vacancy());
        state.add_to_history(&container, now_ms);
    }
    heir::outlive_hosts(state);
    let State { nodes, containers, .. } = state;
    let exists = |id: u32| id == 0 || nodes.contains_key(&id);
    for container in containers.values_mut().filter(|container| container.is_done && !exists(container.node_id)) {
        // The work is done, wherever that was.
        Arc::make_mut(container).node_id = 0;
    }
    containers.retain(|_, container| exists(container.node_id) && exists(container.pinned_node));
}

/// Containers of a service that was global once belong to no host any more: they move as others do.
fn untie(state: &mut State) {
    let is_global = |id: &u32| state.services.get(id).is_some_and(|service| service.is_global());
    for name in names_where(state, |container| container.pinned_node != 0 && !is_global(&container.service_id)) {
        state.edit_container(&name, |container| container.pinned_node = 0);
    }
}

/// Containers whose service goes, is stopped or works without any, and those that wait for the one host they belong to,
/// which no longer suits them. Who has a place that no longer suits leaves it in order ([`moving`]).
fn retire_unfit(state: &mut State, now_ms: u64) {
    let unfit = |container: &Container| {
        let Some(service) = state.services.get(&container.service_id) else { return true };
        let is_unsuited = || {
            let node = state.nodes.get(&container.pinned_node).filter(|_| container.node_id == 0);
            let wish = || place::wish(state, service, runtime::of(state, service), &container.claim, 0);
            node.is_some_and(|node| place::lack_of_kind(&wish(), &place::host(node, HostState::Ready)).is_some())
        };
        let is_over = !service.is_active() || !service.spec.has_containers() || is_outdone(container, service);
        is_over || service.scale_factor() == 0 || (!container.is_done && is_unsuited())
    };
    for name in names_where(state, |container| container.is_wanted() && unfit(container)) {
        leave(state, &name, now_ms);
    }
}

/// A job whose spec changed begins anew: nobody waits for what its old containers serve.
fn is_outdone(container: &Container, service: &Service) -> bool {
    // A scheduled run finishes with the spec that it started with.
    let starts_again = service.spec.job && service.spec.schedule.is_none();
    starts_again && container.node_id != 0 && container.spec_revision != service.spec_revision
}

/// The n of `<stack>-<service>-<n>`.
pub fn number(container: &Container) -> u32 {
    container.replica()
}

fn wanted_counts(state: &State) -> BTreeMap<u32, u32> {
    let mut counts = BTreeMap::new();
    for container in state.containers.values().filter(|container| container.is_staying()) {
        *counts.entry(container.service_id).or_default() += 1;
    }
    counts
}

/// Services and stacks that are being removed and have no container left; a balancer goes after those it leads to.
fn sweep(state: &mut State) {
    let mut busy: BTreeSet<u32> = state.containers.values().map(|container| container.service_id).collect();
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

fn names_where(state: &State, keep: impl Fn(&Container) -> bool) -> Vec<String> {
    state.containers.values().filter(|container| keep(container)).map(|container| container.name.clone()).collect()
}
