//! The policy identities of the other nodes of a Kubernetes cluster.
//!
//! Kubernetes exempts only a pod's own node from ingress rules. Another node sends from its overlay address, but rules
//! name it by its own addresses, so its identity matches the rules for those outside addresses.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};

use ipnetwork::Ipv4Network;
use remuda_api::assignment::{Assignment, Node};

use super::outside::{OutsidePeers, Range};

/// The identity of a group is this plus the ID of its first node. No assignment has identities so high.
const NODE_IDENTITY: u32 = 1 << 31;

/// The addresses by which a rule can name a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Addresses {
    own: Vec<Range>,
    overlay: Range,
}

impl Addresses {
    pub(super) fn matching(&self, outside: &OutsidePeers) -> Vec<u32> {
        outside.matching_node(&self.own, self.overlay)
    }
}

/// Nodes that match the same rules share an identity, so tables do not grow with the cluster. Empty in a fleet with a server.
#[derive(Debug, Default)]
pub(super) struct OtherNodes {
    /// The addresses of the first node of each identity.
    pub(super) groups: BTreeMap<u32, Addresses>,
    /// The identity of each node, by node ID.
    pub(super) identities: BTreeMap<u32, u32>,
}

impl OtherNodes {
    pub(super) fn of(rest: &Assignment) -> OtherNodes {
        let mut found = OtherNodes::default();
        if !rest.fleet.as_ref().is_some_and(|fleet| fleet.is_serverless) {
            return found;
        }
        let mut outside = OutsidePeers::default();
        let rules = rest.policies.iter().filter(|policy| !policy.is_egress).flat_map(|policy| &policy.rules);
        for (position, rule) in rules.filter(|rule| !rule.any_outside).enumerate() {
            outside.add(position as u32, rule);
        }
        let mut by_rules: HashMap<Vec<u32>, u32> = HashMap::new();
        for node in rest.nodes.iter().filter(|node| node.id != rest.node_id) {
            let Some(overlay) = overlay_address(node) else { continue };
            let own = node.frontend_ips.iter().chain([&node.underlay_ip]).filter_map(|ip| ip.parse::<IpAddr>().ok());
            let addresses = Addresses { own: own.map(Range::of).collect(), overlay: Range::of(overlay.into()) };
            let id = *by_rules.entry(addresses.matching(&outside)).or_insert(NODE_IDENTITY | node.id);
            found.groups.entry(id).or_insert(addresses);
            found.identities.insert(node.id, id);
        }
        found
    }
}

/// The address from which a host's own processes reach containers.
pub(super) fn overlay_address(node: &Node) -> Option<Ipv4Addr> {
    node.blocks.first()?.parse::<Ipv4Network>().ok()?.nth(1)
}
