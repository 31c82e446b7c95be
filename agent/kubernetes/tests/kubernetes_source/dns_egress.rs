//! Egress rules for DNS queries, checked with the verdicts that the agent derives.

use remuda_agent_kubernetes::Options;
use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_model::netpolicy::HostPolicy;
use remuda_agent_model::told::Told;
use serde_json::{Value, json};

use super::cluster::*;

fn cluster(is_dns_restricted: bool) -> Cluster {
    let mut cluster = Cluster::with(Options { is_dns_restricted, ..options("n1") });
    let isolated = || json!({ "isolated": "yes" });
    cluster.put([pod("here", "10.244.1.2", isolated()), pod("there", "10.244.2.2", isolated())]);
    cluster.put([pod("free", "10.244.1.3", json!({}))]);
    cluster
}

fn egress(rule: &str) -> Value {
    policy(
        "p",
        &format!("{{podSelector: {{matchLabels: {{isolated: 'yes'}}}}, policyTypes: [Egress], egress: [{rule}]}}"),
    )
}

fn denied(host: &HostPolicy) -> String {
    let words = host.dns_denials.iter().map(|(ip, denial)| {
        let (udp, tcp) =
            (if denial.is_udp_denied { " udp" } else { "" }, if denial.is_tcp_denied { " tcp" } else { "" });
        format!("{ip}{udp}{tcp}")
    });
    words.collect::<Vec<_>>().join(", ")
}

#[test]
fn rules_match_the_dns_server_as_they_would_match_coredns() {
    const BOTH: &str = "10.244.1.2 udp tcp";
    let system = "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}";
    let labelled = |app: &str| format!("{{to: [{{{system}, podSelector: {{matchLabels: {{k8s-app: {app}}}}}}}]}}");
    let (mut cluster, mut host) = (cluster(true), HostPolicy::default());
    for (rule, expected) in [
        ("", BOTH),
        ("{}", ""),
        (&labelled("kube-dns"), ""),
        (&labelled("other"), BOTH),
        (&format!("{{to: [{{{system}}}], ports: [{{port: 53, protocol: UDP}}]}}"), "10.244.1.2 tcp"),
        ("{to: [{podSelector: {}}]}", BOTH),
        ("{ports: [{port: 53}]}", "10.244.1.2 udp"),
        ("{ports: [{port: 443}]}", BOTH),
        ("{ports: [{port: dns, protocol: UDP}, {port: dns-tcp}]}", ""),
        ("{to: [{ipBlock: {cidr: 10.96.0.10/32}}]}", ""),
        ("{to: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.0.0.0/8]}}]}", BOTH),
    ] {
        cluster.put([egress(rule)]);
        host = host.after(&Told::from(cluster.assignment()));
        assert_eq!(denied(&host), expected, "{rule}");
    }
    cluster.delete(Kind::NetworkPolicy, "default/p");
    assert_eq!(denied(&host.after(&Told::from(cluster.assignment()))), "");
    assert!(cluster.assignment().identities.is_empty());
}

#[test]
fn the_verdict_follows_pods_and_the_labels_of_kube_system() {
    let mut cluster = cluster(true);
    cluster.put([egress("{to: [{namespaceSelector: {matchLabels: {dns: here}}}]}")]);
    let mut assignment = Told::from(cluster.assignment());
    let mut host = HostPolicy::default().after(&assignment);
    for (object, expected) in [
        (pod("free", "10.244.1.3", json!({ "isolated": "yes" })), "10.244.1.2 udp tcp, 10.244.1.3 udp tcp"),
        (pod("here", "10.244.1.2", json!({})), "10.244.1.3 udp tcp"),
        (namespace("kube-system", json!({ "dns": "here" })), ""),
        (namespace("kube-system", json!({})), "10.244.1.3 udp tcp"),
    ] {
        assignment = assignment.after(cluster.put([object]).unwrap()).unwrap();
        host = host.after(&assignment);
        assert_eq!(denied(&host), expected);
    }
}

#[test]
fn without_the_option_dns_is_exempt() {
    let mut cluster = cluster(false);
    cluster.put([egress("")]);
    assert_eq!(denied(&HostPolicy::default().after(&Told::from(cluster.assignment()))), "");
}
