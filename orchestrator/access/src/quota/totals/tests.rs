use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::scaling::{Autoscale, Overlap, Schedule};
use remuda_api::spec::{BalancerSpec, PortSpec, ServiceMode};
use remuda_decide::state::{Node, Rest, Stack};

use super::*;

fn service(scale: u32, spec: ServiceSpec) -> Service {
    Service { scale, spec, ..Service::default() }
}

fn plain(scale: u32) -> Service {
    service(scale, ServiceSpec::default())
}

fn with_variable(scale: u32, value: &str) -> Service {
    let environment = [("VALUE".to_owned(), value.to_owned())].into();
    service(scale, ServiceSpec { environment, templates: true, ..ServiceSpec::default() })
}

fn with_ports(scale: u32, count: usize) -> Service {
    service(scale, ServiceSpec { ports: vec![PortSpec::default(); count], ..ServiceSpec::default() })
}

/// An environment with 1,000 hosts. The services are `s1`, `s2` and so on, in stack `shop`.
fn environment(services: Vec<Service>) -> State {
    let mut state = State::default();
    Arc::make_mut(&mut state.fleet).environment = "default".into();
    state.nodes.extend((1..=1_000).map(|id| (id, Arc::new(Node::default()))));
    for (id, service) in (1..).zip(services) {
        state.services.insert(id, Arc::new(Service { id, stack: "shop".into(), name: format!("s{id}"), ..service }));
    }
    state
}

#[track_caller]
fn assert_rejected(state: &State, expected: &str) {
    let message = check(&State::default(), state).expect("an error").message;
    assert!(message.contains(expected), "{message}");
}

#[test]
fn twice_the_supported_size_is_accepted() {
    let value = format!("{}{}", "x".repeat(3_000), r#"{{.Task.Slot}} {{index .Service.Labels "tier"}}"#);
    assert_eq!(check(&State::default(), &environment(vec![with_variable(20, &value); 3_000])), None);
}

#[test]
fn every_source_of_containers_counts() {
    let autoscale = Some(Box::new(Autoscale { max: 1_000, ..Autoscale::default() }));
    let schedule = Some(Box::new(Schedule { overlap: Overlap::Allow, ..Schedule::default() }));
    for services in [
        vec![plain(1_000)],
        vec![Service { rest: Some(Rest::NotStarted), ..plain(1_000) }],
        vec![service(0, ServiceSpec { mode: ServiceMode::Global, ..ServiceSpec::default() })],
        vec![service(1, ServiceSpec { autoscale, ..ServiceSpec::default() })],
        vec![service(100, ServiceSpec { job: true, schedule, ..ServiceSpec::default() })],
        vec![service(500, ServiceSpec { sidekicks: vec!["s2".into()], ..ServiceSpec::default() }), plain(1)],
    ] {
        let with = |others: u32| environment(services.iter().cloned().chain([plain(others)]).collect());
        assert_eq!(check(&State::default(), &with(99_000)), None);
        assert_rejected(&with(99_001), "containers: 100001 requested");
    }
}

#[test]
fn services_and_ports_are_limited_without_replicas() {
    assert_rejected(&environment(vec![plain(0); 10_001]), "for services: 10001 requested");
    assert_rejected(&environment(vec![with_ports(0, 16_000); 7]), "for ports: 112000 requested");
    let mut balancer = with_ports(0, 1_000);
    balancer.spec.balancer = Some(BalancerSpec::default());
    assert_rejected(&environment(vec![balancer; 6]), "for load balancer ports: 6000 requested");
}

#[test]
fn large_values_and_templates_count_for_each_container() {
    let large = "x".repeat(20_000);
    let mut label = with_variable(30_000, "{{.Service.Labels.a}}{{.Service.Labels.a}}");
    label.spec.service_labels.insert("a".into(), "x".repeat(8_000));
    for service in [
        with_variable(30_000, &large),
        with_variable(40_000, r#"{{printf "%16000s" ""}}"#),
        with_variable(5_000, "{{range .Service.Labels}}text{{end}}"),
        label,
    ] {
        assert_rejected(&environment(vec![service]), "the size of all container specs");
    }
}

#[test]
fn volume_options_count_for_each_mount() {
    let mut web = plain(1_000);
    web.spec.engine.mounts = vec![Mount { kind: "volume".into(), source: "data".into(), ..Mount::default() }; 100];
    let before = environment(vec![web]);
    assert_eq!(check(&State::default(), &before), None);
    let volume = VolumeSpec { driver_options: [("o".to_owned(), "x".repeat(10_000))].into(), ..VolumeSpec::default() };
    let stack = Stack { name: "shop".into(), volumes: [("data".to_owned(), volume)].into(), ..Stack::default() };
    let mut after = before.clone();
    after.stacks.insert("shop".into(), Arc::new(stack));
    assert!(check(&before, &after).expect("an error").message.contains("the size of all container specs"));
}

#[test]
fn only_host_ports_count_for_each_container() {
    let mut media = with_ports(1_000, 16_000);
    assert_eq!(check(&State::default(), &environment(vec![media.clone()])), None);
    media.spec.ports.iter_mut().for_each(|port| port.mode = PublishMode::Host);
    assert_rejected(&environment(vec![media]), "the size of all container specs");
}

#[test]
fn a_total_above_its_limit_can_stay_or_shrink_but_not_grow() {
    let with = |scale: u32| environment(vec![plain(100_000), plain(scale)]);
    assert_eq!(check(&with(50), &with(50)), None);
    assert_eq!(check(&with(50), &with(49)), None);
    let message = check(&with(50), &with(51)).expect("an error").message;
    assert!(message.contains("100051 requested in total, 100050 in use, limit 100000"), "{message}");
}
