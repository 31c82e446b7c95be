//! The records of an assignment that describe the fleet and its hosts.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::{Fleet, Node};
use remuda_api::tunnel::OVERHEAD_BYTES;

use crate::state::{self, State};

/// Where every host's resolver listens.
pub const DNS_IP: &str = "169.254.169.250";

pub(super) fn fleet(state: &State) -> Fleet {
    let texts = |pools: &[ipnetwork::Ipv4Network]| pools.iter().map(ToString::to_string).collect();
    let facts = || state.nodes.values().map(|node| &node.facts);
    Fleet {
        overlay_pools: texts(&state.fleet.overlay_pools),
        vip_pools: texts(&state.fleet.vip_pools),
        dns_ip: DNS_IP.into(),
        tunnel_port: state.tunnel_port(),
        endpoint_mtu: state.tunnel_mtu().saturating_sub(OVERHEAD_BYTES),
        wire_version: facts().map(|facts| facts.wire_version.max(1)).min().unwrap_or(1),
        gossip_key: state.fleet.gossip_key.clone(),
        other_gossip_key: state.fleet.gossip_rotation.other_key.clone(),
        overlay_prefix6: state.fleet.prefix6.map_or_else(String::new, |prefix| prefix.to_string()),
        lists_images: false,
        encryption: state.fleet.encryption.active().cloned(),
        path_mtu: state.fleet.path_mtu.unwrap_or(0),
        ..Fleet::default()
    }
}

pub(super) fn nodes(state: &State) -> Vec<Node> {
    let mut nodes: BTreeMap<u32, Node> = state.nodes.iter().map(|(id, node)| (*id, self::node(state, node))).collect();
    if state.uses_ipv6_underlay() {
        for (record, node) in nodes.values_mut().zip(state.nodes.values()) {
            record.underlay_ip6.clone_from(&node.facts.underlay_ip6);
            record.ipv6_peers = state.ipv6_peers(node).collect();
        }
    }
    let preferred = state.services.values().filter_map(|service| service.spec.traffic.prefer.as_ref());
    for key in preferred.collect::<BTreeSet<_>>() {
        for (record, node) in nodes.values_mut().zip(state.nodes.values()) {
            let value = key.strip_prefix("node.labels.").and_then(|label| node.labels.get(label));
            record.zones.extend(value.map(|value| (key.clone(), value.clone())));
        }
    }
    // An address that came along from another host is a block of its own: the longest prefix wins.
    for container in state.containers.values() {
        let (Some(ip), Some(held)) = (container.ip, state.nodes.get(&container.node_id)) else { continue };
        if !held.blocks.iter().any(|block| block.contains(ip))
            && let Some(node) = nodes.get_mut(&held.id)
        {
            node.blocks.push(format!("{ip}/32"));
        }
    }
    nodes.into_values().collect()
}

fn node(state: &State, node: &state::Node) -> Node {
    Node {
        id: node.id,
        name: node.name.clone(),
        underlay_ip: node.facts.underlay_ip.clone(),
        blocks: node.blocks.iter().chain(&node.cni_block).map(ToString::to_string).collect(),
        cni_block: node.cni_block.map(|block| block.to_string()).unwrap_or_default(),
        host_endpoint_id: node.host_endpoint_id,
        frontend_ips: node.facts.frontend_ips.clone(),
        private_ip: node.facts.private_ip.clone(),
        private_network: node.facts.private_network,
        public_keys: node.public_keys.clone(),
        routes_natively: crate::network::native::is_enabled(state, node),
        ..Node::default()
    }
}
