//! Published ports whose containers have different target ports, as during an update that changes one.
//!
//! Such a frontend has no target port of its own. Its members are further backends of the same containers, each with a port.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_abi::frontend::BACKEND_ID_MAX;
use remuda_api::assignment::{Assignment, Ring, RingMember};
use remuda_ring::Slot;

use super::check::{Checker, Name};
use crate::action::{Backend, FleetRing, Frontend, FrontendKey};
use crate::shelf::Shelf;

/// The further backends of each container, as pairs of endpoint ID and backend ID.
pub(super) type PortBackends = Shelf<(u32, u32), ()>;

/// Adds the further backends, and puts them in the place of their containers in `frontends`.
pub(super) fn apply(
    assignment: &Assignment,
    backends: &mut BTreeMap<u32, Backend>,
    frontends: &mut BTreeMap<FrontendKey, Frontend>,
    check: &mut Checker,
) -> PortBackends {
    let mut ids: BTreeMap<u32, BTreeMap<u32, u32>> = BTreeMap::new();
    for endpoint in &assignment.endpoints {
        for record in endpoint.ports.iter().flat_map(|ports| &ports.backends) {
            let Some(own) = backends.get(&endpoint.id) else { continue };
            let mut at = check.record(Name::Of("endpoint", &endpoint.name));
            let id = at.range("ports.backends.id", record.id, 1..=BACKEND_ID_MAX);
            let backend = Backend { id, port: at.port("ports.backends.port", record.port), ..own.clone() };
            if backends.insert(id, backend).is_some() {
                at.problem("ports.backends.id", format!("{id} is used by two backends"));
            }
            ids.entry(record.frontend_id).or_default().insert(endpoint.id, id);
        }
    }
    if ids.is_empty() {
        return Shelf::new();
    }
    for frontend in frontends.values_mut().filter(|frontend| !frontend.key.is_inside()) {
        let is_complete = |ids: &&BTreeMap<u32, u32>| frontend.backends.iter().all(|id| ids.contains_key(id));
        if let Some(ids) = ids.get(&frontend.id).filter(is_complete) {
            substitute(frontend, ids);
        }
    }
    ids.into_values().flatten().map(|pair| (pair, ())).collect::<BTreeMap<_, _>>().into_iter().collect()
}

