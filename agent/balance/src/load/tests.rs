//! The weights of a host, and the size of its reports.

use remuda_abi::load::WEIGHT_FULL;
use remuda_api::assignment::{Assignment, Endpoint, Node, Service, ServicePort};
use remuda_api::traffic::{Adaptive, LOAD_ENTRIES_MAX, SlowBackends};

use super::*;

const SECOND_NS: u64 = 1_000_000_000;

/// Service 1 has backends 1 to 4, on hosts 1 and 2 in turn. Each host is a zone.
fn assignment(prefer: &str) -> Assignment {
    let adaptive = Some(Box::new(Adaptive::new(10_000, prefer.into())));
    let node = |id: u32| Node { id, zones: [("zone".to_owned(), id.to_string())].into(), ..Node::default() };
    let endpoint = |id| Endpoint { id, service_id: 1, node_id: 2 - id % 2, serving: true, ..Endpoint::default() };
    Assignment {
        node_id: 1,
        nodes: vec![node(1), node(2)],
        services: vec![Service { id: 1, balance: "adaptive".into(), adaptive, ..Service::default() }],
        endpoints: (1..=4).map(endpoint).collect(),
        ..Assignment::default()
    }
}

fn follow(pools: &mut Pools, assignment: &Assignment) {
    pools.follow(&assignment.clone().into());
    pools.advance(0.0, &SlowBackends::default());
}

/// The weights of backends 1 to 4 in percent.
fn percent(pools: &Pools) -> [u32; 4] {
    [1, 2, 3, 4]
        .map(|id| (pools.weights().get(&id).map_or(WEIGHT_FULL, |weight| weight.current) * 100 + 500) / WEIGHT_FULL)
}

#[test]
fn a_backend_has_its_low_weight_before_it_serves_and_none_is_left_when_the_service_goes() {
    let (mut pools, mut assignment) = (Pools::default(), assignment(""));
    assignment.endpoints[3].serving = false;
    follow(&mut pools, &assignment);
    assert_eq!((percent(&pools), pools.local()), ([100, 100, 100, 10], &[1, 3].into()));
    assignment.endpoints[3].serving = true;
    follow(&mut pools, &assignment);
    for expected in [10, 50, 100] {
        assert_eq!(percent(&pools), [100, 100, 100, expected]);
        pools.advance(5.0, &SlowBackends::default());
    }
    assert!(pools.weights().is_empty());
    assignment.endpoints[0].serving = false;
    follow(&mut pools, &assignment);
    assignment.services[0].balance.clear();
    follow(&mut pools, &assignment);
    assert!(
        pools.is_empty() && pools.weights().is_empty() && pools.local().is_empty() && pools.service_of(1).is_none()
    );
}

#[test]
fn zones_follow_the_hosts_labels_and_need_no_renewal() {
    let (mut pools, mut assignment) = (Pools::default(), assignment("zone"));
    follow(&mut pools, &assignment);
    assert_eq!((percent(&pools), pools.changing_weights()), ([100, 2, 100, 2], vec![]));
    assignment.nodes[0].zones.clear();
    follow(&mut pools, &assignment);
    assert_eq!(percent(&pools), [100; 4]);
}

#[test]
fn a_host_without_traffic_takes_the_leaders_weights_until_they_are_stale() {
    let (mut pools, exchange, mut slow) = (Pools::default(), Exchange::default(), SlowBackends::default());
    follow(&mut pools, &assignment(""));
    slow.factors.extend([(2, 0.25), (999, 0.5)]);
    exchange.set_slow_backends(slow, 100 * SECOND_NS);
    for (second, expected) in [(101, 25), (109, 25), (110, 100)] {
        pools.advance(0.25, &exchange.slow_backends(second * SECOND_NS));
        assert_eq!(percent(&pools), [100, expected, 100, 100]);
    }
}

#[test]
fn a_kubernetes_service_has_a_pool_for_each_group_of_backends() {
    let (mut pools, mut assignment) = (Pools::default(), assignment(""));
    let port = |group: u32| ServicePort { source: group, backend_services: vec![group], ..ServicePort::default() };
    (assignment.services[0].kind, assignment.services[0].ports) = ("balancer".into(), vec![port(1), port(7)]);
    assignment.endpoints[2..].iter_mut().for_each(|endpoint| endpoint.service_id = 7);
    follow(&mut pools, &assignment);
    assert_eq!([1, 3].map(|id| pools.service_of(id)), [Some(1), Some(7)]);
    assignment.services[0].ports.pop();
    follow(&mut pools, &assignment);
    assert_eq!([1, 3].map(|id| pools.service_of(id)), [Some(1), None]);
}

#[test]
fn reports_are_bounded_and_leave_no_backend_out() {
    let (exchange, mut reported) = (Exchange::default(), std::collections::BTreeSet::new());
    for second in 1..=3 {
        (0..3000).for_each(|id| exchange.add(id, 1, &Samples::of_wait(SECOND_NS)));
        let report = exchange.take(false, second * SECOND_NS);
        assert_eq!((report.len(), exchange.take(false, second * SECOND_NS + 1).len()), (LOAD_ENTRIES_MAX, 0));
        reported.extend(report.iter().map(|entry| entry.endpoint_id));
    }
    assert_eq!(reported.len(), 3000);
    assert!(exchange.take(true, 9 * SECOND_NS).is_empty());
}
