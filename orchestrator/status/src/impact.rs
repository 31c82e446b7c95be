//! Predicts the effect of a host's failure, by running the reconciler on a copy of the state in which the host is dead.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::resource::HostState;
use remuda_api::resource::status::{HostImpact, ImpactOutcome, ServiceImpact};
use remuda_api::servers::{Server, ServerState, ServerStore};
use remuda_decide::state::{Container, Copies, Node, Service, State};
use remuda_decide::{balancer, reconcile, sidekicks, view, volumes};

use crate::protection;

/// Sidekicks and replicas that take turns get their place one round after the others.
const ROUNDS: usize = 3;

/// `servers` are those of the fleet, with the names of their hosts in this environment.
pub fn of_host(state: &State, node: &Node, servers: &[Server], now_ms: u64) -> HostImpact {
    let (server_note, has_leader) = without_server(node, servers);
    let after = has_leader.then(|| after_failure(state, node.id, now_ms));
    let is_here = |container: &&std::sync::Arc<Container>| container.node_id == node.id && is_needed(container);
    let affected: BTreeSet<u32> = state.containers.values().filter(is_here).map(|c| c.service_id).collect();
    let records = affected.iter().filter_map(|id| state.services.get(id));
    let mut services: BTreeMap<u32, ServiceImpact> =
        records.map(|service| (service.id, of_service(state, after.as_ref(), service, node.id))).collect();
    for service in state.services.values().filter(|service| !affected.contains(&service.id)) {
        services.extend(of_dormant(state, service, node.id).map(|impact| (service.id, impact)));
    }
    let balancers = state.services.values().filter_map(|service| of_balancer(state, service, &services));
    services.extend(balancers.collect::<Vec<_>>());
    let ranked = services.into_values().map(|impact| ((impact.outcome, impact.service.clone()), impact));
    let is_published = |service: &std::sync::Arc<Service>| service.frontend_ids.iter().any(|id| *id != 0);
    let ports = state.services.values().any(is_published).then(|| {
        format!("clients that use the published ports at {} must switch to another address", node.facts.underlay_ip)
    });
    HostImpact {
        host: node.name.clone(),
        services: ranked.collect::<BTreeMap<_, _>>().into_values().collect(),
        volumes: state.volumes.values().filter(|volume| volume.node_id == node.id).map(|v| v.name.clone()).collect(),
        notes: server_note.into_iter().chain(ports).chain(protection::without_host(state, node.id, now_ms)).collect(),
    }
}

fn is_needed(container: &Container) -> bool {
    container.is_wanted() && !container.is_done
}

/// What the loss of the host's server means, and whether the remaining ones can still reschedule.
fn without_server(node: &Node, servers: &[Server]) -> (Option<String>, bool) {
    let is_here = |server: &&Server| server.host.as_ref() == Some(&node.name);
    let Some(server) = servers.iter().find(is_here) else { return (None, true) };
    let voters = servers.iter().filter(|server| server.state != ServerState::Joining);
    let left = voters.clone().filter(|server| !is_here(server) && server.state != ServerState::Unreachable).count();
    let has_leader = if server.store == ServerStore::ExternalEtcd { left > 0 } else { left * 2 > voters.count() };
    let stops = "the API stops and nothing is rescheduled until it returns; containers on other hosts keep running";
    let note = match (has_leader, servers.len()) {
        (false, 1) => format!("it runs the only server: {stops}"),
        (false, _) => format!("it runs a server that the quorum needs: {stops}"),
        (true, _) if server.is_leader => "it runs the leader: another server would take over".to_owned(),
        (true, _) => "it runs a server: the others would continue without it".to_owned(),
    };
    (Some(note), has_leader)
}

fn after_failure(state: &State, node_id: u32, now_ms: u64) -> State {
    let mut copy = state.clone();
    let live = copy.live.entry(node_id).or_default();
    (live.state, live.is_lost, live.is_avoided) = (HostState::Dead, true, true);
    // As it will be once the containers that must not run twice have timed out.
    live.copies = Copies::Permitted { at_ms: 0, seen_ms: now_ms };
    for _ in 0..ROUNDS {
        copy.revision += 1;
        reconcile::reconcile(&mut copy, now_ms);
    }
    copy
}

