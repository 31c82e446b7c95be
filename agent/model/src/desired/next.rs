//! The objects of an assignment from those of the one before: what did not change is taken over unseen.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::assignment::Assignment;

use super::{Desired, Problem, addresses, desired, ports};
use crate::shelf::Shelf;
use crate::told::Told;

/// A change of more than one in so many services is looked at as a whole: that is cheaper then.
const WHOLE_FROM_ONE_IN: usize = 4;
/// Fewer are always looked at by themselves.
const FEW: usize = 64;

/// The objects of `told`; `held` are those of `before`, on a host with these `uplinks`.
///
/// Errors are those of [`desired`], for the whole assignment.
pub fn desired_after(held: &Desired, before: &Told, told: &Told, uplinks: &[String]) -> Result<Desired, Vec<Problem>> {
    match changed(held, before, told, uplinks) {
        Some(desired) => Ok(desired),
        None => desired(&told.assignment(), uplinks),
    }
}

/// None if all of it must be looked at: much changed, or something is wrong.
fn changed(held: &Desired, before: &Told, told: &Told, uplinks: &[String]) -> Option<Desired> {
    let is_same_rest = Arc::ptr_eq(told.rest(), before.rest());
    if !is_same_rest && !is_same_fleet(told.rest(), before.rest()) {
        return None;
    }
    let own: Vec<u32> = match is_same_rest {
        true => Vec::new(),
        false => [before, told].iter().flat_map(|t| &t.rest().containers).map(|c| c.endpoint_id).collect(),
    };
    let touched = told.touched(before, &own);
    if touched.len() > FEW && touched.len() > told.record_count() / WHOLE_FROM_ONE_IN {
        return None;
    }
    // In both parts, so that whom a balancer leads to now or led to before does not come or go with it.
    let with_endpoints = &told.with_targets(&touched) | &before.with_targets(&touched);
    let part = |told| desired(&part(told, &touched, &with_endpoints, !is_same_rest), uplinks).ok();
    let (was, is) = (part(before)?, part(told)?);
    if addresses::depend_on_others(&held.frontends, &was.frontends, &is.frontends) {
        return None;
    }
    let mut next = held.clone();
    next.generation = told.generation;
    replace(&mut next.backends, &was.backends, &is.backends)?;
    replace(&mut next.frontends, &was.frontends, &is.frontends)?;
    replace(&mut next.choosing, &was.choosing, &is.choosing)?;
    replace(&mut next.serves, &was.serves, &is.serves)?;
    replace(&mut next.port_backends, &was.port_backends, &is.port_backends)?;
    replace(&mut next.rescues, &was.rescues, &is.rescues)?;
    replace(&mut next.taken.ids, &was.taken.ids, &is.taken.ids)?;
    replace(&mut next.taken.ips, &was.taken.ips, &is.taken.ips)?;
    replace(&mut next.taken.names, &was.taken.names, &is.taken.names)?;
    if !is_same_rest {
        (next.units, next.endpoints, next.checks) = (is.units, is.endpoints, is.checks);
    }
    if ports::differ(&was.frontends, &is.frontends) {
        next.update_port_lists();
    }
    Some(next)
}

fn is_same_fleet(one: &Assignment, other: &Assignment) -> bool {
    (one.node_id, &one.fleet, &one.environment, &one.nodes)
        == (other.node_id, &other.fleet, &other.environment, &other.nodes)
}

/// What is needed to understand these services: their containers on this host, too, or all there are.
fn part(told: &Told, touched: &BTreeSet<u32>, with_endpoints: &BTreeSet<u32>, with_all_containers: bool) -> Assignment {
    let rest = told.rest();
    let mut part = told.part(touched, with_endpoints);
    let mut nodes: BTreeSet<u32> = part.endpoints.iter().map(|e| e.node_id).chain([rest.node_id]).collect();
    // The target of a check depends on the host at that address, if it is behind NAT.
    let behind_nat = rest.nodes.iter().filter(|node| with_all_containers && !node.private_ip.is_empty());
    nodes.extend(behind_nat.filter(|node| rest.checks.iter().any(|c| c.ip == node.underlay_ip)).map(|node| node.id));
    let node = |id: &u32| rest.nodes.binary_search_by_key(id, |node| node.id).ok().map(|at| rest.nodes[at].clone());
    part.nodes = nodes.iter().filter_map(node).collect();
    (part.fleet, part.environment) = (rest.fleet.clone(), rest.environment.clone());
    let is_touched = |id: u32| told.service_of(id).is_some_and(|service| touched.contains(&service));
    let containers = rest.containers.iter().filter(|c| with_all_containers || is_touched(c.endpoint_id));
    part.containers = containers.cloned().collect();
    if with_all_containers {
        part.checks = rest.checks.clone();
    }
    part
}

