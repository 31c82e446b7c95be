//! The ranges of the cluster IPs.

use remuda_agent_kubernetes::Options;
use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::Reason;
use serde_json::{Value, json};

use super::cluster::*;

const POD_IP: &str = "10.244.2.2";

fn range(name: &str, cidr: &str) -> Value {
    object("ServiceCIDR", name, json!({ "spec": { "cidrs": [cidr] } }))
}

fn pools(cluster: &Cluster) -> Vec<String> {
    cluster.desired().host.vip_pools.iter().map(ToString::to_string).collect()
}

fn with_two_ranges() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.put([range("kubernetes", "10.43.0.0/16"), range("extra", "10.200.0.0/24")]);
    cluster
}

#[test]
fn the_objects_replace_the_default_range_and_add_to_a_configured_one() {
    assert_eq!(pools(&Cluster::new()), ["10.96.0.0/12"]);
    assert_eq!(pools(&with_two_ranges()), ["10.43.0.0/16", "10.200.0.0/24"]);
    let mut cluster = Cluster::with(Options { service_cidr: "10.96.0.0/16".parse().ok(), ..options("n1") });
    cluster.put([range("inside", "10.96.1.0/24"), range("other", "10.200.0.0/24")]);
    assert_eq!(pools(&cluster), ["10.96.0.0/16", "10.200.0.0/24"]);
    cluster.put([range("wider", "10.96.0.0/15")]);
    assert_eq!(pools(&cluster), ["10.96.0.0/15", "10.200.0.0/24"]);
}

#[test]
fn a_service_is_served_while_its_range_exists() {
    let (mut cluster, frontend) = (with_two_ranges(), vip("10.201.0.9", TCP, 80));
    cluster.put([service("web", "10.201.0.9", json!({})), slice("web-a", 8080, vec![ready(POD_IP)])]);
    assert!(!cluster.has(frontend));
    cluster.put([range("late", "10.201.0.0/24")]);
    assert_eq!(cluster.targets(frontend), [format!("{POD_IP}:8080")]);
    cluster.delete(Kind::ServiceCidr, "late");
    assert_eq!((cluster.has(frontend), pools(&cluster).len()), (false, 2));
}

#[test]
fn a_range_that_cannot_be_served_gets_a_warning_and_changes_nothing() {
    for (cidr, reason) in [
        ("fd00::/112", Reason::UnsupportedAddress),
        ("169.254.0.0/20", Reason::UnsupportedAddress),
        ("10.0.0.0/8", Reason::AddressConflict),
        ("192.0.2.0/25", Reason::AddressConflict),
    ] {
        let mut cluster = with_two_ranges();
        assert_eq!(cluster.put([range("odd", cidr)]), None, "{cidr}");
        assert_eq!(cluster.take_warnings(), [("odd".into(), reason)], "{cidr}");
    }
    let mut cluster = with_two_ranges();
    let inside = json!({ "status": { "addresses": [{ "type": "InternalIP", "address": "10.200.0.4" }] } });
    cluster.put([created(with(node(4), inside), 2)]);
    assert_eq!(pools(&cluster).len(), 2);
}

#[test]
fn the_default_range_is_a_problem_only_if_it_is_needed_and_overlaps_the_pods() {
    let mut cluster = Cluster::with(Options { cluster_cidr: vec!["10.0.0.0/8".parse().unwrap()], ..options("n1") });
    assert!(!cluster.has_assignment() && cluster.translator.problem().unwrap().contains("overlaps"));
    cluster.put([range("kubernetes", "172.20.0.0/16")]);
    assert_eq!((pools(&cluster), cluster.translator.problem()), (vec!["172.20.0.0/16".to_owned()], None));
}

#[test]
fn in_a_further_range_a_pod_that_has_left_drains_and_a_backend_on_the_host_network_gets_a_warning() {
    for (ip, is_further) in [("10.43.0.9", false), ("10.200.0.9", true)] {
        let mut cluster = with_two_ranges();
        cluster.put([service("web", ip, json!({})), pod(&pod_name(POD_IP), POD_IP, json!({}))]);
        cluster.put([slice("web-a", 8080, vec![ready(POD_IP)])]);
        cluster.put([slice("web-a", 8080, vec![ready("192.0.2.3")])]);
        assert_eq!(cluster.targets(vip(ip, TCP, 80)), ["192.0.2.3:8080"]);
        assert_eq!(cluster.desired().backends.values().any(|backend| backend.ip.to_string() == POD_IP), is_further);
        let expected = Vec::from_iter(is_further.then(|| ("default/web".to_owned(), Reason::UnsupportedBackend)));
        assert_eq!(cluster.take_warnings(), expected);
    }
}
