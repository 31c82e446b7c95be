//! Backend-only endpoints, and ports at external addresses.

use remuda_api::assignment::{Assignment, Endpoint, Service, ServicePort};

use crate::action::{FrontendKey, Route, frontend_address};
use crate::attached_names::endpoint_id;
use crate::desired::fixtures::two_hosts;
use crate::desired::{Desired, desired, desired_after};
use crate::told::Told;

const GROUP: u32 = 900;

fn backend(id: u32, node_id: u32, ip: &str) -> Endpoint {
    let (name, ip) = (format!("default/pod#{id}"), ip.to_owned());
    Endpoint { id, name, service_id: GROUP, node_id, ip, serving: true, is_backend_only: true, ..Endpoint::default() }
}

fn service(id: u32, external_ip: &str) -> Service {
    let port = ServicePort {
        protocol: "tcp".into(),
        mode: "ingress".into(),
        published: 80,
        target: 8000,
        frontend_id: id + 1000,
        backend_services: vec![GROUP],
        external_ip: external_ip.into(),
        ..ServicePort::default()
    };
    Service { id, name: format!("s{id}"), kind: "balancer".into(), ports: vec![port], ..Service::default() }
}

fn key(ip: &str) -> FrontendKey {
    FrontendKey::External { ip: ip.parse().unwrap(), protocol: 6, port: 80 }
}

/// Backend 501 is on this host, 502 on the other one and 503 outside the fleet.
fn cluster() -> Assignment {
    let mut assignment = two_hosts();
    assignment.node_id = 1;
    assignment.services.extend([service(801, "198.51.100.1"), service(802, "198.51.100.2")]);
    assignment.endpoints.extend([
        backend(501, 1, "10.42.0.50"),
        backend(502, 2, "10.42.0.100"),
        backend(503, 0, "203.0.113.9"),
    ]);
    assignment.sort();
    assignment
}

fn outside(desired: &Desired) -> (Vec<u32>, Vec<u32>) {
    let members = desired.frontends[&key("198.51.100.1")].settings.outside.clone().unwrap();
    (members.backends, members.draining)
}

#[test]
fn two_services_use_one_port_at_different_external_addresses() {
    let desired = desired(&cluster(), &[]).unwrap();
    for (ip, id) in [("198.51.100.1", 1801), ("198.51.100.2", 1802)] {
        assert_eq!(desired.frontends[&key(ip)].id, id);
        assert_eq!(desired.routes[&ip.parse().unwrap()], Route::Dedicated);
    }
    assert!(!desired.host.published.contains(&(6, 80)), "the host keeps its own port 80");
}

#[test]
fn an_external_ipv6_address_is_dedicated_without_an_ipv4_route() {
    let (before, mut after) = (cluster(), cluster());
    after.services.push(service(803, "2001:db8::80"));
    let (ip, after) = ("2001:db8::80".parse::<std::net::Ipv6Addr>().unwrap(), desired(&after, &[]).unwrap());
    assert_eq!(after.frontends[&key(&frontend_address(ip.into()).to_string())].id, 1803);
    assert_eq!((&after.host.dedicated6[..], &after.routes), (&[ip][..], &desired(&before, &[]).unwrap().routes));
}

#[test]
fn the_route_of_an_external_address_follows_its_ports_in_a_delta() {
    let (before, mut after) = (cluster(), cluster());
    after.generation += 1;
    after.services.retain(|service| service.id != 802);
    after.services.push(service(803, "198.51.100.3"));
    let told = Told::from(before.clone());
    let next =
        desired_after(&desired(&before, &[]).unwrap(), &told, &told.after(before.delta_to(&after)).unwrap(), &[]);
    assert_eq!(next, desired(&after, &[]));
}

#[test]
fn several_backends_share_an_address_and_other_hosts_name_them_by_it() {
    let mut assignment = cluster();
    assignment.endpoints.push(backend(504, 1, "10.42.0.50"));
    let desired = desired(&assignment, &[]).unwrap();
    let ids = [501, 504].map(|id| desired.backends[&id].endpoint_id);
    assert_eq!(ids, [endpoint_id([10, 42, 0, 50].into()); 2]);
}

#[test]
fn without_a_table_outside_clients_are_not_sent_to_a_backend_outside_the_fleet() {
    let desired = desired(&cluster(), &[]).unwrap();
    assert_eq!(desired.frontends[&key("198.51.100.1")].backends, [501, 502, 503]);
    assert_eq!(outside(&desired), (vec![501, 502], vec![]));
}

#[test]
fn a_local_port_of_a_vip_drops_its_clients_only_if_other_hosts_have_backends() {
    let mut assignment = cluster();
    let port = ServicePort { source: 80, published: 0, is_local: true, ..service(0, "").ports.remove(0) };
    assignment.services.push(Service { vip: "10.43.7.7".into(), ports: vec![port], ..service(803, "") });
    let key = FrontendKey::VipPort { ip: [10, 43, 7, 7].into(), protocol: 6, port: 80 };
    for (removed, backends, is_elsewhere) in [(503, vec![501], false), (501, vec![], true), (502, vec![], false)] {
        assignment.endpoints.retain(|endpoint| endpoint.id != removed);
        let desired = desired(&assignment, &[]).unwrap();
        let frontend = &desired.frontends[&key];
        assert_eq!((&frontend.backends, frontend.settings.is_elsewhere), (&backends, is_elsewhere));
    }
}

#[test]
fn a_local_port_falls_back_to_a_draining_backend_only_while_that_runs() {
    let mut assignment = cluster();
    assignment.services.iter_mut().flat_map(|service| &mut service.ports).for_each(|port| port.is_local = true);
    let mut with_local = |serving: bool, is_running: bool| {
        let local = assignment.endpoints.iter_mut().find(|endpoint| endpoint.id == 501).unwrap();
        (local.serving, local.draining, local.is_running) = (serving, !serving, is_running);
        outside(&desired(&assignment, &[]).unwrap())
    };
    assert_eq!(with_local(true, true), (vec![501], vec![]));
    assert_eq!(with_local(false, true), (vec![501], vec![]));
    assert_eq!(with_local(false, false), (vec![], vec![501]));
}
