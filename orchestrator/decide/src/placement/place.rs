//! Hosts and services as placement sees them; what decides is crate `place/`.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::link::SHUTDOWN_PROBLEM;
use remuda_api::placement::{Affinity, Beside, SERVICE_LABEL, STACK_LABEL};
use remuda_api::resource::{Availability, HostState};
use remuda_api::spec::{RuntimeKind, ServiceSpec};

pub use remuda_place::*;

use super::runtime;
use crate::state::{Node, Service, State, replica_name};

/// What a container of `service` asks of a host, wherever its data and whatever runs beside it.
pub fn wish<'a>(
    state: &State,
    service: &'a Service,
    runtime: RuntimeKind,
    claim: &'a Claim,
    pinned_node: u32,
) -> Wish<'a> {
    Wish {
        labels: &service.spec.labels,
        constraints: &service.spec.constraints,
        spread: &service.spec.placement.spread,
        max_per_host: service.spec.max_replicas_per_node,
        runtime,
        pinned_node,
        placement: state.fleet.settings.placement,
        image: service.spec.image.as_deref().unwrap_or_default(),
        platforms: if runtime == RuntimeKind::Docker { platforms(&service.spec) } else { &[] },
        is_image_pushed: runtime == RuntimeKind::Docker && service.spec.image_is_pushed,
        needs_docker_api: service.spec.has_read_only_socket(),
        needs_pre_start: !service.spec.engine.pre_start.is_empty()
            || service.spec.engine.mounts.iter().any(|mount| mount.kind == "image"),
        penalized: service.penalties.keys().copied().collect(),
        shares_ports: service.port_handover.is_some(),
        uses_swarm_labels: crate::imported::uses_swarm_labels(state, service),
        ..Wish::of(service.id, claim)
    }
}

/// The platform that the service asks for, or else those that its image supports.
fn platforms(spec: &ServiceSpec) -> &[String] {
    if spec.engine.platform.is_empty() { &spec.image_platforms } else { std::slice::from_ref(&spec.engine.platform) }
}

/// The affinities of `service` with where what they name is now. A global service has none: it is on every host.
pub fn rules<'a>(state: &State, service: &'a Service) -> Vec<Rule<'a>> {
    let affinities = service.spec.placement.affinities.iter().filter(|_| !service.is_global());
    let rules = affinities.map(|affinity| Rule { affinity, reach: reach(state, affinity) });
    rules.filter(|rule| !begins(state, service, rule)).collect()
}

/// A container that is to be beside its own kind goes anywhere while there is none yet: Rancher's waited for ever.
fn begins(state: &State, service: &Service, rule: &Rule) -> bool {
    let Reach::Services(ids) = &rule.reach else { return false };
    let is_there = |id: &u32| {
        state.containers_of(*id).any(|held| held.is_staying() && held.node_id != 0 && !state.is_lost(held.node_id))
    };
    rule.affinity.equal && ids.contains(&service.id) && !ids.iter().any(is_there)
}

fn reach(state: &State, affinity: &Affinity) -> Reach {
    match &affinity.to {
        Beside::HostLabel { .. } => Reach::Label,
        Beside::ContainerLabel { label, value } => {
            let carries = |service: &Service| carries(service, label, value);
            let services = state.services.values().filter(|service| !service.removing && carries(service));
            Reach::Services(services.map(|service| service.id).collect::<BTreeSet<_>>())
        }
        Beside::Container { name } => Reach::Node(state.container_named(name).map_or(0, |held| held.node_id)),
    }
}

/// Containers of `service` have this label: one of its own, or one that Rancher gave to all.
fn carries(service: &Service, label: &str, value: &str) -> bool {
    match label {
        SERVICE_LABEL => service.path().eq_ignore_ascii_case(value),
        STACK_LABEL => service.stack.eq_ignore_ascii_case(value),
        _ => service.spec.labels.get(label).is_some_and(|held| held.eq_ignore_ascii_case(value)),
    }
}

/// A host without what is placed on it.
pub fn host(node: &Node, state: HostState) -> Candidate {
    Candidate {
        node_id: node.id,
        name: node.name.clone(),
        // What is placed there, it would not be told.
        state: if node.ahead_generation == 0 { state } else { HostState::Joining },
        availability: node.availability,
        labels: node.labels.clone(),
        leftovers: node.leftovers.iter().map(|leftover| replica_name(&leftover.name).to_owned()).collect(),
        ..Candidate::of(&node.facts)
    }
}

/// A host's state for placement. Like a suspect host, one that is shutting down keeps its containers and gets no new ones.
pub(crate) fn host_state(state: &State, node_id: u32) -> HostState {
    let mut problems = state.live.get(&node_id).into_iter().flat_map(|live| &live.problems);
    let is_shutting_down = problems.any(|problem| problem.split(':').next() == Some(SHUTDOWN_PROBLEM));
    match state.host_state(node_id) {
        HostState::Ready if is_shutting_down => HostState::Suspect,
        other => other,
    }
}

/// The IDs of the hosts in `nodes` on which a global service belongs, whatever their state and free resources.
pub fn eligible_hosts<'a>(state: &State, service: &Service, nodes: impl Iterator<Item = &'a Node>) -> Vec<u32> {
    let claim = Claim::default();
    let request = wish(state, service, runtime::of(state, service), &claim, 0);
    let is_eligible = |candidate: &Candidate| {
        candidate.state == HostState::Ready
            && candidate.availability == Availability::Active
            && lack_of_kind(&request, candidate).is_none()
    };
    nodes.map(|node| host(node, HostState::Ready)).filter(is_eligible).map(|candidate| candidate.node_id).collect()
}

/// Every host without what is placed on it, by id.
pub fn empty_hosts(state: &State) -> BTreeMap<u32, Candidate> {
    let images = |id: u32| state.live.get(&id).map(|live| live.images.clone()).unwrap_or_default();
    let empty = |node: &Node| Candidate {
        images: images(node.id),
        has_tunnel_fault: state.has_tunnel_fault(node.id),
        is_disk_full: state.is_disk_full(node.id),
        ..host(node, host_state(state, node.id))
    };
    state.nodes.values().map(|node| (node.id, empty(node))).collect()
}

/// Every host with all that is placed on it.
pub fn hosts(state: &State) -> Vec<Candidate> {
    let mut hosts = empty_hosts(state);
    for container in state.containers.values() {
        let Some(host) = hosts.get_mut(&container.node_id).filter(|_| !container.is_done) else { continue };
        match container.is_wanted() {
            true => host.take(container.service_id, &container.claim),
            // Kept in case it is needed again, and nothing runs.
            false if container.is_shelved() => continue,
            false => host.occupy(&container.claim),
        }
        host.name_ports(&container.claim, &container.name);
        // Who leaves a host soon is spread over others.
        if container.is_wanted() && (state.is_lost(container.node_id) || host.availability == Availability::Drain) {
            host.see_off(container.service_id);
        }
    }
    hosts.into_values().collect()
}
