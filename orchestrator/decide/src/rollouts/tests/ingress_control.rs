//! Start-first updates of global services.

use remuda_api::spec::{ServiceMode, ServiceSpec, StackSpec};
use remuda_api::update::{UpdateOrder, UpdateSpec};

use crate::reconcile::reconcile;
use crate::reconcile::tests::{add_host, check_ids, everyone_reports, fleet, service, settle};
use crate::rollouts::revisions;
use crate::stack::declare;
use crate::state::{Phase, State};

const STACK: &str = "edge";
const SERVICE: &str = "proxy";

fn three_hosts(may_overlap: bool) -> State {
    let mut state = fleet();
    (1..=3).for_each(|n| add_host(&mut state, n));
    let update = UpdateSpec { order: UpdateOrder::StartFirst, monitor_ms: 0, ..UpdateSpec::default() };
    let spec = ServiceSpec { mode: ServiceMode::Global, update, may_overlap, ..service(1, 0, None) };
    let services = [(SERVICE.to_owned(), spec)].into();
    declare::stack(&mut state, &StackSpec { name: STACK.into(), services, ..StackSpec::default() }, false).unwrap();
    settle(&mut state);
    state
}

#[test]
fn without_may_overlap_a_host_never_has_two_containers() {
    let mut state = three_hosts(false);
    let proxy = state.service(STACK, SERVICE).unwrap().clone();
    state.revision += 1;
    revisions::restart(&mut state, &proxy).unwrap();
    for second in 1..120 {
        state.revision += 1;
        reconcile(&mut state, second * 1_000);
        assert_eq!(state.containers.len(), 3, "after {second} s: {:#?}", state.containers);
        everyone_reports(&mut state);
    }
    assert_eq!(state.services[&proxy.id].rollout.phase, Phase::Settled);
}

#[test]
fn every_host_has_a_serving_proxy_throughout_an_update() {
    let mut state = three_hosts(true);
    let old: Vec<u32> = state.containers.values().map(|container| container.endpoint_id).collect();
    let proxy = state.service(STACK, SERVICE).unwrap().clone();
    state.revision += 1;
    revisions::restart(&mut state, &proxy).unwrap();
    for second in 1..40 {
        state.revision += 1;
        reconcile(&mut state, second * 1_000);
        check_ids(&state);
        for node_id in state.nodes.keys() {
            let is_served = state.containers.values().any(|c| c.node_id == *node_id && c.is_serving());
            assert!(is_served, "host {node_id} after {second} s: {:#?}", state.containers);
        }
        everyone_reports(&mut state);
    }
    let mut replicas: Vec<u32> = state.containers.values().map(|container| container.replica()).collect();
    replicas.sort_unstable();
    assert_eq!((replicas, state.services[&proxy.id].rollout.phase), (vec![1, 2, 3], Phase::Settled));
    assert!(state.containers.values().all(|container| !old.contains(&container.endpoint_id)));
}
