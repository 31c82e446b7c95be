//! The address family in which each pair of hosts carries the tunnel.

use std::collections::BTreeSet;

use remuda_api::tunnel::family::{FEATURE, Family};
use serde::{Deserialize, Serialize};

use super::{Node, State};

/// The families that the server has chosen for a dual-stack host. Of two hosts, the one with the lower id lists the other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FamilyChoice {
    /// It uses IPv6 with every dual-stack peer, including those that join later.
    pub prefers_ipv6: bool,
    /// Peers with which it uses IPv6 although neither host prefers it.
    pub ipv6_peers: BTreeSet<u32>,
    /// Peers with which it uses IPv4 although one of the hosts prefers IPv6.
    pub ipv4_peers: BTreeSet<u32>,
}

impl FamilyChoice {
    pub fn is_unused(&self) -> bool {
        *self == FamilyChoice::default()
    }
}

impl Node {
    pub fn is_dual_stack(&self) -> bool {
        self.facts.only_family().is_none()
    }

    pub fn is_ipv6_only(&self) -> bool {
        self.facts.only_family() == Some(Family::Ipv6)
    }

    /// The family that the server has chosen for two dual-stack hosts.
    pub fn chosen_family(&self, peer: &Node) -> Family {
        let (low, high) = if self.id < peer.id { (self, peer) } else { (peer, self) };
        let is_ipv6 = if low.family.prefers_ipv6 || high.family.prefers_ipv6 {
            !low.family.ipv4_peers.contains(&high.id)
        } else {
            low.family.ipv6_peers.contains(&high.id)
        };
        if is_ipv6 { Family::Ipv6 } else { Family::Ipv4 }
    }

    /// Whether one of the hosts has only IPv4 and the other only IPv6.
    pub fn lacks_common_family(&self, peer: &Node) -> bool {
        self.facts.only_family().zip(peer.facts.only_family()).is_some_and(|(own, other)| own != other)
    }
}

impl State {
    /// Whether tunnel packets in this environment can have an outer IPv6 header. Only then do assignments have the
    /// IPv6 addresses of dual-stack hosts, which older agents reject.
    pub fn uses_ipv6_underlay(&self) -> bool {
        let nodes = || self.nodes.values();
        if nodes().any(|node| node.is_ipv6_only()) {
            // A first host counts, so that its containers keep their MTU when the second one joins.
            return self.nodes.len() == 1 || nodes().filter(|node| node.facts.address6().is_some()).nth(1).is_some();
        }
        nodes().any(|node| self.ipv6_peers(node).next().is_some()) && self.allows_ipv6_fallback()
    }

    /// Whether dual-stack pairs may use IPv6. While they may not, those that had changed use IPv4 again.
    pub fn allows_ipv6_fallback(&self) -> bool {
        self.host_without(FEATURE).is_none() && self.has_room_for_ipv6_header(None)
    }

    /// The dual-stack peers with which a dual-stack host uses IPv6. Each pair is returned for only one of its hosts.
    pub fn ipv6_peers<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = u32> + 'a {
        let all = node.family.prefers_ipv6.then(|| self.nodes.values()).into_iter().flatten();
        let all = all.filter(|peer| !peer.family.prefers_ipv6 || peer.id > node.id);
        let listed = node.family.ipv6_peers.iter().filter_map(|id| self.nodes.get(id));
        let listed = listed.filter(|peer| !node.family.prefers_ipv6 && !peer.family.prefers_ipv6);
        all.chain(listed)
            .filter(|peer| node.is_dual_stack() && peer.is_dual_stack() && node.chosen_family(peer) == Family::Ipv6)
            .map(|peer| peer.id)
    }

    /// The family of the tunnel between two hosts. `None` if they have none in common, or one is unknown.
    pub fn family_between(&self, one: u32, other: u32) -> Option<Family> {
        let (one, other) = (self.nodes.get(&one)?, self.nodes.get(&other)?);
        if one.lacks_common_family(other) {
            return None;
        }
        let chosen =
            || Some(one.chosen_family(other)).filter(|family| *family == Family::Ipv6 && self.uses_ipv6_underlay());
        Some(one.facts.only_family().or(other.facts.only_family()).or_else(chosen).unwrap_or(Family::Ipv4))
    }

    /// The hosts that have only IPv4, and those that have only IPv6. Both are empty unless there are some of each.
    pub fn hosts_without_common_family(&self) -> [Vec<u32>; 2] {
        let only = |family| -> Vec<u32> {
            self.nodes.values().filter(|node| node.facts.only_family() == Some(family)).map(|node| node.id).collect()
        };
        let only6 = only(Family::Ipv6);
        let only4 = if only6.is_empty() { Vec::new() } else { only(Family::Ipv4) };
        if only4.is_empty() { Default::default() } else { [only4, only6] }
    }
}
