//! Clusters whose pods and Services also have IPv6.

use std::net::{IpAddr, Ipv4Addr};

use remuda_agent_kubernetes::Options;
use remuda_agent_kubernetes::translate::Reason;
use remuda_agent_model::action::{FrontendKey, frontend_address};
use serde_json::{Value, json};

use super::cluster::*;

const POD_IPS: [&str; 2] = ["10.244.2.2", "fd00:96::af4:202"];
const CLUSTER_IPS: [&str; 2] = ["10.96.0.9", "fd00:96::105"];
/// The last 32 bits of the IPv6 cluster IP.
const SHORT: &str = "0.0.1.5";

fn ranges(name: &str, cidrs: &[&str]) -> Value {
    object("ServiceCIDR", name, json!({ "spec": { "cidrs": cidrs } }))
}

fn dual_node(number: u8, ip6: &str) -> Value {
    let addresses = [format!("192.0.2.{number}"), ip6.into()].map(|ip| json!({ "type": "InternalIP", "address": ip }));
    let cidrs = [format!("10.244.{number}.0/24"), format!("fd00:244:{number}::/64")];
    with(node(number), json!({ "spec": { "podCIDRs": cidrs }, "status": { "addresses": addresses } }))
}

fn with_range(range: &str) -> Cluster {
    let mut cluster = Cluster::with(Options { is_dual_stack: true, ..options("n1") });
    cluster.put([ranges("kubernetes", &["10.96.0.0/16", range]), dual_node(1, "2001:db8::1")]);
    cluster
}

fn dual_stack() -> Cluster {
    with_range("fd00:96::/112")
}

fn web(ips: &[&str], spec: Value) -> Value {
    service("web", ips[0], with(json!({ "clusterIPs": ips }), spec))
}

fn slice6(endpoints: Vec<Value>) -> Value {
    with(slice("web-six", 8086, endpoints), json!({ "addressType": "IPv6" }))
}

fn with_node_port() -> Value {
    json!({ "type": "NodePort", "ports": [{ "port": 80, "protocol": "TCP", "nodePort": 30080 }] })
}

#[test]
fn the_prefix_surrounds_the_service_range_and_nodes_serve_their_ipv6_addresses() {
    let mut cluster = dual_stack();
    let host = &cluster.desired().host;
    assert_eq!(host.prefix6, "fd00:96::".parse().ok());
    assert_eq!(host.vip_pools, ["10.96.0.0/16".parse().unwrap(), "0.0.0.0/16".parse().unwrap()]);
    assert_eq!(host.hosts6, [("2001:db8::1".parse().unwrap(), host.node_id)]);
    assert_eq!(cluster.take_warnings(), []);

    cluster.put([ranges("near", &["fd00:96::1:0/112"]), ranges("far", &["fd00:97::/112"])]);
    assert_eq!(cluster.desired().host.vip_pools[2], "0.1.0.0/16".parse().unwrap());
    assert_eq!(cluster.take_warnings(), [("far".into(), Reason::UnsupportedAddress)]);
    cluster.put([dual_node(2, "fd00:96::1:0:1")]);
    assert_eq!((cluster.take_warnings(), cluster.assignment().nodes.len()), (vec![], 3));
    cluster.put([dual_node(2, "fd00:96::ffff:1")]);
    assert_eq!(cluster.take_warnings(), [("n2".into(), Reason::AddressConflict)]);
}

#[test]
fn a_first_range_without_a_prefix_is_a_problem() {
    for range in ["fd00:96::/64", "fd00:96::a60:0/112", "fe80::/112", "::/112"] {
        let cluster = with_range(range);
        assert!(!cluster.has_assignment() && cluster.translator.problem().unwrap().contains(range), "{range}");
    }
    let single = Cluster::with(Options { is_dual_stack: true, ..options("n1") });
    assert!(single.translator.problem().unwrap().contains("--service-cidr6"));
    let service_cidr6 = "fd00:96::/108".parse().ok();
    let configured = Cluster::with(Options { is_dual_stack: true, service_cidr6, ..options("n1") });
    assert_eq!(configured.desired().host.vip_pools[1], "0.0.0.0/12".parse().unwrap());
}

#[test]
fn each_cluster_ip_leads_to_the_endpoints_of_its_family() {
    let mut cluster = dual_stack();
    cluster.put([web(&CLUSTER_IPS, json!({})), slice("web-four", 8084, vec![ready("10.244.3.3")])]);
    assert_eq!(cluster.targets(vip(SHORT, TCP, 80)), [""; 0]);
    cluster.put([slice6(vec![ready(POD_IPS[1]), ready("2001:db8::1")])]);
    assert_eq!(cluster.targets(vip(CLUSTER_IPS[0], TCP, 80)), ["10.244.3.3:8084"]);
    assert_eq!(cluster.targets(vip(SHORT, TCP, 80)), [format!("{}:8086", POD_IPS[0])]);
    assert_eq!(cluster.take_warnings(), [("default/web".into(), Reason::UnsupportedBackend)]);

    cluster.put([web(&CLUSTER_IPS[..1], json!({}))]);
    assert!(!cluster.has(vip(SHORT, TCP, 80)) && cluster.assignment().services.len() == 1);
}

#[test]
fn without_the_option_an_ipv6_cluster_ip_gets_a_warning_and_the_other_works() {
    let mut cluster = Cluster::new();
    cluster.put([web(&CLUSTER_IPS, json!({})), slice("web-four", 8084, vec![ready(POD_IPS[0])])]);
    cluster.put([slice6(vec![ready(POD_IPS[1])])]);
    assert_eq!(cluster.take_warnings(), [("default/web".into(), Reason::UnsupportedAddress)]);
    assert_eq!((cluster.desired().host.prefix6, cluster.desired().backends.len()), (None, 1));
}

