//! Nodes and pods.

use remuda_agent_kubernetes::Options;
use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::Reason;
use serde_json::json;

use super::cluster::*;

fn names(cluster: &Cluster) -> Vec<String> {
    cluster.assignment().nodes.into_iter().map(|node| node.name).collect()
}

#[test]
fn all_nodes_agree_on_ids_and_on_the_hash_seed() {
    let first = Cluster::new();
    let (one, other) = (first.assignment(), first.restarted("n3", &[]).assignment());
    assert_eq!((&one.nodes, &one.environment, &one.fleet), (&other.nodes, &other.environment, &other.fleet));
    assert_eq!([one.own_node().unwrap().name.as_str(), other.own_node().unwrap().name.as_str()], ["n1", "n3"]);
    assert_eq!(first.desired().host.overlay_ip.to_string(), "10.244.1.1");
}

#[test]
fn a_node_comes_and_goes_without_changing_the_others() {
    let mut cluster = Cluster::new();
    cluster.put([service("web", "10.96.0.1", json!({})), slice("web-a", 80, vec![ready("10.244.2.5")])]);
    let delta = cluster.put([node(0)]).unwrap();
    assert_eq!((delta.nodes.len(), delta.services.len(), delta.endpoints.len()), (1, 0, 0));
    cluster.delete(Kind::Node, "n2");
    assert_eq!(names(&cluster), ["n0", "n1", "n3"]);
    assert!(cluster.targets(vip("10.96.0.1", TCP, 80)).is_empty());
    cluster.put([node(2)]);
    assert_eq!(cluster.targets(vip("10.96.0.1", TCP, 80)), ["10.244.2.5:80"]);
}

#[test]
fn nothing_is_sent_until_the_own_node_has_a_pod_cidr() {
    let mut cluster = Cluster::with(options("n9"));
    assert!(cluster.translator.problem().unwrap().contains("n9 does not exist"));
    cluster.put([with(node(9), json!({ "spec": { "podCIDRs": [] } })), service("web", "10.96.0.1", json!({}))]);
    assert!(cluster.translator.problem().unwrap().contains("--allocate-node-cidrs") && !cluster.has_assignment());
    cluster.put([node(9)]);
    assert_eq!((cluster.translator.problem(), cluster.assignment().services.len()), (None, 1));
}

#[test]
fn a_node_whose_own_object_is_deleted_keeps_its_network() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.delete(Kind::Node, "n1"), None);
    assert!(cluster.translator.problem().is_some());
    cluster.put([service("web", "10.96.0.1", json!({}))]);
    assert!(cluster.has(vip("10.96.0.1", TCP, 80)) && names(&cluster).len() == 3);
}

#[test]
fn a_new_pod_cidr_of_the_own_node_gives_a_full_assignment() {
    let mut cluster = Cluster::new();
    let open = policy("open", "{podSelector: {}, ingress: [{}]}");
    cluster.put([service("web", "10.96.0.1", json!({})), pod("a", "10.244.2.2", json!({})), open]);
    let before = cluster.assignment();
    cluster.put([with(node(1), json!({ "spec": { "podCIDRs": ["10.244.9.0/24"] } }))]);
    let after = cluster.assignment();
    assert_ne!(before.node_id, after.node_id);
    assert_eq!((before.services, before.endpoints), (after.services, after.endpoints));
    assert_eq!((before.identities, before.policies), (after.identities, after.policies));
}

#[test]
fn an_unusable_node_gets_a_warning_and_affects_no_other() {
    for (cidr, reason) in [
        ("172.16.0.0/24", Reason::UnsupportedAddress),
        ("fd00::/64", Reason::UnsupportedAddress),
        ("10.244.9.0/32", Reason::UnsupportedAddress),
        ("10.244.2.0/24", Reason::AddressConflict),
        ("10.244.2.128/25", Reason::AddressConflict),
        ("10.244.0.0/22", Reason::AddressConflict),
    ] {
        let mut cluster = Cluster::new();
        let delta = cluster.put([created(with(node(9), json!({ "spec": { "podCIDRs": [cidr] } })), 5)]);
        assert_eq!((delta, cluster.take_warnings()), (None, vec![("n9".into(), reason)]), "{cidr}");
    }
}

#[test]
fn a_replacement_takes_the_address_of_a_stale_node() {
    let mut cluster = Cluster::new();
    cluster.put([created(with(node(9), json!({ "status": node(2)["status"] })), 5)]);
    assert_eq!(names(&cluster), ["n1", "n3", "n9"]);
    assert_eq!(cluster.take_warnings(), [("n2".into(), Reason::AddressConflict)]);
}

