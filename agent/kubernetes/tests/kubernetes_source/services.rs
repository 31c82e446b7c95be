//! Services of every type.

use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::{HealthCheck, Reason};
use remuda_agent_model::action::{FrontendKey, Policy};
use serde_json::{Value, json};

use super::cluster::*;

const VIP: &str = "10.96.0.20";
const HERE: &str = "10.244.1.2";
const THERE: &str = "10.244.2.2";

fn web(spec: Value, endpoints: Vec<Value>) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.put([service("web", VIP, spec), slice("web-a", 8080, endpoints)]);
    cluster
}

fn node_port_spec(rest: Value) -> Value {
    with(json!({ "type": "NodePort", "ports": [{ "port": 80, "nodePort": 30080 }] }), rest)
}

fn balancer(spec: Value, ingress: Value) -> Value {
    let spec = node_port_spec(with(json!({ "type": "LoadBalancer" }), spec));
    with(service("web", VIP, spec), json!({ "status": { "loadBalancer": { "ingress": ingress } } }))
}

fn at_8080(ips: &[&str]) -> Vec<String> {
    ips.iter().map(|ip| format!("{ip}:8080")).collect()
}

#[test]
fn a_cluster_ip_leads_to_the_ready_endpoints_and_refuses_other_ports() {
    let cluster = web(json!({}), vec![ready(HERE), json!({ "addresses": [THERE] }), unready("10.244.3.2")]);
    assert_eq!(cluster.targets(vip(VIP, TCP, 80)), at_8080(&[HERE, THERE]));
    assert!(cluster.targets(FrontendKey::Vip(VIP.parse().unwrap())).is_empty() && !cluster.has(vip(VIP, UDP, 80)));
}

#[test]
fn a_service_without_endpoints_has_an_empty_frontend() {
    let mut cluster = web(node_port_spec(json!({})), vec![ready(HERE)]);
    cluster.put([with(slice("web-a", 80, vec![]), json!({ "ports": null, "endpoints": null }))]);
    assert!(cluster.targets(vip(VIP, TCP, 80)).is_empty() && cluster.targets(node_port(30080)).is_empty());
    assert_eq!((cluster.assignment().endpoints, cluster.assignment().rings), (vec![], vec![]));
}

#[test]
fn ports_are_matched_by_name_and_share_their_backends() {
    let ports = |web, dns| json!({ "ports": [{ "name": "web", "port": web }, { "name": "dns", "port": dns, "protocol": "UDP" }] });
    let mut cluster = Cluster::new();
    cluster.put([service("web", VIP, ports(80, 53)), with(slice("web-a", 1, vec![ready(HERE)]), ports(8080, 5353))]);
    assert_eq!(cluster.targets(vip(VIP, TCP, 80)), ["10.244.1.2:8080"]);
    assert_eq!(cluster.targets(vip(VIP, UDP, 53)), ["10.244.1.2:5353"]);
    assert_eq!(cluster.desired().backends.len(), 1);
}

#[test]
fn a_named_target_port_can_differ_between_pods() {
    let mut cluster = web(node_port_spec(json!({})), vec![ready(HERE)]);
    cluster.put([slice("web-b", 9090, vec![ready(THERE)])]);
    for key in [vip(VIP, TCP, 80), node_port(30080)] {
        assert_eq!(cluster.targets(key), ["10.244.1.2:8080", "10.244.2.2:9090"]);
    }
}

#[test]
fn an_endpoint_in_two_slices_counts_once_and_a_pod_can_serve_two_services() {
    let mut cluster = web(json!({}), vec![unready(HERE)]);
    cluster.put([slice("web-b", 8080, vec![ready(HERE)])]);
    cluster.put([service("api", "10.96.0.21", json!({})), slice("api-a", 1, vec![unready(HERE), ready(THERE)])]);
    assert_eq!(cluster.targets(vip(VIP, TCP, 80)), at_8080(&[HERE]));
    assert_eq!(cluster.targets(vip("10.96.0.21", TCP, 80)), ["10.244.2.2:1"]);
}

