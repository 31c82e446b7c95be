//! `depends_on`. A service gets no places until what it depends on was there once. Among a primary and its sidekicks that would
//! wait for ever, as they get their place together: there each container waits for the one beside it, before its host hears of it.

use std::sync::Arc;

use remuda_api::resource::{ContainerState, Health};
use remuda_api::spec::{DependsOn, NetworkMode};

use crate::network::balancer;
use crate::replicas::select::unsteady;
use crate::replicas::sidekicks;
use crate::state::{Container, Service, State};

/// Services whose dependencies are there now.
pub(crate) fn release_services(state: &mut State) {
    let waiting = state.services.values().filter(|service| !service.released && !service.removing);
    let free: Vec<u32> = waiting.filter(|service| waits_for(state, service).is_none()).map(|s| s.id).collect();
    for id in free {
        if let Some(service) = state.services.get_mut(&id) {
            Arc::make_mut(service).released = true;
        }
    }
}

/// The same of containers that have a place; those that wait on say for whom.
pub(crate) fn release_containers(state: &mut State) {
    let waiting = unsteady(state, |c| !c.is_told() && !state.is_lost(c.node_id)).into_iter();
    let found = waiting.map(|container| (container, waits_beside(state, container).unwrap_or_default()));
    let news = found.filter(|(container, why)| why.is_empty() || *why != container.pending_reason);
    for (name, why) in news.map(|(container, why)| (container.name.clone(), why)).collect::<Vec<_>>() {
        state.edit_container(&name, |c| (c.is_waiting, c.pending_reason) = (!why.is_empty(), why));
    }
}

/// What `service` waits for, in words.
pub(crate) fn waits_for(state: &State, service: &Service) -> Option<String> {
    dependencies(state, service, false).find_map(|(dependency, condition)| {
        let name = &dependency.name;
        if !dependency.spec.has_containers() {
            let is_well = || dependency.rest.is_some() || balancer::is_healthy(state, dependency);
            let is_met = condition != DependsOn::ServiceHealthy || is_well();
            return (!is_met).then(|| format!("waiting for {name} to be healthy"));
        }
        let wanted: Vec<_> = state.containers_of(dependency.id).filter(|c| c.is_wanted()).collect();
        if wanted.is_empty() && dependency.wanted() == 0 { None } else { unmet(name, condition, &wanted) }
    })
}

fn waits_beside(state: &State, container: &Container) -> Option<String> {
    let service = state.services.get(&container.service_id)?;
    let primary = if container.beside.is_empty() { &container.name } else { &container.beside };
    // Who lives in the primary's network starts after it, whatever is written.
    let can_be_first = |other: &Service| {
        other.is_active() && (service.sidekick_of != 0 || other.spec.network_mode != NetworkMode::Shared)
    };
    dependencies(state, service, true).filter(|(other, _)| can_be_first(other)).find_map(|(dependency, condition)| {
        let all =
            state.containers_of(dependency.id).filter(|other| other.is_wanted() && other.node_id == container.node_id);
        let beside: Vec<_> = all.filter(|other| other.name == *primary || other.beside == *primary).collect();
        unmet(&dependency.name, condition, &beside)
    })
}

/// Those whose containers stand beside its own, or all others.
fn dependencies<'a>(
    state: &'a State,
    service: &'a Service,
    are_beside: bool,
) -> impl Iterator<Item = (&'a Arc<Service>, DependsOn)> {
    let all = service
        .spec
        .depends_on
        .iter()
        .filter_map(|(name, condition)| Some((state.service(&service.stack, name)?, *condition)));
    let own = sidekicks::primary(state, service).id;
    all.filter(move |(other, _)| (sidekicks::primary(state, other).id == own) == are_beside)
}

fn unmet(name: &str, condition: DependsOn, containers: &[&Arc<Container>]) -> Option<String> {
    let has_started = |c: &&Arc<Container>| matches!(c.state(), ContainerState::Running | ContainerState::Complete);
    let ended_well = |c: &&Arc<Container>| {
        c.is_done || (c.state() == ContainerState::Complete && c.status.as_ref().is_some_and(|s| s.exit_code == 0))
    };
    let (is_met, words) = match condition {
        DependsOn::ServiceStarted => (containers.iter().any(has_started), "to start"),
        DependsOn::ServiceHealthy => (containers.iter().any(|c| c.health() == Health::Healthy), "to be healthy"),
        DependsOn::ServiceCompletedSuccessfully => {
            (!containers.is_empty() && containers.iter().all(ended_well), "to complete successfully")
        }
    };
    (!is_met).then(|| format!("waiting for {name} {words}"))
}
