//! Selects the peers that a host probes. Pure.

use std::net::{IpAddr, Ipv4Addr};

use remuda_agent_model::observed::ObservedKernel;

use crate::roster::Roster;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub node_id: u16,
    /// The overlay address of its `remuda0`.
    pub host_ip: Ipv4Addr,
    /// Its address in the family that the pair uses.
    pub underlay_ip: IpAddr,
    /// The size of a full probe: the MTU of this host's `remuda0`.
    pub full_bytes: u16,
}

/// The nearest `each_side` peers in both directions of each family's circle of node ids. The choice is symmetric, so
/// both ends of a path report on it. A peer that the dataplane does not know yet is left out.
pub fn nearest(roster: &Roster, kernel: &ObservedKernel, each_side: usize) -> Vec<Target> {
    let Some(host) = &kernel.host else { return Vec::new() };
    let target = |node_id: u16| {
        let (host_ip, underlay_ip) = (roster.peers.get(&node_id)?.host_ip?, kernel.nodes.get(&node_id)?.address()?);
        Some(Target { node_id, host_ip, underlay_ip, full_bytes: host.endpoint_mtu })
    };
    neighbours(roster, each_side).into_iter().filter_map(target).collect()
}

fn neighbours(roster: &Roster, each_side: usize) -> Vec<u16> {
    let near = |is_ipv6| roster.circle(is_ipv6).take(each_side).chain(roster.circle(is_ipv6).rev().take(each_side));
    let mut ids: Vec<u16> = near(false).chain(near(true)).map(|(node_id, _)| *node_id).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roster::{Peer, Place};

    fn roster(node_id: u16, hosts: u16) -> Roster {
        let peer = Peer { underlay: Ipv4Addr::LOCALHOST.into(), host_ip: Some(Ipv4Addr::LOCALHOST) };
        let peers = (1..=hosts).filter(|id| *id != node_id).map(|id| (id, peer)).collect();
        Roster { own: Place { node_id, underlay: Ipv4Addr::LOCALHOST.into(), key: None }, peers, other_key: None }
    }

    #[test]
    fn the_choice_is_symmetric_and_does_not_grow_with_the_fleet() {
        assert_eq!(neighbours(&roster(1, 1_000), 3), [2, 3, 4, 998, 999, 1_000]);
        for hosts in 1..12 {
            for node_id in 1..=hosts {
                let peers = neighbours(&roster(node_id, hosts), 3);
                assert_eq!(peers.len(), usize::from(hosts - 1).min(6));
                assert!(peers.iter().all(|peer| neighbours(&roster(*peer, hosts), 3).contains(&node_id)));
            }
        }
    }

    #[test]
    fn a_host_without_a_dataplane_probes_nobody() {
        assert_eq!(nearest(&roster(1, 3), &ObservedKernel::default(), 3), []);
    }

    #[test]
    fn the_choice_stays_symmetric_among_hosts_of_different_families() {
        use remuda_api::assignment::{Assignment, Node};
        let node = |id: u32| Node {
            id,
            underlay_ip: if id % 7 == 3 { format!("2001:db8::{id}") } else { format!("192.0.2.{id}") },
            underlay_ip6: if id % 7 == 5 { format!("2001:db8::{id}") } else { String::new() },
            ..Node::default()
        };
        let of = |id: u16| {
            let nodes = (1..=40).map(node).collect();
            neighbours(&Roster::of(&Assignment { node_id: id.into(), nodes, ..Assignment::default() }).unwrap(), 3)
        };
        assert_eq!(of(10), [3, 5, 12, 17, 19, 40]);
        assert!((1..=40).all(|id| of(id).into_iter().all(|peer| of(peer).contains(&id))));
    }
}
