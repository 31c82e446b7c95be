//! Evaluates rules that open a port only to some source addresses, using the addresses of the fleet's hosts.

use std::net::Ipv4Addr;

use serde_json::Value;

use super::walk::{Fate, Packet, Ruleset, walk};

/// The addresses from which the other hosts of an assignment send to this one.
pub fn peers(assignment: &Value) -> Vec<Ipv4Addr> {
    let nodes = assignment["nodes"].as_array().into_iter().flatten();
    let (own, others): (Vec<_>, Vec<_>) = nodes.partition(|node| node["id"] == assignment["node_id"]);
    let private_network = |node: &Value| node["private_network"].as_u64().filter(|network| *network != 0);
    let own_network = own.first().and_then(|node| private_network(node));
    let address = |node: &Value| {
        let is_private = own_network.is_some() && private_network(node) == own_network;
        node["private_ip"].as_str().filter(|_| is_private).or(node["underlay_ip"].as_str())?.parse().ok()
    };
    others.into_iter().filter_map(address).collect()
}

/// The fate of a packet that other hosts send, and the first of `peers` whose packet is dropped.
///
/// If there are no peers yet, a rule that admits `own_ip` is assumed to admit the hosts that will join.
pub(super) fn walk_from_hosts(
    ruleset: &Ruleset,
    packet: &Packet,
    peers: &[Ipv4Addr],
    own_ip: Option<Ipv4Addr>,
) -> (Fate, Option<Ipv4Addr>) {
    let from = |source| walk(ruleset, &Packet { source, ..packet.clone() });
    let mut fate = from(None);
    if !matches!(fate, Fate::Unsure { .. }) {
        return (fate, None);
    }
    if peers.is_empty() {
        return (if from(own_ip) == Fate::Passes { Fate::Passes } else { fate }, None);
    }
    fate = Fate::Passes;
    for peer in peers {
        match from(Some(*peer)) {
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
}
