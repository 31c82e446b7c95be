//! The behaviour that the Kubernetes documentation describes for NetworkPolicy, checked with the shared evaluator.

use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::Reason;
use remuda_policy::{Index, Peer};
use serde_json::{Value, json};

use super::cluster::*;

fn named_port(pod: Value, number: u16) -> Value {
    with(pod, json!({ "spec": { "containers": [{ "ports": [{ "name": "http", "containerPort": number }] }] } }))
}

fn cluster(policies: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.put([
        namespace("proj", json!({ "project": "myproject" })),
        namespace("alice", json!({ "user": "alice" })),
        named_port(pod("db", "10.244.1.2", json!({ "role": "db" })), 8080),
        named_port(pod("db2", "10.244.2.2", json!({ "role": "db" })), 9090),
        pod("front", "10.244.2.3", json!({ "role": "frontend" })),
        pod("plain", "10.244.3.2", json!({})),
        pod("client", "10.244.3.3", json!({ "role": "client" })),
        pod("proj/front", "10.244.1.3", json!({ "role": "frontend" })),
        pod("alice/front", "10.244.1.4", json!({ "role": "frontend" })),
        pod("alice/client", "10.244.2.4", json!({ "role": "client" })),
    ]);
    for (key, spec) in policies {
        cluster.put([policy(key, spec)]);
    }
    cluster
}