/// In `all`, what is in `was` becomes what is in `is`. None if something new is there already: two want the same.
fn replace<K: Ord + Clone, V: PartialEq>(all: &mut Shelf<K, V>, was: &Shelf<K, V>, is: &Shelf<K, V>) -> Option<()> {
    let differing: Vec<K> = was.difference(is).cloned().collect();
    differing.iter().filter(|key| !is.contains_key(key)).for_each(|key| drop(all.remove(key)));
    for key in differing {
        let Some(new) = is.get_shared(&key) else { continue };
        let is_taken = !was.contains_key(&key) && all.contains_key(&key);
        if is_taken {
            return None;
        }
        all.insert_shared(key, new.clone());
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use remuda_api::assignment::{Endpoint, Ring, Service, ServiceDns, ServicePort};

    use super::*;
    use crate::desired::fixtures::two_hosts;

    /// What a step does to service or endpoint `n`.
    #[derive(Clone, Debug)]
    enum Step {
        PutService { n: u32, published: u32, leads_to: Option<u32>, policy: usize },
        RemoveService(u32),
        PutEndpoint { n: u32, service: u32, node: u32, ip: u32, serving: bool, draining: bool },
        RemoveEndpoint(u32),
        RemoveContainers,
        PutRing { published: u32, number: u64 },
        RemoveRing(u32),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0_u32..12, 0_u32..6, proptest::option::weighted(0.2, 0_u32..12), 0_usize..3)
                .prop_map(|(n, published, leads_to, policy)| Step::PutService { n, published, leads_to, policy }),
            2 => (0_u32..12).prop_map(Step::RemoveService),
            8 => (0_u32..20, 0_u32..12, 1_u32..=2, 0_u32..24, any::<bool>(), any::<bool>()).prop_map(
                |(n, service, node, ip, serving, draining)| Step::PutEndpoint { n, service, node, ip, serving, draining }
            ),
            3 => (0_u32..20).prop_map(Step::RemoveEndpoint),
            1 => Just(Step::RemoveContainers),
            3 => (1_u32..6, 1_u64..9).prop_map(|(published, number)| Step::PutRing { published, number }),
            1 => (1_u32..6).prop_map(Step::RemoveRing),
        ]
    }

    fn apply(assignment: &mut Assignment, step: Step) {
        match step {
            Step::PutService { n, published, leads_to, policy } => {
                let port = ServicePort {
                    protocol: "tcp".into(),
                    published: if published == 0 { 0 } else { 9000 + published },
                    target: 80,
                    mode: "ingress".into(),
                    // The higher numbers are bound to one of three addresses.
                    frontend_id: 600 + published + if published > 3 { 10 * (n % 3) } else { 0 },
                    host_ip: if published > 3 { format!("127.0.0.{}", 1 + n % 3) } else { String::new() },
                    source: if leads_to.is_some() { 80 } else { 0 },
                    backend_services: leads_to.map(|to| 100 + to).into_iter().collect(),
                    ..ServicePort::default()
                };
                assignment.services.retain(|service| service.id != 100 + n);
                assignment.services.push(Service {
                    id: 100 + n,
                    name: format!("s{n}"),
                    stack: "many".into(),
                    vip: format!("10.43.9.{}", n + 1),
                    kind: if leads_to.is_some() { "balancer".into() } else { String::new() },
                    ports: vec![port],
                    balance: ["", "local", "prefer-local"][policy].into(),
                    dns: Some(ServiceDns { rescue: policy == 0, ..ServiceDns::default() }),
                    ..Service::default()
                });
            }
            Step::RemoveService(n) => assignment.services.retain(|service| service.id != 100 + n),
            Step::PutEndpoint { n, service, node, ip, serving, draining } => {
                assignment.endpoints.retain(|endpoint| endpoint.id != 500 + n);
                assignment.endpoints.push(Endpoint {
                    id: 500 + n,
                    name: format!("many-e-{n}"),
                    service_id: 100 + service,
                    node_id: node,
                    ip: format!("10.42.0.{}", 100 + ip),
                    serving,
                    draining: draining && !serving,
                    ..Endpoint::default()
                });
            }
            Step::RemoveEndpoint(n) => assignment.endpoints.retain(|endpoint| endpoint.id != 500 + n),
            Step::RemoveContainers => assignment.containers.clear(),
            Step::PutRing { published, number } => {
                assignment.rings.retain(|ring| ring.frontend_id != 600 + published);
                let checkpoint = vec![number as u8].into();
                assignment.rings.push(Ring { frontend_id: 600 + published, number, checkpoint, ..Ring::default() });
            }
            Step::RemoveRing(published) => assignment.rings.retain(|ring| ring.frontend_id != 600 + published),
        }
        assignment.sort();
    }

    proptest! {
        #[test]
        fn what_follows_from_changes_is_what_follows_from_the_whole(
            rounds in proptest::collection::vec(proptest::collection::vec(step(), 1..4), 1..30),
        ) {
            let uplinks = ["eth0".to_owned()];
            let mut assignment = two_hosts();
            assignment.sort();
            let mut held = desired(&assignment, &uplinks).expect("valid");
            let mut told = Told::from(assignment.clone());
            for steps in rounds {
                let mut next = assignment.clone();
                next.generation += 1;
                steps.into_iter().for_each(|step| apply(&mut next, step));
                let told_next = told.after(assignment.delta_to(&next)).expect("it chains");
                prop_assert_eq!(told_next.assignment(), next.clone());
                let whole = desired(&next, &uplinks);
                prop_assert_eq!(&desired_after(&held, &told, &told_next, &uplinks), &whole);
                if let Ok(whole) = whole {
                    (held, told, assignment) = (whole, told_next, next);
                }
            }
        }
    }
}
