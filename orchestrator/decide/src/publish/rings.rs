//! Who owns which slot of a published port: the fleet's rings, pure.
//!
//! Every host that a client's packet may enter at must lead it to the same backend, so there is one authority. A ring
//! is stepped once for each change of its members ([`follow`], at the end of every reconciliation) and kept with its
//! number, digest and slots, so that a server that was restarted goes on from the same ring. Hosts that hold the ring
//! before take the same step, unless a service is adaptive; all others get the slots themselves ([`told`]).

mod load;
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::{self, RingMember};
use remuda_api::traffic::WEIGHT_DEFAULT;
use remuda_ring::{Member, Ring};

use crate::publish::{self, Standing};
use crate::state::{self, State};
use crate::traffic::canary;

/// Steps every ring whose members are others than before, makes those that are missing, and forgets those of ports
/// that are published no more, or that nobody is behind.
pub fn follow(state: &mut State) {
    let published = published(state);
    let members = members(state, published.values().flat_map(|port| &port.services).copied().collect());
    let mut ports: BTreeMap<(Option<u32>, &[u32]), Vec<u32>> = BTreeMap::new();
    for (frontend_id, port) in &published {
        ports.entry((port.shared_id, port.services.as_slice())).or_default().push(*frontend_id);
    }
    let mut next: BTreeMap<u32, Arc<state::Ring>> = BTreeMap::new();
    for ((shared_id, services), mut own) in ports {
        let (behind, warming) = (behind(&members, services), load::warming(state, services));
        let stepped = |id: u32| stepped(state, id, behind.clone(), warming.as_deref());
        if let Some(shared_id) = shared_id {
            let sharing = shared::take_ports(state, shared_id, &mut own);
            if !sharing.is_empty()
                && let Some(ring) = stepped(shared_id)
            {
                next.extend(shared::copies(state, &ring, &sharing));
                next.insert(shared_id, ring);
            }
        }
        next.extend(own.into_iter().filter_map(|id| Some((id, stepped(id)?))));
    }
    if !next.values().map(Arc::as_ptr).eq(state.rings.values().map(Arc::as_ptr)) {
        state.rings = next.into();
    }
}

/// As hosts are told, by frontend id.
pub fn told(state: &State) -> Vec<assignment::Ring> {
    let ring = |(frontend_id, held): (&u32, &Arc<state::Ring>)| assignment::Ring {
        frontend_id: *frontend_id,
        number: held.number,
        before: held.before,
        digest: held.digest,
        members: held.members.iter().map(|(id, weight)| RingMember { id: *id, weight: *weight }).collect(),
        checkpoint: held.checkpoint.clone(),
    };
    state.rings.iter().map(ring).collect()
}

/// A port that is published on every host.
struct Port {
    /// The services behind it.
    services: Vec<u32>,
    /// The id of the table that it may share with the other ports of its service.
    shared_id: Option<u32>,
}

/// By frontend id.
fn published(state: &State) -> BTreeMap<u32, Port> {
    let has_any = |service: &&Arc<state::Service>| service.frontend_ids.iter().any(|id| *id != 0);
    let mut published = BTreeMap::new();
    for service in state.services.values().filter(has_any) {
        let told = publish::service(state, service);
        for port in told.ports.into_iter().filter(|port| port.published != 0 && port.frontend_id != 0) {
            let is_balancer = told.kind == "balancer";
            let services = if is_balancer { port.backend_services } else { vec![service.id] };
            published.insert(port.frontend_id, Port { services, shared_id: (!is_balancer).then_some(service.id) });
        }
    }
    published
}

/// Endpoint ids and weights of the services behind published ports, by service: those that serve with the service's
/// weight times their own, those that drain with none.
fn members(state: &State, behind: BTreeSet<u32>) -> BTreeMap<u32, Vec<(u32, u32)>> {
    let mut members: BTreeMap<u32, Vec<(u32, u32)>> = BTreeMap::new();
    let containers: Vec<_> = behind.iter().flat_map(|id| state.containers_of(*id)).collect();
    let reachable = publish::reachable_services(state, &containers);
    for container in containers.into_iter().filter(|c| c.node_id != 0 && c.endpoint_id != 0) {
        let weight = match publish::standing(state, container, &reachable) {
            Standing { serving: true, .. } => {
                weight(state, container.service_id) * canary::weight(state, container).unwrap_or(WEIGHT_DEFAULT)
            }
            Standing { draining: true, .. } => 0,
            Standing { .. } => continue,
        };
        members.entry(container.service_id).or_default().push((container.endpoint_id, weight));
    }
    members.iter_mut().for_each(|(service_id, members)| load::weigh(state, *service_id, members));
    members
}

fn weight(state: &State, service_id: u32) -> u32 {
    state.services.get(&service_id).map_or(1, |service| service.spec.weight)
}

fn behind(members: &BTreeMap<u32, Vec<(u32, u32)>>, services: &[u32]) -> Vec<(u32, u32)> {
    let mut behind: Vec<(u32, u32)> = services.iter().filter_map(|id| members.get(id)).flatten().copied().collect();
    behind.sort_unstable();
    behind.dedup();
    // Without canary steps and load, a ring has the services' own weights.
    if behind.iter().all(|(_, weight)| weight.is_multiple_of(WEIGHT_DEFAULT)) {
        behind.iter_mut().for_each(|(_, weight)| *weight /= WEIGHT_DEFAULT);
    }
    behind
}

/// The ring of a frontend for these members; None = there are none. `warming` is from [`load::warming`].
fn stepped(
    state: &State,
    frontend_id: u32,
    members: Vec<(u32, u32)>,
    warming: Option<&[u32]>,
) -> Option<Arc<state::Ring>> {
    let held = state.rings.get(&frontend_id);
    if members.is_empty() {
        return None;
    }
    if let Some(held) = held.filter(|held| held.members == members) {
        return Some(held.clone());
    }
    let before = held.and_then(|held| Some((held, Ring::of_checkpoint(&held.checkpoint)?)));
    let weighted: Vec<Member> = members.iter().map(|(id, weight)| Member { id: *id, weight: *weight }).collect();
    let seed = remuda_ring::seed(state.fleet.hash_seed, frontend_id);
    let ring = before.as_ref().map(|(_, ring)| ring);
    let step = match warming.zip(held) {
        Some((warming, held)) => {
            remuda_ring::next_weighted(seed, ring, &weighted, &load::newcomers(held, &members, warming))
        }
        None => remuda_ring::next(seed, ring, &weighted),
    };
    let (number, forgotten) = before.map_or((0, 0), |(held, _)| (held.number, held.forgotten));
    Some(Arc::new(state::Ring {
        number: state.revision,
        // Hosts know only the plain step, so they are sent the slots of any other.
        before: if warming.is_some() { 0 } else { number },
        digest: step.ring.digest(),
        members,
        checkpoint: step.ring.checkpoint().into(),
        forgotten: forgotten + u64::from(step.forgotten),
    }))
}

#[cfg(test)]
mod tests;