#[test]
fn a_slice_that_changes_its_service_leaves_the_old_one() {
    let mut cluster = web(json!({}), vec![ready(HERE)]);
    let moved = json!({ "metadata": { "labels": { "kubernetes.io/service-name": "api" } } });
    cluster.put([service("api", "10.96.0.21", json!({})), with(slice("web-a", 8080, vec![ready(HERE)]), moved)]);
    assert!(cluster.targets(vip(VIP, TCP, 80)).is_empty());
    assert_eq!(cluster.targets(vip("10.96.0.21", TCP, 80)), at_8080(&[HERE]));
}

#[test]
fn terminating_endpoints_drain_and_serve_only_if_none_is_ready() {
    let mut cluster = web(node_port_spec(json!({})), vec![ready(HERE), terminating(THERE)]);
    let frontend = cluster.frontend(node_port(30080));
    assert_eq!(cluster.targets(frontend.key), at_8080(&[HERE]));
    assert_eq!(cluster.addresses(frontend, &frontend.draining), at_8080(&[THERE]));
    cluster.put([slice("web-a", 8080, vec![unready(HERE), terminating(THERE)])]);
    assert_eq!(
        [cluster.targets(node_port(30080)), cluster.targets(vip(VIP, TCP, 80))],
        [at_8080(&[THERE]), at_8080(&[THERE])]
    );
}

#[test]
fn an_unready_udp_endpoint_is_removed_so_that_its_flows_move() {
    let ports = json!({ "ports": [{ "port": 53, "protocol": "UDP" }] });
    let mut cluster = Cluster::new();
    cluster
        .put([service("dns", VIP, ports.clone()), with(slice("dns-a", 1, vec![ready(HERE), unready(THERE)]), ports)]);
    assert_eq!(cluster.desired().backends.values().map(|one| one.ip.to_string()).collect::<Vec<_>>(), [HERE]);
}

#[test]
fn a_service_without_a_selector_reaches_nodes_and_outside_addresses() {
    let plain = |ip| json!({ "addresses": [ip] });
    let mut cluster = web(json!({}), vec![plain("192.0.2.2"), plain("203.0.113.9")]);
    assert_eq!(cluster.targets(vip(VIP, TCP, 80)), at_8080(&["192.0.2.2", "203.0.113.9"]));
    assert_eq!(cluster.desired().backends.values().filter(|backend| backend.host_network).count(), 1);
    assert_eq!(cluster.take_warnings(), []);
    cluster.put([service("web", VIP, node_port_spec(json!({})))]);
    assert_eq!(cluster.outside_targets(node_port(30080)), at_8080(&["192.0.2.2", "203.0.113.9"]));
    assert_eq!(cluster.take_warnings(), []);
    cluster.put([slice("web-a", 8080, vec![plain("192.0.2.2"), plain(VIP)])]);
    assert_eq!(cluster.outside_targets(node_port(30080)), at_8080(&["192.0.2.2"]));
    assert_eq!(cluster.take_warnings(), [("default/web".into(), Reason::UnsupportedBackend)]);
}

#[test]
fn the_internal_policy_local_binds_only_the_cluster_ip() {
    let spec = node_port_spec(json!({ "internalTrafficPolicy": "Local" }));
    let mut cluster = web(spec, vec![ready(HERE), ready(THERE)]);
    assert_eq!(cluster.targets(vip(VIP, TCP, 80)), at_8080(&[HERE]));
    assert_eq!(cluster.outside_targets(node_port(30080)), at_8080(&[HERE, THERE]));
    cluster.put([slice("web-a", 8080, vec![terminating(HERE), ready(THERE)])]);
    assert_eq!(cluster.targets(vip(VIP, TCP, 80)), at_8080(&[HERE]));
    cluster.put([slice("web-a", 8080, vec![unready(HERE), ready(THERE)])]);
    assert!(cluster.targets(vip(VIP, TCP, 80)).is_empty());
}

