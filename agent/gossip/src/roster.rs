//! Who the peers of this host are, out of its assignment. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use remuda_agent_model::desired::{Desired, first_address};
use remuda_api::assignment::{Assignment, Node};
use remuda_api::tunnel::family::{self, Family};

use super::addresses::Addresses;
use super::seal::FleetKey;

/// Each host is probed by the three before it in the circle of node ids of each of its families, however large the fleet is.
pub const WITNESSES: usize = 3;

/// This host's place among the hosts of its environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    pub own: Place,
    /// The hosts that have an address family in common with this one.
    pub peers: BTreeMap<u16, Peer>,
    /// During a rotation, a second key with which peers may send.
    pub other_key: Option<FleetKey>,
}

/// What a conversation with others rests on; when its id or address changes, they begin anew.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub node_id: u16,
    /// IPv4 comes first.
    pub underlay: Addresses,
    /// None = no gossip in this fleet.
    pub key: Option<FleetKey>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its addresses in the families that both hosts have. The first is in the family that the pair uses.
    pub underlay: Addresses,
    /// Overlay address of its host endpoint; None while it has no block.
    pub host_ip: Option<Ipv4Addr>,
}

impl Roster {
    /// None if this host is not in its own assignment, which the source does not let through.
    pub fn of(assignment: &Assignment) -> Option<Roster> {
        let own = assignment.own_node()?;
        let mut peers: BTreeMap<u16, Peer> = assignment.nodes.iter().filter_map(|node| peer(own, node)).collect();
        let node_id = u16::try_from(assignment.node_id).ok()?;
        let underlay = peers.remove(&node_id)?.underlay;
        let key = assignment.fleet.as_ref().and_then(|fleet| FleetKey::parse(&fleet.gossip_key));
        let other_key = assignment.fleet.as_ref().and_then(|fleet| FleetKey::parse(&fleet.other_gossip_key));
        Some(Roster { own: Place { node_id, underlay, key }, peers, other_key })
    }

    /// The same roster with the addresses that the tunnel uses. Behind 1:1 NAT, these differ from the advertised ones.
    pub fn with_tunnel_addresses(mut self, desired: &Desired) -> Roster {
        self.own.underlay.replace_ipv4(desired.host.underlay_ip);
        for (node_id, peer) in &mut self.peers {
            if let Some(node) = desired.nodes.get(node_id) {
                peer.underlay.replace_ipv4(node.underlay_ip);
            }
        }
        self
    }

    /// The hosts whose host endpoint this one probes: the next ones in each circle.
    pub fn witnessed(&self) -> Vec<(u16, Ipv4Addr)> {
        let next = |is_ipv6| self.circle(is_ipv6).filter_map(|(id, peer)| Some((*id, peer.host_ip?))).take(WITNESSES);
        next(false).chain(next(true).filter(|found| next(false).all(|other| other != *found))).collect()
    }

    /// The peers that share one family with this host, by node id, starting after this host. With a single circle, a
    /// host whose neighbours all lack its family would not be probed.
    pub(crate) fn circle(&self, is_ipv6: bool) -> impl DoubleEndedIterator<Item = (&u16, &Peer)> {
        let (before, behind) = (self.peers.range(..self.own.node_id), self.peers.range(self.own.node_id..));
        behind.chain(before).filter(move |(_, peer)| peer.underlay.has_family(is_ipv6))
    }
}

