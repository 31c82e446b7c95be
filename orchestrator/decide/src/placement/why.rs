//! Why a container is where it is, or waits, and what would place it.

use std::collections::BTreeMap;

use remuda_api::moment::rfc3339;
use remuda_api::placement::Why;
use remuda_api::resource::ContainerState;

use crate::placement::place::{self, Candidate, Claim, Wish};
use crate::placement::runtime;
use crate::replicas::select::number;
use crate::state::{Container, Service, State, replica_name};
use crate::volumes;

/// One container.
pub fn container(state: &State, container: &Container) -> Why {
    one(state, container, |service| change(state, service, container, &place::hosts(state)))
}

/// Every container of a service, by number.
pub fn service(state: &State, service: &Service) -> Vec<Why> {
    let mut containers: Vec<_> = state.containers_of(service.id).collect();
    containers.sort_by_key(|container| number(container));
    let hosts = place::hosts(state);
    // What helps one helps the others: a fleet is not searched for each.
    let mut known: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    let why = |container: &std::sync::Arc<Container>| {
        one(state, container, |service| {
            let found = || change(state, service, container, &hosts);
            known.entry(container.pinned_node).or_insert_with(found).clone()
        })
    };
    containers.into_iter().map(why).collect()
}

fn one(state: &State, container: &Container, change: impl FnOnce(&Service) -> Vec<String>) -> Why {
    // A container keeps its last reason when its lost host returns.
    let is_waiting = container.node_id == 0 || !container.is_told() || state.is_lost(container.node_id);
    let reason = Some(container.pending_reason.clone()).filter(|reason| is_waiting && !reason.is_empty());
    let service = state.services.get(&container.service_id);
    let decided = container.decision.as_ref();
    let failed = container.status.as_ref().filter(|_| container.state() == ContainerState::Failed);
    Why {
        container: state.public_name(container).into_owned(),
        host: state.nodes.get(&container.node_id).map(|node| node.name.clone()),
        decided: decided.map(|decided| rfc3339(decided.at_ms)),
        decision: decided.map(|decided| decided.decision.clone()),
        change: service.filter(|_| reason.is_some()).map(|service| change(service)).unwrap_or_default(),
        reason,
        failure: failed.map(|status| status.reason.clone()),
        traffic: None,
    }
}

/// The smallest change that would place it; none where it waits for something else than a host.
fn change(state: &State, service: &Service, container: &Container, hosts: &[Candidate]) -> Vec<String> {
    let Ok(data) = volumes::pin(state, service, container.seat) else { return Vec::new() };
    let claim = Claim::of(&service.spec);
    let wish = Wish {
        name: replica_name(&container.name),
        data,
        rules: place::rules(state, service),
        ..place::wish(state, service, runtime::of(state, service), &claim, container.pinned_node)
    };
    match place::place(&wish, hosts) {
        Ok(_) => Vec::new(),
        Err(_) => place::cure(&wish, hosts),
    }
}