#[test]
fn the_external_policy_local_binds_outside_clients_and_has_a_health_check() {
    let spec = json!({ "externalTrafficPolicy": "Local", "healthCheckNodePort": 31000 });
    let mut cluster = Cluster::new();
    cluster.put([
        balancer(spec, json!([{ "ip": "198.51.100.1" }])),
        slice("web-a", 8080, vec![ready(HERE), ready(THERE)]),
    ]);
    for key in [node_port(30080), external("198.51.100.1", 80)] {
        assert_eq!((cluster.outside_targets(key), cluster.targets(key)), (at_8080(&[HERE]), at_8080(&[HERE, THERE])));
    }
    assert_eq!(cluster.health_checks["default/web"], HealthCheck { port: 31000, local_endpoints: 1 });
    cluster.put([slice("web-a", 8080, vec![terminating(HERE), ready(THERE)])]);
    assert_eq!(cluster.outside_targets(node_port(30080)), at_8080(&[HERE]), "until the load balancer has noticed");
    assert_eq!(cluster.health_checks["default/web"].local_endpoints, 0);
    cluster.put([slice("web-a", 8080, vec![terminating(HERE)])]);
    assert_eq!(cluster.health_checks["default/web"].local_endpoints, 0);
    cluster.delete(Kind::Service, "default/web");
    assert!(cluster.health_checks.is_empty() && cluster.desired().frontends.is_empty());
}