#[test]
fn a_node_port_serves_only_the_families_of_its_service() {
    for (ips, ranges, port) in
        [(&CLUSTER_IPS[..], "", 8084), (&CLUSTER_IPS[..1], "0.0.0.0/0", 8084), (&CLUSTER_IPS[1..], "::/0", 8086)]
    {
        let mut cluster = dual_stack();
        let slices = [slice("web-four", 8084, vec![ready(POD_IPS[0])]), slice6(vec![ready(POD_IPS[1])])];
        cluster.put(slices.into_iter().chain([web(ips, with_node_port())]));
        assert_eq!(cluster.outside_targets(node_port(30080)), [format!("{}:{port}", POD_IPS[0])]);
        let found = &cluster.frontend(node_port(30080)).settings.ranges;
        assert_eq!(found.iter().map(ToString::to_string).collect::<String>(), ranges);
    }
}

#[test]
fn external_ipv6_addresses_are_served_unless_they_are_inside_or_the_service_lacks_the_family() {
    let key = |ip: &str| FrontendKey::External { ip: frontend_address(ip.parse().unwrap()), protocol: TCP, port: 80 };
    let (mut cluster, spec) = (dual_stack(), json!({ "externalIPs": ["2001:db8:1::80", "2001:db8::1", POD_IPS[1]] }));
    cluster.put([web(&CLUSTER_IPS, spec.clone())]);
    assert_eq!(cluster.desired().host.dedicated6, ["2001:db8:1::80".parse::<IpAddr>().unwrap()]);
    assert!(cluster.has(key("2001:db8:1::80")) && cluster.has(key("2001:db8::1")) && !cluster.has(key(POD_IPS[1])));
    assert_eq!(cluster.take_warnings(), [("default/web".into(), Reason::UnsupportedAddress)]);

    cluster.put([web(&CLUSTER_IPS[..1], spec)]);
    assert!(cluster.desired().host.dedicated6.is_empty() && !cluster.has(key("2001:db8::1")));
}

#[test]
fn a_pod_that_leaves_an_ipv6_slice_drains() {
    let mut cluster = dual_stack();
    let endpoint = with(ready(POD_IPS[1]), json!({ "targetRef": { "name": "a" } }));
    cluster.put([web(&CLUSTER_IPS[1..], json!({})), pod("a", POD_IPS[0], json!({})), slice6(vec![endpoint])]);
    cluster.put([slice6(vec![])]);
    let backends = cluster.desired().backends.values().map(|backend| (backend.ip, backend.draining));
    assert_eq!(backends.collect::<Vec<_>>(), [(Ipv4Addr::new(10, 244, 2, 2), true)]);
}

#[test]
fn a_load_balancer_with_only_ipv6_is_told_that_the_pool_cannot_serve_it() {
    let mut cluster = Cluster::with(Options { is_dual_stack: true, ..pool_options("n1", 200, 201) });
    cluster.put([ranges("kubernetes", &["10.96.0.0/16", "fd00:96::/112"])]);
    cluster.put([web(&CLUSTER_IPS[1..], json!({ "type": "LoadBalancer" }))]);
    assert_eq!(cluster.take_warnings(), [("default/web".into(), Reason::UnsupportedAddress)]);
    assert_eq!(cluster.translator.status_write(), None);
}

#[test]
fn short_forms_get_no_kernel_route_and_leave_out_the_unspecified_address() {
    let mut cluster = dual_stack();
    let desired = cluster.desired();
    assert!(desired.host.ipv4_pools().map(|pool| pool.to_string()).eq(["10.244.0.0/16", "10.96.0.0/16"]));
    let is_routed = |ip: &str| desired.routes.keys().any(|range| range.contains(ip.parse().unwrap()));
    assert_eq!(
        ["0.0.0.0", "0.0.0.1", SHORT, "0.0.255.255", "0.1.0.0"].map(is_routed),
        [false, true, true, true, false]
    );
    cluster.put([web(&["fd00:96::"], json!({}))]);
    assert_eq!(cluster.take_warnings(), [("default/web".into(), Reason::UnsupportedAddress)]);
}

#[test]
fn a_service_cannot_fill_the_map_of_ipv6_addresses_or_name_the_hash_of_one() {
    let mut cluster = dual_stack();
    let hash = frontend_address("2001:db8::1".parse().unwrap());
    let ips: Vec<String> = (1..100).map(|n| format!("2001:db8:1::{n}")).chain([hash.to_string()]).collect();
    cluster.put([web(&CLUSTER_IPS, json!({ "externalIPs": ips }))]);
    assert_eq!(cluster.desired().host.dedicated6.len(), 64);
    assert!(!cluster.has(FrontendKey::External { ip: hash, protocol: TCP, port: 80 }));
    assert_eq!(cluster.take_warnings(), [(); 2].map(|()| ("default/web".to_owned(), Reason::UnsupportedAddress)));
}

#[test]
fn a_service_whose_address_is_beyond_the_limit_of_the_cluster_gets_a_warning() {
    let numbered = |number: u8| {
        let ips: Vec<String> = (1..=64).map(|n| format!("2001:db8:1:{number:x}::{n}")).collect();
        let cluster_ip = format!("fd00:96::1{number:02x}");
        service(&format!("s{number}"), &cluster_ip, json!({ "clusterIPs": [cluster_ip], "externalIPs": ips }))
    };
    let mut cluster = dual_stack();
    cluster.put((1..=128).map(numbered));
    assert_eq!((cluster.desired().host.dedicated6.len(), cluster.take_warnings()), (8192, vec![]));
    cluster.put([numbered(0)]);
    assert_eq!(cluster.take_warnings(), [("default/s128".into(), Reason::UnsupportedAddress)]);
}
