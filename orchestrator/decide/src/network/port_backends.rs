//! Lets a published port reach each container at the target port of the container's own revision.
//!
//! A frontend has one target port. While its containers disagree on it, each gets a further backend ID for that port.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::{EndpointPorts, PortBackend, RoutePort};
use remuda_api::spec::PortSpec;

use super::alloc;
use super::targets::{self, Targets};
use crate::state::{Container, Service, State};

/// Bounds the IDs and the record of one container. Further ports of a moved range use [`common_target`].
const PORTS_MAX: usize = 64;

/// Gives backend IDs to the containers that need them, and takes them from the others.
pub(crate) fn follow(state: &mut State) {
    let census = state.census();
    let mixed = census.services.iter().filter(|(_, tally)| tally.spec_revision.is_none()).map(|(id, _)| *id);
    let holders = census.unsteady.iter().filter(|c| !c.port_backends.is_empty()).map(|c| c.service_id);
    let mut wanted: Vec<(Arc<Container>, Vec<u32>)> = Vec::new();
    for service in mixed.chain(holders).collect::<BTreeSet<_>>().iter().filter_map(|id| state.services.get(id)) {
        let frontend_ids = disputed(state, service);
        let of = |c: &Arc<Container>| (c.clone(), if c.endpoint_id == 0 { Vec::new() } else { frontend_ids.clone() });
        wanted.extend(state.containers_of(service.id).map(of));
    }
    wanted.retain(|(container, frontend_ids)| !frontend_ids.is_empty() || !container.port_backends.is_empty());
    let has_all = |(container, frontend_ids): &(Arc<Container>, Vec<u32>)| {
        let held = &container.port_backends;
        held.len() == frontend_ids.len() && frontend_ids.iter().all(|id| held.contains_key(id))
    };
    let is_restored = state.restore.is_waiting || !state.restore.containers.is_empty();
    if wanted.is_empty() || (wanted.iter().all(has_all) && !is_restored) {
        return;
    }
    let mut taken = super::addresses::endpoint_ids(state);
    // After a restore, a container from a host's copy can have an ID that the backup uses for a backend.
    let mut keep = |(container, frontend_ids): &(Arc<Container>, Vec<u32>)| -> BTreeMap<u32, u32> {
        let held = container.port_backends.iter().map(|(frontend_id, id)| (*frontend_id, *id));
        held.filter(|(frontend_id, id)| frontend_ids.contains(frontend_id) && taken.insert(*id)).collect()
    };
    let kept: Vec<_> = wanted.iter().map(&mut keep).collect();
    for ((container, frontend_ids), mut ids) in wanted.into_iter().zip(kept) {
        for frontend_id in frontend_ids {
            if ids.contains_key(&frontend_id) {
                continue;
            }
            let mut cursor = state.fleet.cursors.endpoint_id;
            // Without a free ID, hosts use the common target.
            let Some(id) = alloc::next_id(&mut cursor, alloc::ENDPOINT_ID_MAX, |id| taken.contains(&id)) else { break };
            Arc::make_mut(&mut state.fleet).cursors.endpoint_id = cursor;
            taken.insert(id);
            ids.insert(frontend_id, id);
        }
        if ids != container.port_backends {
            state.edit_container(&container.name, |container| container.port_backends = ids);
        }
    }
}

/// The frontend IDs of the ports whose target differs among the service's containers.
fn disputed(state: &State, service: &Service) -> Vec<u32> {
    let placed = state.containers_of(service.id).filter(|c| c.endpoint_id != 0 && !c.is_shelved());
    let revisions: BTreeSet<u64> = placed.map(|container| container.spec_revision).collect();
    if have_current_ports(service, &revisions) {
        return Vec::new();
    }
    let differs = |port: &PortSpec| {
        revisions.iter().map(|revision| target(service, *revision, port)).collect::<BTreeSet<_>>().len() > 1
    };
    published(service).filter(|(port, _)| differs(port)).map(|(_, id)| id).take(PORTS_MAX).collect()
}

/// Spares most updates the search for each port, which is quadratic in a range.
fn have_current_ports<'a>(service: &Service, revisions: impl IntoIterator<Item = &'a u64>) -> bool {
    revisions.into_iter().all(|revision| service.spec_as_of(*revision).ports == service.spec.ports)
}

fn published(service: &Service) -> impl Iterator<Item = (&PortSpec, u32)> {
    service.spec.ports.iter().zip(service.frontend_ids.iter().copied()).filter(|(_, id)| *id != 0)
}

/// The port at which the containers of a revision serve `port` of the current spec.
fn target(service: &Service, revision: u64, port: &PortSpec) -> u16 {
    if revision == service.spec_revision {
        return port.target;
    }
    targets::published_target(service.spec_as_of(revision), port).unwrap_or(port.target)
}

/// How many serving containers each revision has. Empty if they all have the current ports.
pub(crate) fn serving_revisions(state: &State, service: &Service) -> BTreeMap<u64, usize> {
    let mut counts = BTreeMap::new();
    if state.census().services.get(&service.id).is_some_and(|tally| tally.spec_revision != Some(service.spec_revision))
    {
        for container in state.containers_of(service.id).filter(|container| container.is_serving()) {
            *counts.entry(container.spec_revision).or_default() += 1;
        }
    }
    if have_current_ports(service, counts.keys()) { BTreeMap::new() } else { counts }
}

/// The target of `port` in the revision that has most of the [`serving_revisions`]. A tie goes to an earlier one.
pub(crate) fn common_target(service: &Service, serving: &BTreeMap<u64, usize>, port: &PortSpec) -> u16 {
    let most = serving.iter().max_by_key(|(revision, count)| (**count, **revision != service.spec_revision));
    most.map_or(port.target, |(revision, _)| target(service, *revision, port))
}

/// Where a container's ports differ from those of its service's record and routes.
pub(crate) fn of_endpoint(state: &State, container: &Container) -> Option<Box<EndpointPorts>> {
    let service = state.services.get(&container.service_id)?;
    let revision = container.spec_revision;
    if revision == service.spec_revision && container.port_backends.is_empty() {
        return None;
    }
    let backend = |(port, frontend_id): (&PortSpec, u32)| {
        let id = *container.port_backends.get(&frontend_id)?;
        Some(PortBackend::new(frontend_id, id, target(service, revision, port).into()))
    };
    let routes = targets::earlier_routes(Targets::as_of(service, revision), Targets::of(service));
    let routes = routes.into_iter().map(|(target, own)| RoutePort::new(target, own));
    EndpointPorts::of(published(service).filter_map(backend).collect(), routes.collect())
}