#[test]
fn source_ranges_apply_only_to_the_addresses_of_the_load_balancer() {
    let spec =
        json!({ "loadBalancerSourceRanges": [" 203.0.113.7/24", "2001:db8::/32"], "externalIPs": ["198.51.100.9"] });
    let ingress = json!([{ "ip": "198.51.100.1" }, { "ip": "198.51.100.2", "ipMode": "Proxy" }, { "hostname": "lb" }]);
    let mut cluster = Cluster::new();
    cluster.put([balancer(spec, ingress.clone())]);
    let ranges = |cluster: &Cluster, key| {
        cluster.frontend(key).settings.ranges.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(ranges(&cluster, external("198.51.100.1", 80)), ["203.0.113.0/24"]);
    assert!(ranges(&cluster, external("198.51.100.9", 80)).is_empty() && ranges(&cluster, node_port(30080)).is_empty());
    assert!(!cluster.has(external("198.51.100.2", 80)), "a proxy receives its own traffic");
    let annotations = json!({ "service.beta.kubernetes.io/load-balancer-source-ranges": "nonsense" });
    cluster.put([with(balancer(json!({}), ingress), json!({ "metadata": { "annotations": annotations } }))]);
    assert_eq!(ranges(&cluster, external("198.51.100.1", 80)), ["0.0.0.0/32"], "an invalid range opens nothing");
    assert_eq!(cluster.take_warnings(), [("default/web".into(), Reason::UnsupportedAddress)]);
}

#[test]
fn services_share_a_port_number_on_different_nodes_until_a_node_port_takes_it() {
    let mut cluster = web(json!({ "externalIPs": ["192.0.2.1"] }), vec![ready(HERE)]);
    cluster.put([
        service("api", "10.96.0.21", json!({ "externalIPs": ["192.0.2.2"] })),
        slice("api-a", 8080, vec![ready(THERE)]),
    ]);
    let keys = ["192.0.2.1", "192.0.2.2"].map(|ip| external(ip, 80));
    assert_eq!(keys.map(|key| cluster.targets(key)), [at_8080(&[HERE]), at_8080(&[THERE])]);
    assert_eq!(cluster.take_warnings(), []);
    assert!(cluster.desired().host.published.contains(&(TCP, 80)), "outbound connections avoid the number");

    let spec = json!({ "type": "NodePort", "ports": [{ "port": 81, "nodePort": 80 }] });
    cluster.put([service("low", "10.96.0.22", spec)]);
    assert!(cluster.has(node_port(80)) && !keys.iter().any(|key| cluster.has(*key)));
    assert_eq!(cluster.take_warnings().len(), 2);
    cluster.delete(Kind::Service, "default/low");
    assert!(keys.iter().all(|key| cluster.has(*key)));
}

#[test]
fn the_older_service_keeps_a_contested_external_ip_until_it_is_deleted() {
    let spec = json!({ "externalIPs": ["198.51.100.1", "198.51.100.1"] });
    let mut cluster = web(spec.clone(), vec![ready(HERE)]);
    cluster.put([created(service("api", "10.96.0.21", spec), 5), slice("api-a", 8080, vec![ready(THERE)])]);
    assert_eq!(cluster.targets(external("198.51.100.1", 80)), at_8080(&[HERE]));
    assert_eq!(cluster.targets(vip("10.96.0.21", TCP, 80)), at_8080(&[THERE]));
    assert_eq!(cluster.take_warnings(), [("default/api".into(), Reason::AddressConflict)]);
    cluster.delete(Kind::Service, "default/web");
    assert_eq!(cluster.targets(external("198.51.100.1", 80)), at_8080(&[THERE]));
}

#[test]
fn a_reallocated_cluster_ip_and_node_port_go_to_the_newer_service() {
    let mut cluster = web(node_port_spec(json!({})), vec![ready(HERE)]);
    cluster.put([created(service("new", VIP, node_port_spec(json!({}))), 5), slice("new-a", 8080, vec![ready(THERE)])]);
    assert_eq!(
        [cluster.targets(node_port(30080)), cluster.targets(vip(VIP, TCP, 80))],
        [at_8080(&[THERE]), at_8080(&[THERE])]
    );
}

#[test]
fn session_affinity_is_by_source_with_its_timeout() {
    let spec = |seconds: u32| json!({ "sessionAffinity": "ClientIP", "sessionAffinityConfig": { "clientIP": { "timeoutSeconds": seconds } } });
    for (seconds, stored, warnings) in [(60, 60, 0), (86_400, 65_535, 1)] {
        let cluster = web(spec(seconds), vec![ready(HERE)]);
        let settings = &cluster.frontend(vip(VIP, TCP, 80)).settings;
        assert_eq!((settings.policy, settings.affinity_s, cluster.warnings.len()), (Policy::Source, stored, warnings));
    }
}

#[test]
fn topology_hints_count_if_every_ready_endpoint_has_one_and_some_is_for_this_node() {
    let hinted = |ip, field: &str, place: &str| with(ready(ip), json!({ "hints": { field: [{ "name": place }] } }));
    let cases = [
        (vec![hinted(HERE, "forZones", "b"), hinted(THERE, "forZones", "a")], vec![THERE]),
        (vec![hinted(HERE, "forNodes", "n1"), hinted(THERE, "forNodes", "n2")], vec![HERE]),
        (vec![hinted(HERE, "forZones", "b"), hinted(THERE, "forZones", "c")], vec![HERE, THERE]),
        (vec![hinted(HERE, "forZones", "a"), ready(THERE)], vec![HERE, THERE]),
    ];
    for (endpoints, expected) in cases {
        let mut cluster = web(node_port_spec(json!({})), endpoints);
        cluster.put([with(node(1), json!({ "metadata": { "labels": { "topology.kubernetes.io/zone": "a" } } }))]);
        assert_eq!(cluster.targets(vip(VIP, TCP, 80)), at_8080(&expected));
        assert_eq!(cluster.outside_targets(node_port(30080)), at_8080(&[HERE, THERE]), "all nodes must agree");
    }
}

#[test]
fn what_cannot_be_supported_gets_one_warning_and_affects_nothing_else() {
    let cases = [
        (
            json!({ "ports": [{ "port": 80 }, { "name": "s", "port": 9, "protocol": "SCTP", "nodePort": 30009 }] }),
            Reason::UnsupportedProtocol,
        ),
        (json!({ "clusterIPs": ["fd00::1", VIP] }), Reason::UnsupportedAddress),
        (json!({ "externalIPs": ["2001:db8::1"] }), Reason::UnsupportedAddress),
        (json!({ "externalIPs": [THERE] }), Reason::UnsupportedAddress),
        (json!({ "externalIPs": ["10.96.0.1"] }), Reason::UnsupportedAddress),
    ];
    for (spec, reason) in cases {
        let mut cluster = web(spec.clone(), vec![ready(THERE)]);
        cluster.put([slice("web-a", 8080, vec![ready(HERE)])]);
        assert_eq!(cluster.take_warnings(), [("default/web".into(), reason)], "{spec}");
        assert_eq!(
            (cluster.targets(vip(VIP, TCP, 80)), cluster.desired().frontends.len()),
            (at_8080(&[HERE]), 2),
            "{spec}"
        );
    }
    let mut cluster = Cluster::new();
    cluster.put([service("far", "172.20.0.1", json!({}))]);
    assert!(cluster.warnings[0].message.contains("--service-cidr") && cluster.desired().frontends.is_empty());
}

#[test]
fn some_services_have_names_but_no_frontend() {
    let mut cluster = Cluster::new();
    let foreign = json!({ "metadata": { "labels": { "service.kubernetes.io/service-proxy-name": "other" } } });
    cluster.put([
        service("headless", "None", json!({})),
        slice("headless-a", 80, vec![ready(HERE)]),
        service("alias", "", json!({ "type": "ExternalName", "externalName": "db.example.com." })),
        service("kube-dns", "10.96.0.10", json!({})),
        with(service("foreign", VIP, node_port_spec(json!({}))), foreign),
    ]);
    assert!(cluster.desired().frontends.is_empty() && cluster.desired().backends.is_empty());
    assert_eq!(cluster.service("alias").cluster_names.unwrap().external_name, "db.example.com");
    for (name, ip) in [("headless", HERE), ("kube-dns", "10.96.0.10"), ("foreign", VIP)] {
        assert_eq!(cluster.service(name).cluster_names.unwrap().targets[0].ip, ip);
    }
    assert_eq!(cluster.take_warnings(), []);
}

#[test]
fn a_headless_service_names_its_ready_endpoints_with_their_own_ports() {
    let ports = |port| json!({ "ports": [{ "name": "sql", "port": port }] });
    let endpoints = vec![with(ready(HERE), json!({ "hostname": "db-0" })), ready(THERE), unready("10.244.3.2")];
    let mut cluster = Cluster::new();
    cluster.put([service("db", "None", ports(1)), with(slice("db-a", 0, endpoints), ports(5432))]);
    let targets = cluster.service("db").cluster_names.unwrap().targets;
    let found: Vec<_> =
        targets.iter().map(|one| (&*one.ip, &*one.hostname, &*one.ports[0].name, one.ports[0].port)).collect();
    assert_eq!(found, [(HERE, "db-0", "sql", 5432), (THERE, "10-244-2-2", "sql", 5432)]);
}

#[test]
fn a_cluster_ip_has_its_unnamed_port_and_its_ready_endpoints_in_dns() {
    let endpoints = vec![with(ready(HERE), json!({ "hostname": "m" })), ready(THERE), unready("10.244.3.2")];
    let names = web(json!({}), endpoints).service("web").cluster_names.unwrap();
    let targets: Vec<_> = names.targets.iter().map(|one| (&*one.ip, &*one.ports[0].name, one.ports[0].port)).collect();
    assert_eq!(targets, [(VIP, "", 80)]);
    let found: Vec<_> = names.endpoints.iter().map(|one| (&*one.ip, &*one.hostname, one.ports.clone())).collect();
    assert_eq!(found, [(HERE, "m", vec![8080]), (THERE, "", vec![8080])]);
}
