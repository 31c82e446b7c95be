//! NetworkPolicy for the connections of nodes, checked with the map entries that the agent derives.

use std::net::Ipv4Addr;

use remuda_abi::addr::ip_be;
use remuda_abi::netpolicy::{IDENTITY_HOST, Identity, RULE_HEAD_BITS, RuleKey, Ruling, port_number};
use remuda_agent_model::netpolicy::HostPolicy;
use remuda_agent_model::told::Told;
use serde_json::json;

use super::cluster::*;

const POD_IP: &str = "10.244.1.2";

fn cluster(spec: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.put([pod("db", POD_IP, json!({})), policy("p", spec)]);
    cluster
}

fn ingress(rule: &str) -> Cluster {
    cluster(&format!("{{podSelector: {{}}, ingress: [{rule}]}}"))
}

fn host_policy(cluster: &Cluster) -> HostPolicy {
    HostPolicy::default().after(&Told::from(cluster.assignment()))
}

fn identity(host: &HostPolicy, ip: &str) -> Identity {
    *host.identities.get(&ip_be(ip.parse::<Ipv4Addr>().unwrap().octets())).expect("an identity")
}

/// The value of the longest matching prefix, or 0.
fn look_up(host: &HostPolicy, key: RuleKey) -> u64 {
    let bits = |key: RuleKey| u128::from_be_bytes(key.data.octets());
    let matching = host.tables[&key.table].entries(key.table).filter(|(prefix, _)| {
        let common_bits = (bits(prefix.key) ^ bits(key)).leading_zeros();
        prefix.key.kind == key.kind && RULE_HEAD_BITS + common_bits >= prefix.len_bits
    });
    matching.max_by_key(|(prefix, _)| prefix.len_bits).map_or(0, |(_, value)| value)
}

fn allows(host: &HostPolicy, table: u32, peer: Identity) -> bool {
    let class = look_up(host, RuleKey::identity(table, peer.id));
    Ruling(look_up(host, RuleKey::port(table, class, port_number(TCP, 80)))).is_allowed()
}

/// The numbers of the nodes that can connect to port 80 of the pod, which is on node 1.
fn admitted(host: &HostPolicy) -> Vec<u8> {
    let is_admitted = |number: &u8| {
        let node = identity(host, &format!("10.244.{number}.1"));
        node.flags & IDENTITY_HOST != 0 || allows(host, identity(host, POD_IP).ingress_table, node)
    };
    (1..=3).filter(is_admitted).collect()
}

#[test]
fn only_the_own_node_is_exempt_and_ip_blocks_admit_the_others() {
    for (rule, expected) in [
        ("", vec![1]),
        ("{}", vec![1, 2, 3]),
        ("{ports: [{port: 80}]}", vec![1, 2, 3]),
        ("{from: [{podSelector: {}}, {namespaceSelector: {}}]}", vec![1]),
        ("{from: [{ipBlock: {cidr: 192.0.2.3/32}}]}", vec![1, 3]),
        ("{from: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 81}]}", vec![1]),
        ("{from: [{ipBlock: {cidr: 10.244.2.1/32}}]}", vec![1, 2]),
        ("{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [192.0.2.2/32]}}]}", vec![1, 3]),
        ("{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.244.0.0/16]}}]}", vec![1, 2, 3]),
        ("{from: [{ipBlock: {cidr: 10.244.0.0/16, except: [10.244.3.0/24]}}]}", vec![1, 2]),
    ] {
        assert_eq!(admitted(&host_policy(&ingress(rule))), expected, "{rule}");
    }
}

#[test]
fn a_new_address_of_a_node_takes_effect_and_a_new_node_changes_no_table() {
    let mut cluster = ingress("{from: [{ipBlock: {cidr: 198.51.100.0/24}}]}");
    let first = host_policy(&cluster);
    cluster.put([node(4)]);
    let second = first.after(&Told::from(cluster.assignment()));
    assert_eq!((admitted(&second), &second.tables), (vec![1], &first.tables));
    assert_eq!(identity(&second, "10.244.4.1"), identity(&second, "10.244.2.1"));
    let addresses =
        json!([{ "type": "InternalIP", "address": "192.0.2.2" }, { "type": "ExternalIP", "address": "198.51.100.2" }]);
    cluster.put([with(node(2), json!({ "status": { "addresses": addresses } }))]);
    assert_eq!(admitted(&second.after(&Told::from(cluster.assignment()))), [1, 2]);
}

#[test]
fn egress_rules_treat_the_overlay_addresses_of_all_nodes_alike() {
    for (peer, is_allowed) in
        [("{podSelector: {}}", false), ("{ipBlock: {cidr: 192.0.2.0/24}}", false), ("{namespaceSelector: {}}", true)]
    {
        let host = host_policy(&cluster(&format!("{{podSelector: {{}}, egress: [{{to: [{peer}]}}]}}")));
        let table = identity(&host, POD_IP).egress_table;
        let found = ["10.244.1.1", "10.244.2.1"].map(|ip| allows(&host, table, identity(&host, ip)));
        assert_eq!(found, [is_allowed; 2], "{peer}");
    }
}
