//! The address family in which two hosts exchange tunnel packets, gossip and WireGuard traffic.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::assignment::{Assignment, Node};

/// In [`crate::link::HostFacts::features`]: the agent accepts hosts with IPv6 addresses, and follows [`between`].
pub const FEATURE: &str = "ipv6-underlay";
/// How much longer an outer IPv6 header is than an outer IPv4 header.
pub const IPV6_EXTRA_BYTES: u32 = 20;

/// An address family of the underlay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    Ipv4,
    Ipv6,
}

impl Family {
    /// How much longer its outer header is than that of IPv4. Probe results and the MTU arithmetic assume IPv4.
    pub const fn extra_bytes(self) -> u32 {
        match self {
            Family::Ipv4 => 0,
            Family::Ipv6 => IPV6_EXTRA_BYTES,
        }
    }
}

/// The node id in an address of 240.0.0.0/16. Agents use these addresses as placeholders for hosts without IPv4.
pub fn placeholder_node(ip: Ipv4Addr) -> Option<u32> {
    (ip.to_bits() >> 16 == 0xf000).then_some(ip.to_bits() & 0xffff)
}

/// Whether a host with this `underlay_ip` has no IPv4 address on the underlay.
pub fn is_ipv6_only(underlay_ip: &str) -> bool {
    underlay_ip.parse::<Ipv6Addr>().is_ok()
}

/// The IPv6 address of a host's tunnel.
pub fn address6(node: &Node) -> Option<Ipv6Addr> {
    node.underlay_ip.parse().or_else(|_| node.underlay_ip6.parse()).ok()
}

/// The family of a pair of hosts, or `None` if they have none in common. The order of the two does not matter.
pub fn between(one: &Node, other: &Node) -> Option<Family> {
    let has_ipv4 = !is_ipv6_only(&one.underlay_ip) && !is_ipv6_only(&other.underlay_ip);
    let has_ipv6 = address6(one).is_some() && address6(other).is_some();
    let prefers_ipv6 = one.ipv6_peers.contains(&other.id) || other.ipv6_peers.contains(&one.id);
    match (has_ipv4, has_ipv6) {
        (true, true) if prefers_ipv6 => Some(Family::Ipv6),
        (true, _) => Some(Family::Ipv4),
        (false, true) => Some(Family::Ipv6),
        (false, false) => None,
    }
}

/// The hosts to which the assignment's host has no tunnel, because they share no address family with it.
pub fn unreachable_nodes(assignment: &Assignment) -> impl Iterator<Item = u32> {
    let own = assignment.own_node();
    let is_apart = move |node: &&Node| own.is_some_and(|own| between(own, node).is_none());
    assignment.nodes.iter().filter(is_apart).map(|node| node.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u32, underlay_ip: &str, underlay_ip6: &str) -> Node {
        Node { id, underlay_ip: underlay_ip.into(), underlay_ip6: underlay_ip6.into(), ..Node::default() }
    }

    #[test]
    fn both_hosts_choose_the_same_family() {
        let (only4, only6) = (node(1, "192.0.2.1", ""), node(2, "2001:db8::2", ""));
        let (dual, other_dual) = (node(3, "192.0.2.3", "2001:db8::3"), node(4, "192.0.2.4", "2001:db8::4"));
        let moved = Node { ipv6_peers: vec![1, 3], ..node(5, "192.0.2.5", "2001:db8::5") };
        let cases = [
            (&only4, &dual, Some(Family::Ipv4)),
            (&only6, &dual, Some(Family::Ipv6)),
            (&only4, &only6, None),
            (&dual, &other_dual, Some(Family::Ipv4)),
            (&dual, &moved, Some(Family::Ipv6)),
            (&other_dual, &moved, Some(Family::Ipv4)),
            (&only4, &moved, Some(Family::Ipv4)),
        ];
        for (one, other, family) in cases {
            assert_eq!((between(one, other), between(other, one)), (family, family), "{} and {}", one.id, other.id);
        }
    }
}