fn peer(own: &Node, node: &Node) -> Option<(u16, Peer)> {
    let ip4 = node.underlay_ip.parse().ok().filter(|_| !family::is_ipv6_only(&own.underlay_ip)).map(IpAddr::V4);
    let ip6 = family::address6(own).and(family::address6(node)).map(IpAddr::V6);
    let underlay = Addresses::of(match family::between(own, node)? {
        Family::Ipv4 => [ip4, ip6],
        Family::Ipv6 => [ip6, ip4],
    })?;
    let host_ip = node.blocks.first().and_then(|block| block.parse().ok()).map(|block| first_address(&block));
    Some((u16::try_from(node.id).ok()?, Peer { underlay, host_ip }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_agent_model::desired::fixtures::two_hosts;

    fn circle(node_id: u16, peers: &[u16]) -> Vec<u16> {
        let peer = |id: &u16| {
            let host_ip = (*id < 900).then(|| Ipv4Addr::new(10, 42, 0, *id as u8));
            (*id, Peer { underlay: Ipv4Addr::LOCALHOST.into(), host_ip })
        };
        let own = Place { node_id, underlay: Ipv4Addr::LOCALHOST.into(), key: None };
        let roster = Roster { own, peers: peers.iter().map(peer).collect(), other_key: None };
        roster.witnessed().into_iter().map(|(id, _)| id).collect()
    }

    #[test]
    fn the_next_three_in_the_circle_are_probed() {
        assert_eq!(circle(3, &[1, 2, 4, 7, 9]), [4, 7, 9]);
        assert_eq!(circle(7, &[1, 2, 4, 9]), [9, 1, 2]);
        assert_eq!(circle(9, &[4]), [4]);
        assert_eq!(circle(9, &[]), [0; 0]);
    }

    #[test]
    fn a_host_without_a_block_cannot_be_probed() {
        assert_eq!(circle(3, &[900, 1]), [1]);
    }

    #[test]
    fn the_assignment_names_peers_and_their_host_endpoints() {
        let mut assignment = two_hosts();
        let roster = Roster::of(&assignment).expect("this host is in it");
        assert_eq!((roster.own.node_id, roster.own.key.is_some(), roster.peers.len()), (1, false, 1));
        assert_eq!(roster.peers[&2].host_ip, Some(Ipv4Addr::new(10, 42, 2, 1)));
        assignment.fleet.as_mut().expect("a fleet").gossip_key = "00".repeat(32);
        assert!(Roster::of(&assignment).expect("this host is in it").own.key.is_some());
        assignment.node_id = 9;
        assert!(Roster::of(&assignment).is_none());
    }

    /// Host 1 has both families, 2 to 5 have IPv4, 6 has IPv6, and 7 has both and uses IPv6 with 1.
    fn mixed(node_id: u32) -> Roster {
        let node = |id: u32| Node {
            id,
            underlay_ip: if id == 6 { "2001:db8::6".into() } else { format!("192.0.2.{id}") },
            underlay_ip6: if id == 1 || id == 7 { format!("2001:db8::{id}") } else { String::new() },
            ipv6_peers: if id == 7 { vec![1] } else { Vec::new() },
            blocks: vec![format!("10.42.{id}.0/26")],
            ..Node::default()
        };
        Roster::of(&Assignment { node_id, nodes: (1..=7).map(node).collect(), ..Assignment::default() }).unwrap()
    }

    #[test]
    fn a_peer_has_the_addresses_of_the_common_families_and_the_pairs_choice_comes_first() {
        let of = |own, peer| mixed(own).peers.get(&peer).map(|peer| peer.underlay);
        let addresses = |first: &str, second: &str| Addresses::of([first.parse().ok(), second.parse().ok()]);
        assert_eq!((of(2, 6), of(6, 2)), (None, None));
        assert_eq!((of(2, 1), of(6, 1)), (addresses("192.0.2.1", ""), addresses("2001:db8::1", "")));
        assert_eq!(of(1, 7), addresses("2001:db8::7", "192.0.2.7"));
        assert_eq!(Some(mixed(7).own.underlay), addresses("192.0.2.7", "2001:db8::7"));
        assert_eq!(Some(mixed(6).own.underlay), addresses("2001:db8::6", ""));
    }

    #[test]
    fn a_host_is_witnessed_although_its_neighbours_lack_its_family() {
        let ids = |own| mixed(own).witnessed().into_iter().map(|(id, _)| id).collect::<Vec<_>>();
        assert_eq!([1, 5, 6, 7].map(ids), [vec![2, 3, 4, 6, 7], vec![7, 1, 2], vec![7, 1], vec![1, 2, 3, 6]]);
    }
}
