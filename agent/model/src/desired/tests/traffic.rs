//! How frontends choose, answer and allow, as their service asks.

use super::*;
use crate::action::{FrontendSettings, Policy};

/// The two hosts with service `web` asking for this.
fn asking(ask: impl FnOnce(&mut remuda_api::assignment::Service)) -> Assignment {
    let mut assignment = two_hosts();
    ask(&mut assignment.services[0]);
    assignment
}

fn settings(desired: &Desired, key: FrontendKey) -> FrontendSettings {
    desired.frontends[&key].settings.clone()
}

const PUBLISHED: FrontendKey = FrontendKey::Published { protocol: 6, port: 8080 };
const VIP: FrontendKey = FrontendKey::Vip(Ipv4Addr::new(10, 43, 0, 1));

#[test]
fn what_a_service_asks_for_reaches_its_frontends_and_what_is_about_outside_only_those() {
    let desired = ok(&asking(|service| {
        (service.balance, service.affinity_s, service.dsr) = ("source".into(), 60, true);
        service.source_ranges = words(&["203.0.113.0/24", "2001:db8::/32", "198.51.100.7/32", "203.0.113.0/24"]);
    }));
    let ranges =
        ["198.51.100.7/32", "203.0.113.0/24", "2001:db8::/32"].map(|range| range.parse().expect("a range")).to_vec();
    let outside =
        FrontendSettings { policy: Policy::Source, affinity_s: 60, dsr: true, ranges, ..FrontendSettings::default() };
    assert_eq!(settings(&desired, PUBLISHED), outside);
    let inside = FrontendSettings { dsr: false, ranges: Vec::new(), ..outside };
    assert_eq!(settings(&desired, VIP), inside);
}

#[test]
fn a_client_rate_applies_to_published_and_host_ports_but_not_to_the_vip() {
    let mut assignment = asking(|service| service.client_rate = 50);
    let port = assignment.services[0].ports[0].clone();
    assignment.containers[0].host_ports =
        vec![remuda_api::assignment::ServicePort { mode: "host".into(), published: 9090, frontend_id: 0, ..port }];
    let (desired, host_port) = (ok(&assignment), FrontendKey::HostPort { protocol: 6, port: 9090 });
    assert_eq!([PUBLISHED, host_port, VIP].map(|key| settings(&desired, key).client_rate), [50, 50, 0]);
}

#[test]
fn every_word_for_a_policy_is_known_and_one_of_a_newer_server_is_the_default() {
    for balance in remuda_api::traffic::Balance::all() {
        let desired = ok(&asking(|service| service.balance = balance.name().into()));
        let name = format!("{:?}", settings(&desired, VIP).policy);
        assert_eq!(name, format!("{balance:?}"));
    }
    let desired = ok(&asking(|service| service.balance = "by-weather".into()));
    assert_eq!(settings(&desired, VIP).policy, Policy::Default);
}

#[test]
fn a_range_that_is_none_is_refused_and_so_is_an_external_address_that_is_none() {
    let mut assignment = asking(|service| service.source_ranges = words(&["203.0.113.1/24"]));
    assignment.environment.as_mut().expect("told").external_ips = words(&["nowhere"]);
    let said = refusals(&assignment);
    for field in ["source_ranges", "external_ips"] {
        assert!(said.iter().any(|line| line.contains(field)), "{field}: {said:?}");
    }
}

#[test]
fn an_external_address_is_nobodys_even_while_a_host_holds_it() {
    let mut assignment = two_hosts();
    assignment.environment.as_mut().expect("told").external_ips = words(&["203.0.113.10", "192.0.2.77"]);
    assignment.nodes[1].frontend_ips.push("192.0.2.77".into());
    let external = &mut assignment.environment.as_mut().expect("told").external_ips;
    external.push("2001:db8::10".into());
    let desired = ok(&assignment);
    for ip in [[203, 0, 113, 10], [192, 0, 2, 77]] {
        assert_eq!(desired.routes[&Ipv4Network::from(Ipv4Addr::from(ip))], Route::External);
    }
    assert_eq!(desired.host.external6, ["2001:db8::10".parse::<std::net::Ipv6Addr>().expect("an address")]);
}

#[test]
fn a_local_frontend_of_a_host_without_containers_refuses_at_once() {
    let assignment = asking(|service| service.balance = "local".into());
    let units = web_1(UnitState::Running { pid: 9 }, 1);
    let chosen = |assignment: &Assignment| {
        let desired = ok(assignment);
        let near = desired.without(&desired.unlisted(&units), &units);
        (near.frontends[&PUBLISHED].backends.clone(), near.frontends[&VIP].backends.clone())
    };
    assert_eq!(chosen(&assignment), (vec![11], vec![11]));
    let mut stopped = assignment;
    stopped.endpoints[0].serving = false;
    assert_eq!(chosen(&stopped), (vec![], vec![]));
}
