//! Evaluates rules that open a port only to some source addresses, using the addresses of the fleet's hosts.

use std::net::{IpAddr, Ipv4Addr};

use remuda_api::assignment::Node;
use remuda_api::tunnel::family::{self, Family};
use serde::Deserialize;
use serde_json::Value;

use super::walk::{Fate, Packet, Ruleset, walk_family};

/// The IPv4 addresses among [`peer_addresses`].
pub fn peers(assignment: &Value) -> Vec<Ipv4Addr> {
    let ipv4 = |ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None };
    peer_addresses(assignment).into_iter().filter_map(ipv4).collect()
}

/// The addresses from which the other hosts of an assignment send to this one.
pub fn peer_addresses(assignment: &Value) -> Vec<IpAddr> {
    let (own, others): (Vec<_>, Vec<_>) = nodes(assignment).partition(|node| assignment["node_id"] == node.id);
    let own = own.into_iter().next().unwrap_or_default();
    let address = |node: &Node| {
        if family::between(&own, node)? == Family::Ipv6 {
            return family::address6(node).map(IpAddr::V6);
        }
        let is_private = own.private_network != 0 && node.private_network == own.private_network;
        let text = if is_private && !node.private_ip.is_empty() { &node.private_ip } else { &node.underlay_ip };
        text.parse().ok()
    };
    others.iter().filter_map(address).collect()
}

/// Whether any two hosts of an assignment use IPv6. The server publishes second addresses only then.
pub fn has_ipv6_pair(assignment: &Value) -> bool {
    nodes(assignment).filter_map(|node| family::address6(&node)).count() > 1
}

fn nodes(assignment: &Value) -> impl Iterator<Item = Node> {
    assignment["nodes"].as_array().into_iter().flatten().filter_map(|node| Node::deserialize(node).ok())
}

/// The fate of a packet that other hosts send, and the first of `peers` whose packet is dropped. Only the families that
/// they use are followed.
///
/// If there are no peers yet, a rule that admits `own_ip` is assumed to admit the hosts that will join.
pub(super) fn walk_from_hosts(
    ruleset: &Ruleset,
    packet: &Packet,
    peers: &[IpAddr],
    own_ip: Option<IpAddr>,
) -> (Fate, Option<IpAddr>) {
    let from = |source, is_ipv6| {
        walk_family(ruleset, &Packet { source, ..packet.clone() }, if is_ipv6 { "ip6" } else { "ip" })
    };
    if peers.is_empty() {
        let is_ipv6 = own_ip.is_some_and(|ip| ip.is_ipv6());
        return match from(None, is_ipv6) {
            Fate::Unsure { .. } if from(own_ip, is_ipv6) == Fate::Passes => (Fate::Passes, None),
            fate => (fate, None),
        };
    }
    let (from_any, mut fate) = ([false, true].map(|is_ipv6| from(None, is_ipv6)), Fate::Passes);
    for peer in peers {
        match &from_any[usize::from(peer.is_ipv6())] {
            Fate::Passes => continue,
            // An IPv6 peer is named, because the port may be open for IPv4.
            dropped @ Fate::Dropped { .. } => return (dropped.clone(), Some(*peer).filter(IpAddr::is_ipv6)),
            Fate::Unsure { .. } => {}
        }
        match from(Some(*peer), peer.is_ipv6()) {
            Fate::Passes => {}
            dropped @ Fate::Dropped { .. } => return (dropped, Some(*peer)),
            unsure @ Fate::Unsure { .. } => fate = unsure,
        }
    }
    (fate, None)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_host_in_the_same_private_network_sends_from_its_private_address() {
        let nodes = json!([
            {"id": 1, "underlay_ip": "203.0.113.1", "private_ip": "10.0.0.1", "private_network": 1},
            {"id": 2, "underlay_ip": "203.0.113.2", "private_ip": "10.0.0.2", "private_network": 1},
            {"id": 3, "underlay_ip": "203.0.113.3", "private_ip": "10.0.0.3"},
        ]);
        let of = |id: u32| peers(&json!({"node_id": id, "nodes": nodes})).into_iter().map(|ip| ip.to_string());
        assert_eq!(of(1).collect::<Vec<_>>(), ["10.0.0.2", "203.0.113.3"]);
        assert_eq!(of(3).collect::<Vec<_>>(), ["203.0.113.1", "203.0.113.2"]);
        assert!(peers(&Value::Null).is_empty());
    }

    #[test]
    fn a_host_sends_in_the_family_of_the_pair() {
        let nodes = json!([
            {"id": 1, "underlay_ip": "192.0.2.1"},
            {"id": 2, "underlay_ip": "192.0.2.2", "underlay_ip6": "2001:db8::2"},
            {"id": 3, "underlay_ip": "2001:db8::3"},
        ]);
        let assignment = |id: u32| json!({"node_id": id, "nodes": nodes});
        let of = |id: u32| peer_addresses(&assignment(id)).into_iter().map(|ip| ip.to_string());
        assert_eq!(of(2).collect::<Vec<_>>(), ["192.0.2.1", "2001:db8::3"]);
        assert_eq!(of(3).collect::<Vec<_>>(), ["2001:db8::2"]);
        assert_eq!(peers(&assignment(2)), [Ipv4Addr::new(192, 0, 2, 1)]);
        assert!(has_ipv6_pair(&json!({"nodes": nodes})) && !has_ipv6_pair(&json!({"nodes": [nodes[0], nodes[2]]})));
    }

    #[test]
    fn a_rule_for_ipv4_sources_does_not_admit_an_ipv6_peer() {
        let dropped = |rules: &str, family: &str, peers: &[&str]| {
            let mut ruleset = crate::firewall::legacy::parse(&format!("-P INPUT DROP\n{rules}"));
            ruleset.chains.iter_mut().for_each(|chain| chain.family = family.into());
            let peers: Vec<IpAddr> = peers.iter().map(|ip| ip.parse().unwrap()).collect();
            let (fate, peer) = walk_from_hosts(&ruleset, &Packet::input("eth0", "udp", Some(8445)), &peers, None);
            (fate != Fate::Passes).then(|| peer.map(|ip| ip.to_string()).unwrap_or_default())
        };
        let (both, only4) = (["192.0.2.2", "2001:db8::3"], "-A INPUT ! -s 198.51.100.0/24 -j ACCEPT");
        assert_eq!(dropped(only4, "inet", &both).as_deref(), Some("2001:db8::3"));
        assert_eq!(dropped(&format!("{only4}\n-A INPUT -s 2001:db8::/64 -j ACCEPT"), "inet", &both), None);
        assert_eq!(dropped("", "ip6", &both).as_deref(), Some("2001:db8::3"));
        assert_eq!((dropped("", "ip6", &both[..1]), dropped("", "ip", &both[1..])), (None, None));
    }
}