#[test]
fn wireguard_is_required_and_uses_the_valid_keys_in_annotations() {
    let keyed = |number, key: &str| {
        with(node(number), json!({ "metadata": { "annotations": { "remuda.io/wireguard-key": key } } }))
    };
    let mut cluster = Cluster::with(Options { wireguard: true, ..options("n1") });
    cluster.put([keyed(2, &"ab".repeat(32)), keyed(3, "not a key")]);
    let assignment = cluster.assignment();
    assert!(assignment.fleet.unwrap().encryption.unwrap().is_required);
    assert_eq!(assignment.nodes.iter().map(|node| node.public_keys.len()).collect::<Vec<_>>(), [0, 1, 0]);
    assert_eq!(Cluster::new().assignment().fleet.unwrap().encryption, None);
}

#[test]
fn a_node_in_transition_encrypts_while_all_nodes_have_keys_and_accepts_clear_text() {
    let keyed = |number: u8| {
        let key = format!("{number:02x}").repeat(32);
        with(node(number), json!({ "metadata": { "annotations": { "remuda.io/wireguard-key": key } } }))
    };
    let mut extra = remuda_agent_model::options::ExtraOptions::default();
    extra.is_encryption_optional = true;
    let mut cluster = Cluster::unlisted(Options { wireguard: true, ..options("n1") }, &[]);
    cluster.translator = cluster.translator.with_extra(extra);
    cluster.list(base());
    let down = with(node(4), json!({ "status": { "conditions": [{ "type": "Ready", "status": "False" }] } }));
    let plans = [vec![keyed(1), keyed(2)], vec![keyed(3), down], vec![node(2)]].map(|nodes| {
        cluster.put(nodes);
        let plan = cluster.assignment().fleet.unwrap().encryption.unwrap();
        (plan.send_epoch, plan.is_required)
    });
    assert_eq!(plans, [(0, false), (1, false), (0, false)]);
}

#[test]
fn a_local_pod_has_an_endpoint_before_it_has_an_address() {
    let pending =
        |name, node| object("Pod", name, json!({ "spec": { "nodeName": node }, "status": { "phase": "Pending" } }));
    let mut cluster = Cluster::new();
    cluster.put([pending("here", "n1"), pending("there", "n2"), pending("nowhere", "")]);
    let endpoints = cluster.assignment().endpoints;
    let found: Vec<_> = endpoints.iter().map(|one| (&*one.name, &*one.ip, &*one.task_name)).collect();
    assert_eq!(found, [("default/here", "", "uid-here")]);
}

#[test]
fn finished_and_host_network_pods_have_no_endpoint() {
    let mut cluster = Cluster::new();
    cluster.put([pod("job", "10.244.1.2", json!({}))]);
    let done = with(pod("job", "10.244.1.2", json!({})), json!({ "status": { "phase": "Succeeded" } }));
    cluster.put([
        done,
        with(pod("host", "192.0.2.1", json!({})), json!({ "spec": { "nodeName": "n1", "hostNetwork": true } })),
    ]);
    assert_eq!(cluster.assignment().endpoints, []);
}

#[test]
fn a_reused_address_belongs_to_the_newest_pod_that_is_not_terminating() {
    let mut cluster = Cluster::new();
    let owners = |cluster: &Cluster| cluster.assignment().endpoints.into_iter().map(|one| one.name).collect::<Vec<_>>();
    let new = created(pod("new", "10.244.2.2", json!({})), 5);
    cluster.put([pod("old", "10.244.2.2", json!({}))]);
    cluster.put([new.clone()]);
    assert_eq!(owners(&cluster), ["default/new"]);
    cluster.put([with(new, json!({ "metadata": { "deletionTimestamp": time(6) } }))]);
    assert_eq!(owners(&cluster), ["default/old"]);
    cluster.delete(Kind::Pod, "default/old");
    assert_eq!(owners(&cluster), ["default/new"]);
}