/// `after` is None if no server would be left to reschedule.
fn of_service(state: &State, after: Option<&State>, service: &Service, node_id: u32) -> ServiceImpact {
    let serving = state.containers_of(service.id).filter(|c| c.is_serving() && !state.is_down(c.node_id));
    let (here, elsewhere): (Vec<_>, Vec<_>) = serving.partition(|container| container.node_id == node_id);
    let (is_replaced, reason) = match after {
        Some(after) => replacement(state, after, service, node_id),
        None => (false, "not replaced, because no server would be able to reschedule it".to_owned()),
    };
    let outcome = match (elsewhere.len(), is_replaced) {
        (1.., _) => ImpactOutcome::Degraded,
        (0, true) => ImpactOutcome::Interrupted,
        (0, false) => ImpactOutcome::Down,
    };
    let (healthy_here, healthy_elsewhere) = (here.len() as u32, elsewhere.len() as u32);
    ServiceImpact { service: service.path(), outcome, healthy_here, healthy_elsewhere, reason }
}

/// A sleeping service or a job between two runs has no container on the host, but may need its data.
fn of_dormant(state: &State, service: &Service, node_id: u32) -> Option<ServiceImpact> {
    if !volumes::is_dormant(state, service) {
        return None;
    }
    let seats = 1..=sidekicks::primary(state, service).scale;
    let pins = seats.map(|seat| volumes::pin(state, service, seat).ok().flatten().filter(|pin| pin.node_id == node_id));
    let pins: Vec<_> = pins.collect();
    let reason = format!("it could not start without volume {}", pins.iter().flatten().next()?.volume);
    let outcome = if pins.iter().all(Option::is_some) { ImpactOutcome::Down } else { ImpactOutcome::Degraded };
    Some(ServiceImpact { service: service.path(), outcome, healthy_here: 0, healthy_elsewhere: 0, reason })
}

/// Whether any of the lost containers gets a new place, and the explanation.
fn replacement(before: &State, after: &State, service: &Service, node_id: u32) -> (bool, String) {
    let was_there = |c: &Container| before.containers.get(&c.name).is_some_and(|old| old.node_id == c.node_id);
    let (mut hosts, mut obstacle) = (BTreeSet::new(), None);
    for container in after.containers_of(service.id).filter(|container| is_needed(container)) {
        match after.nodes.get(&container.node_id).filter(|node| node.id != node_id) {
            Some(node) if !was_there(container) => drop(hosts.insert(node.name.as_str())),
            Some(_) => {}
            None if container.pending_reason.is_empty() => {
                obstacle = obstacle.or_else(|| view::container(after, container).reason);
            }
            None => obstacle = Some(container.pending_reason.clone()),
        }
    }
    let names = Vec::from_iter(hosts).join(", ");
    let reason = match (names.is_empty(), obstacle) {
        (true, _) if service.is_global() => "not replaced, because the service is global".to_owned(),
        (true, Some(obstacle)) => format!("not replaced: {obstacle}"),
        (true, None) => "not replaced".to_owned(),
        (false, Some(obstacle)) => format!("partly replaced on {names}: {obstacle}"),
        (false, None) => format!("replaced on {names}"),
    };
    (!names.is_empty(), reason)
}

/// A load balancer has no containers, and fails if every target that serves now does.
fn of_balancer(
    state: &State,
    service: &Service,
    others: &BTreeMap<u32, ServiceImpact>,
) -> Option<(u32, ServiceImpact)> {
    let serves = |id: &u32| state.containers_of(*id).any(|c| c.is_serving() && !state.is_down(c.node_id));
    let targets = balancer::targets(state, service).into_iter().filter(serves);
    let outcomes = targets.map(|id| others.get(&id).map_or(ImpactOutcome::Degraded, |impact| impact.outcome));
    let outcome = outcomes.max().filter(|best| *best != ImpactOutcome::Degraded && service.is_active())?;
    let reason = "it is a load balancer, and all its targets are on this host".to_owned();
    Some((
        service.id,
        ServiceImpact { service: service.path(), outcome, healthy_here: 0, healthy_elsewhere: 0, reason },
    ))
}