/// Each line is `allow|deny CLIENT SERVER PROTOCOL/PORT`. A client or server is a pod or an outside address.
#[track_caller]
fn check(cluster: &Cluster, lines: &str) {
    let assignment = cluster.assignment();
    let index = Index::new(&assignment.identities, &assignment.policies);
    let peer = |name: &str| match name.parse() {
        Ok(address) => Peer::Outside { address, dns_names: &[] },
        Err(_) => {
            let key = if name.contains('/') { name.into() } else { format!("default/{name}") };
            Peer::Endpoint(cluster.pod(&key).expect("the pod").policy_identity())
        }
    };
    let is_wrong = |line: &&str| {
        let [verdict, client, server, port] = line.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{line}") };
        let (protocol, port) = port.split_once('/').unwrap();
        let protocol = [("tcp", 6), ("udp", 17), ("sctp", 132)].iter().find(|(name, _)| *name == protocol).unwrap().1;
        let allows = |subject, is_egress, other| match peer(subject) {
            Peer::Endpoint(id) => index.decide(id, is_egress, peer(other), protocol, port.parse().unwrap()).is_allowed,
            Peer::Outside { .. } => true,
        };
        (allows(client, true, server) && allows(server, false, client)) != (verdict == "allow")
    };
    let wrong: Vec<_> =
        lines.split(['\n', ';']).map(str::trim).filter(|line| !line.is_empty()).filter(is_wrong).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn without_a_policy_nothing_is_isolated_and_nothing_is_sent() {
    let mut cluster = cluster(&[("deny", "{podSelector: {}}")]);
    cluster.delete(Kind::NetworkPolicy, "default/deny");
    check(&cluster, "allow plain db tcp/1; allow 203.0.113.1 db udp/1");
    assert_eq!((cluster.assignment().identities, cluster.assignment().policies), (vec![], vec![]));
}

#[test]
fn the_introductory_example() {
    let spec = "
podSelector: {matchLabels: {role: db}}
policyTypes: [Ingress, Egress]
ingress:
- from:
  - ipBlock: {cidr: 172.17.0.0/16, except: [172.17.1.0/24]}
  - namespaceSelector: {matchLabels: {project: myproject}}
  - podSelector: {matchLabels: {role: frontend}}
  ports: [{protocol: TCP, port: 6379}]
egress:
- to: [{ipBlock: {cidr: 10.0.0.0/24}}]
  ports: [{protocol: TCP, port: 5978}]";
    check(
        &cluster(&[("example", spec)]),
        "allow front db tcp/6379; allow proj/front db tcp/6379; allow 172.17.0.9 db tcp/6379; allow 172.17.2.0 db tcp/6379
         deny 172.17.1.9 db tcp/6379; deny 172.18.0.1 db tcp/6379; deny alice/front db tcp/6379; deny plain db tcp/6379
         deny front db tcp/6380; deny front db udp/6379
         allow db 10.0.0.7 tcp/5978; deny db 10.0.0.7 tcp/80; deny db 10.0.1.7 tcp/5978; deny db front tcp/5978
         allow plain front tcp/1",
    );
}

#[test]
fn two_selectors_in_one_peer_must_both_match_and_in_two_peers_either() {
    let (namespaces, pods) =
        ("namespaceSelector: {matchLabels: {user: alice}}", "podSelector: {matchLabels: {role: client}}");
    let both = format!("{{podSelector: {{}}, ingress: [{{from: [{{{namespaces}, {pods}}}]}}]}}");
    check(&cluster(&[("p", &both)]), "allow alice/client db tcp/1; deny alice/front db tcp/1; deny client db tcp/1");
    let either = format!("{{podSelector: {{}}, ingress: [{{from: [{{{namespaces}}}, {{{pods}}}]}}]}}");
    check(&cluster(&[("p", &either)]), "allow alice/front db tcp/1; allow client db tcp/1; deny front db tcp/1");
}

#[test]
fn the_default_policies() {
    let deny_ingress = ("deny-in", "{podSelector: {}, policyTypes: [Ingress]}");
    let deny_egress = ("deny-out", "{podSelector: {}, policyTypes: [Egress]}");
    check(
        &cluster(&[deny_ingress]),
        "deny plain db tcp/1; deny 203.0.113.1 db tcp/1; allow db proj/front tcp/1; allow db 203.0.113.1 tcp/1",
    );
    check(&cluster(&[deny_egress]), "deny db proj/front tcp/1; deny db 203.0.113.1 udp/53; allow proj/front db tcp/1");
    let allow_ingress = ("open", "{podSelector: {}, policyTypes: [Ingress], ingress: [{}]}");
    check(&cluster(&[deny_ingress, allow_ingress]), "allow proj/front db tcp/1; allow 203.0.113.1 db udp/1");
    let allow_egress = ("open", "{podSelector: {}, policyTypes: [Egress], egress: [{}]}");
    check(&cluster(&[deny_egress, allow_egress]), "allow db proj/front tcp/1; allow db 203.0.113.1 udp/1");
    check(
        &cluster(&[("deny", "{podSelector: {}, policyTypes: [Ingress, Egress]}")]),
        "deny proj/front db tcp/1; deny db proj/front tcp/1; allow proj/front alice/front tcp/1",
    );
}

#[test]
fn policy_types_have_defaults_and_switch_rules_off() {
    let egress = "egress: [{ports: [{port: 53, protocol: UDP}]}]";
    let implied = cluster(&[("p", &format!("{{podSelector: {{}}, {egress}}}"))]);
    check(&implied, "deny proj/front db tcp/1; deny db proj/front tcp/53; allow db proj/front udp/53");
    let off = cluster(&[("p", &format!("{{podSelector: {{}}, policyTypes: [Ingress], {egress}}}"))]);
    check(&off, "allow db proj/front tcp/1");
}

#[test]
fn policies_add_up_and_both_ends_must_allow_a_connection() {
    let policies = [
        ("one", "{podSelector: {matchLabels: {role: db}}, ingress: [{ports: [{port: 1}]}]}"),
        ("two", "{podSelector: {matchLabels: {role: db}}, ingress: [{ports: [{port: 2}]}]}"),
        (
            "out",
            "{podSelector: {matchLabels: {role: client}}, policyTypes: [Egress], egress: [{ports: [{port: 2}, {port: 3}]}]}",
        ),
    ];
    let mut cluster = cluster(&policies);
    check(
        &cluster,
        "allow plain db tcp/1; allow plain db tcp/2; deny plain db tcp/3
         deny client db tcp/1; allow client db tcp/2; deny client db tcp/3",
    );
    cluster.delete(Kind::NetworkPolicy, "default/one");
    check(&cluster, "deny plain db tcp/1; allow plain db tcp/2");
}

#[test]
fn a_range_of_ports_and_a_whole_protocol() {
    let spec = "{podSelector: {}, ingress: [{ports: [{port: 32000, endPort: 32768}, {protocol: UDP}]}]}";
    check(
        &cluster(&[("p", spec)]),
        "deny plain db tcp/31999; allow plain db tcp/32000; allow plain db tcp/32768; deny plain db tcp/32769
         allow plain db udp/7",
    );
}

#[test]
fn selectors_with_expressions() {
    for (expression, lines) in [
        (
            "{key: role, operator: In, values: [client, frontend]}",
            "allow client db tcp/1; deny db2 db tcp/1; deny plain db tcp/1",
        ),
        (
            "{key: role, operator: NotIn, values: [client]}",
            "deny client db tcp/1; allow db2 db tcp/1; allow plain db tcp/1",
        ),
        ("{key: role, operator: Exists}", "allow client db tcp/1; deny plain db tcp/1; deny alice/client db tcp/1"),
        ("{key: role, operator: DoesNotExist}", "deny client db tcp/1; allow plain db tcp/1"),
    ] {
        let spec = format!(
            "{{podSelector: {{}}, ingress: [{{from: [{{podSelector: {{matchExpressions: [{expression}]}}}}]}}]}}"
        );
        check(&cluster(&[("p", &spec)]), lines);
    }
}

#[test]
fn namespaces_are_selected_by_name_or_all_together() {
    let from = |peer: &str| cluster(&[("p", &format!("{{podSelector: {{}}, ingress: [{{from: [{peer}]}}]}}"))]);
    check(
        &from("{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: proj}}}"),
        "allow proj/front db tcp/1; deny alice/front db tcp/1; deny front db tcp/1",
    );
    check(
        &from("{namespaceSelector: {}}"),
        "allow alice/front db tcp/1; allow plain db tcp/1; deny 203.0.113.1 db tcp/1",
    );
    check(&from("{podSelector: {}}"), "deny alice/front db tcp/1; allow plain db tcp/1");
}

#[test]
fn a_named_port_is_resolved_in_each_server() {
    let lines = "allow client db tcp/8080; deny client db tcp/9090; allow client db2 tcp/9090; deny client db2 tcp/8080
                 deny client db udp/8080; deny client plain tcp/8080";
    let egress =
        |peers| format!("{{podSelector: {{}}, policyTypes: [Egress], egress: [{{{peers}ports: [{{port: http}}]}}]}}");
    let ingress = "{podSelector: {}, ingress: [{ports: [{port: http}]}]}".to_owned();
    for spec in [ingress, egress(""), egress("to: [{podSelector: {matchLabels: {role: db}}}], ")] {
        let mut cluster = cluster(&[("p", &spec)]);
        check(&cluster, lines);
        cluster.put([named_port(pod("db3", "10.244.3.9", json!({ "role": "db" })), 7070)]);
        check(&cluster, "allow client db3 tcp/7070; deny client db tcp/7070");
    }
    check(&cluster(&[("p", &egress(""))]), "deny client 203.0.113.1 tcp/8080");
    check(&cluster(&[("p", "{podSelector: {}, ingress: [{ports: [{port: none}]}]}")]), "deny client db tcp/8080");
}

#[test]
fn an_ip_block_also_matches_the_pods_in_it() {
    let to = |block: &str| {
        cluster(&[(
            "p",
            &format!("{{podSelector: {{}}, policyTypes: [Egress], egress: [{{to: [{{ipBlock: {block}}}]}}]}}"),
        )])
    };
    check(&to("{cidr: 0.0.0.0/0}"), "allow client db tcp/1; allow client 203.0.113.1 tcp/1");
    check(&to("{cidr: 0.0.0.0/0, except: [10.0.0.0/8]}"), "deny client db tcp/1; allow client 203.0.113.1 tcp/1");
    check(
        &to("{cidr: 10.244.2.9/24, except: [10.244.2.3/32]}"),
        "allow client db2 tcp/1; deny client front tcp/1; deny client db tcp/1",
    );
}

#[test]
fn a_change_of_labels_takes_effect() {
    let spec = "{podSelector: {matchLabels: {role: db}}, ingress: [{from: [{namespaceSelector: {matchLabels: {user: alice}}}]}]}";
    let mut cluster = cluster(&[("p", spec)]);
    check(&cluster, "allow alice/front db tcp/1; deny proj/front db tcp/1; allow proj/front plain tcp/1");
    cluster.put([namespace("alice", json!({})), namespace("proj", json!({ "user": "alice" }))]);
    check(&cluster, "deny alice/front db tcp/1; allow proj/front db tcp/1");
    cluster.put([pod("db", "10.244.1.2", json!({})), pod("plain", "10.244.3.2", json!({ "role": "db" }))]);
    check(&cluster, "allow alice/front db tcp/1; deny alice/front plain tcp/1");
}

#[test]
fn a_pod_matches_no_namespace_selector_before_its_namespace_is_known() {
    let peer = "{namespaceSelector: {matchExpressions: [{key: user, operator: DoesNotExist}]}}";
    let mut cluster = cluster(&[("p", &format!("{{podSelector: {{}}, ingress: [{{from: [{peer}]}}]}}"))]);
    cluster.put([pod("late/a", "10.244.3.9", json!({}))]);
    check(&cluster, "deny late/a db tcp/1");
    cluster.put([namespace("late", json!({}))]);
    check(&cluster, "allow late/a db tcp/1");
}

#[test]
fn a_rule_that_cannot_be_enforced_opens_nothing_and_gets_a_warning() {
    for (rule, reason) in [
        ("{ports: [{protocol: SCTP, port: 80}]}", Reason::UnsupportedProtocol),
        ("{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [nonsense]}}]}", Reason::UnsupportedAddress),
        ("{from: [{futureSelector: {}}]}", Reason::UnsupportedSetting),
    ] {
        let mut cluster =
            cluster(&[("p", &format!("{{podSelector: {{}}, ingress: [{rule}, {{ports: [{{port: 7}}]}}]}}"))]);
        check(
            &cluster,
            "deny plain db tcp/80; deny plain db sctp/80; deny 203.0.113.1 db tcp/80; allow plain db tcp/7",
        );
        assert_eq!(cluster.take_warnings(), [("default/p".into(), reason)]);
    }
}

#[test]
fn a_rollout_changes_no_identity_and_no_policy() {
    let mut cluster = cluster(&[("p", "{podSelector: {matchLabels: {role: db}}}")]);
    let delta = cluster.put([pod("db3", "10.244.3.9", json!({ "role": "db", "pod-template-hash": "x" }))]).unwrap();
    assert_eq!((delta.endpoints.len(), delta.identities.len(), delta.policies.len()), (1, 0, 0));
    check(&cluster, "deny plain db3 tcp/1");
}