#[test]
fn bandwidth_annotations_get_one_warning_from_the_node_of_the_pod() {
    let (ingress, egress) = ("kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth");
    for annotations in [json!({ ingress: "1M" }), json!({ egress: "1M" }), json!({ ingress: "1M", egress: "2M" })] {
        let limited = |name, ip| with(pod(name, ip, json!({})), json!({ "metadata": { "annotations": annotations } }));
        let here = limited("here", "10.244.1.2");
        let expected = vec![("default/here".to_owned(), Reason::UnsupportedSetting)];
        let mut cluster = Cluster::new();
        cluster.put([here.clone(), limited("there", "10.244.2.2"), pod("plain", "10.244.1.3", json!({}))]);
        assert_eq!((cluster.warnings[0].kind, cluster.warnings[0].uid.as_str()), (Kind::Pod, "uid-here"));
        assert_eq!(cluster.take_warnings(), expected);
        assert_eq!(cluster.pod("default/here").unwrap().ip, "10.244.1.2");

        cluster.put([with(here.clone(), json!({ "metadata": { "labels": { "app": "web" } } }))]);
        assert!(cluster.take_warnings().is_empty());
        cluster.put([with(here, json!({ "metadata": { "uid": "uid-successor" } }))]);
        assert_eq!(cluster.take_warnings(), expected);
    }
}

#[test]
fn an_unsupported_host_port_gets_a_warning_on_its_pod() {
    for (port, reason) in [
        (json!({ "hostPort": 9, "protocol": "SCTP" }), Some(Reason::UnsupportedProtocol)),
        (json!({ "hostPort": 9, "hostIP": "2001:db8::1" }), Some(Reason::UnsupportedAddress)),
        (json!({ "hostPort": 9, "protocol": "UDP", "hostIP": "192.0.2.1" }), None),
        (json!({ "protocol": "SCTP" }), None),
    ] {
        let ports = json!([{ "containerPort": 80, "hostPort": 80 }, with(json!({ "containerPort": 9 }), port)]);
        let spec = json!({ "spec": { "containers": [{ "ports": ports }] } });
        let publishing = |name, ip| with(pod(name, ip, json!({})), spec.clone());
        let host = with(publishing("host", "192.0.2.1"), json!({ "spec": { "nodeName": "n1", "hostNetwork": true } }));
        let mut cluster = Cluster::new();
        cluster.put([publishing("here", "10.244.1.2"), publishing("there", "10.244.2.2"), host]);
        let expected = Vec::from_iter(reason.map(|reason| ("default/here".to_owned(), reason)));
        assert_eq!(cluster.take_warnings(), expected, "{ports}");
        assert!(cluster.pod("default/here").is_some());
    }
}

#[test]
fn a_node_is_not_eligible_for_load_balancers_while_it_is_being_deleted() {
    let taint = |key: &str| json!({ "spec": { "taints": [{ "key": key, "effect": "NoSchedule" }] } });
    let mut cluster = Cluster::new();
    for (number, patch, is_eligible) in [
        (2, taint("ToBeDeletedByClusterAutoscaler"), true),
        (1, taint("ToBeDeletedByClusterAutoscaler"), false),
        (1, taint("DeletionCandidateOfClusterAutoscaler"), true),
        (1, json!({ "metadata": { "deletionTimestamp": time(6) } }), false),
        (1, json!({}), true),
    ] {
        let delta = cluster.put([with(node(number), patch.clone())]);
        assert_eq!((delta, cluster.translator.is_node_eligible()), (None, is_eligible), "n{number}: {patch}");
    }
    cluster.delete(Kind::Node, "n1");
    assert!(!cluster.translator.is_node_eligible());
}

#[test]
fn a_dual_stack_node_uses_ipv4_even_if_ipv6_comes_first() {
    let addresses = ["2001:db8::9", "192.0.2.9"].map(|address| json!({ "type": "InternalIP", "address": address }));
    let spec = json!({ "podCIDR": "fd00:9::/64", "podCIDRs": ["fd00:9::/64", "10.244.9.0/24"] });
    let mut cluster = Cluster::with(options("n9"));
    cluster.put([with(node(9), json!({ "spec": spec, "status": { "addresses": addresses } }))]);
    let assignment = cluster.assignment();
    let own = assignment.own_node().unwrap();
    assert_eq!((own.underlay_ip.as_str(), own.cni_block.as_str()), ("192.0.2.9", "10.244.9.0/24"));
    assert_eq!(cluster.take_warnings(), [("n9".into(), Reason::UnsupportedAddress)]);
}

#[test]
fn only_the_slice_of_the_api_servers_names_further_ones() {
    let mut cluster = Cluster::new();
    let own = slice("kubernetes-a", 6443, vec![ready("192.0.2.8"), unready("192.0.2.9")]);
    cluster.put([own.clone()]);
    assert_eq!(cluster.translator.api_servers(), []);
    cluster.put([with(own, json!({ "metadata": { "name": "kubernetes" } }))]);
    assert_eq!(cluster.translator.api_servers(), ["192.0.2.8:6443".parse::<std::net::SocketAddr>().unwrap()]);
}