/// Every slot keeps its container. Source affinity refers to backend IDs, so it starts afresh.
fn substitute(frontend: &mut Frontend, ids: &BTreeMap<u32, u32>) {
    let renamed = |id: u32| ids.get(&id).copied().unwrap_or(id);
    frontend.target_port = 0;
    for members in [&mut frontend.backends, &mut frontend.draining, &mut frontend.silent] {
        members.iter_mut().for_each(|id| *id = renamed(*id));
        members.sort_unstable();
    }
    frontend.ring = frontend.ring.take().and_then(|FleetRing(ring)| {
        let table = remuda_ring::Ring::of_checkpoint(&ring.checkpoint)?;
        let slot = |slot: &Slot| Slot { owner: renamed(slot.owner), previous: slot.previous.map(renamed) };
        let table = remuda_ring::Ring::from_slots(table.slots().iter().map(slot).collect());
        let mut members: Vec<_> = ring.members.iter().map(|one| RingMember { id: renamed(one.id), ..*one }).collect();
        members.sort_unstable_by_key(|member| member.id);
        let (digest, checkpoint) = (table.digest(), table.checkpoint().into());
        Some(FleetRing(Arc::new(Ring { members, digest, checkpoint, ..Ring::clone(&ring) })))
    });
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use remuda_api::assignment::floating::FloatingAddress;
    use remuda_api::assignment::{Endpoint, EndpointPorts, PortBackend, Service, ServicePort};
    use remuda_ring::Member;

    use super::*;
    use crate::desired::desired;
    use crate::desired::fixtures::two_hosts;

    const PORT: FrontendKey = FrontendKey::Published { protocol: 6, port: 9000 };

    /// Endpoints 501 and 502 serve port 9000 at 80 and 3000, as the backends 612 and 611.
    fn moving() -> Assignment {
        let mut assignment = two_hosts();
        let (protocol, mode) = ("tcp".into(), "ingress".into());
        let port = ServicePort { protocol, mode, published: 9000, target: 80, frontend_id: 700, ..Default::default() };
        let (name, stack, vip) = ("moving".into(), "s".into(), "10.43.9.1".into());
        assignment.services.push(Service { id: 100, name, stack, vip, ports: vec![port], ..Service::default() });
        for (id, backend_id, port) in [(501, 612, 80), (502, 611, 3000)] {
            assignment.endpoints.push(Endpoint {
                id,
                name: format!("s-moving-{id}"),
                service_id: 100,
                node_id: assignment.node_id,
                ip: format!("10.42.0.{}", id - 400),
                serving: true,
                ports: EndpointPorts::of(vec![PortBackend::new(700, backend_id, port)], Vec::new()),
                ..Endpoint::default()
            });
        }
        let table = remuda_ring::next(1, None, &[501, 502].map(|id| Member { id, weight: 1 })).ring;
        let members = [501, 502].map(|id| RingMember { id, weight: 1 }).into();
        assignment.rings.push(Ring {
            frontend_id: 700,
            members,
            checkpoint: table.checkpoint().into(),
            ..Ring::default()
        });
        assignment
    }

    #[test]
    fn each_slot_keeps_its_container_and_leads_to_its_own_port_while_the_vip_forwards_every_port() {
        let assignment = moving();
        let desired = desired(&assignment, &[]).expect("valid");
        let frontend = desired.frontends.get(&PORT).expect("published");
        assert_eq!((frontend.target_port, &frontend.backends[..]), (0, &[611, 612][..]));
        let table = |ring: &Ring| remuda_ring::Ring::of_checkpoint(&ring.checkpoint).expect("a table");
        let (before, after) =
            (table(assignment.rings.last().expect("added")), table(&frontend.ring.as_ref().expect("set").0));
        let backend = |id: u32| desired.backends.get(&id).map(|one| (one.endpoint_id, one.port)).expect("a backend");
        let pairs: BTreeSet<_> =
            before.slots().iter().zip(after.slots()).map(|(a, b)| (a.owner, backend(b.owner))).collect();
        assert_eq!(pairs, [(501, (501, 80)), (502, (502, 3000))].into());
        let vip = desired.frontends.get(&FrontendKey::Vip([10, 43, 9, 1].into())).expect("a VIP");
        assert_eq!(vip.backends.iter().map(|id| backend(*id)).collect::<Vec<_>>(), [(501, 0), (502, 0)]);
    }

    #[test]
    fn a_container_that_its_host_withdraws_leaves_the_port_too() {
        let desired = desired(&moving(), &[]).expect("valid");
        let rest = desired.without(&[501].into(), &BTreeMap::new());
        assert_eq!(rest.frontends.get(&PORT).expect("published").backends, [611]);
        assert!(!rest.backends.contains_key(&612));
    }

    #[test]
    fn the_common_target_applies_unless_every_member_has_a_backend() {
        let mut assignment = moving();
        assignment.endpoints.last_mut().expect("added").ports = None;
        let desired = desired(&assignment, &[]).expect("valid");
        let frontend = desired.frontends.get(&PORT).expect("published");
        assert_eq!((frontend.target_port, &frontend.backends[..]), (80, &[501, 502][..]));
    }

    #[test]
    fn a_host_port_at_a_floating_address_leads_to_the_target_of_the_local_container() {
        let (mut assignment, address) = (two_hosts(), "198.51.100.9");
        let environment = assignment.environment.as_mut().unwrap();
        environment.external_ips.push(address.into());
        environment.floating.push(FloatingAddress { address: address.into(), ..Default::default() });
        let (protocol, mode) = ("tcp".into(), "host".into());
        let port = ServicePort { protocol, mode, published: 9000, target: 80, is_floating: true, ..Default::default() };
        let container = assignment.containers.iter_mut().find(|one| one.name == "shop-web-1").unwrap();
        container.host_ports = vec![ServicePort { target: 3000, ..port.clone() }];
        assignment.services.iter_mut().find(|one| one.name == "web").unwrap().ports.push(port);
        let key = FrontendKey::External { ip: address.parse().unwrap(), protocol: 6, port: 9000 };
        assert_eq!(desired(&assignment, &[]).unwrap().frontends.get(&key).unwrap().target_port, 3000);
    }
}
