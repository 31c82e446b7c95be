//! Translates the 32-bit addresses by which the maps identify hosts to the addresses that are on the network.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use remuda_api::assignment::Assignment;
use remuda_api::tunnel::family::{self, Family};

use crate::action::placeholder_address;
use crate::desired::tunnel_address;

/// The hosts that have an IPv6 tunnel address, by their address in the maps.
#[derive(Default)]
pub(crate) struct Underlay(HashMap<Ipv4Addr, Host>);

struct Host {
    ip6: Ipv6Addr,
    /// It has no IPv4 address, or this host reaches it over IPv6.
    uses_ipv6: bool,
}

impl Underlay {
    pub(super) fn of(assignment: &Assignment) -> Underlay {
        let Some(own) = assignment.own_node() else { return Underlay::default() };
        let hosts = assignment.nodes.iter().filter_map(|node| {
            let (ip6, ip4) = (family::address6(node)?, tunnel_address(own, node).parse::<Ipv4Addr>().ok());
            let uses_ipv6 = ip4.is_none() || family::between(own, node) == Some(Family::Ipv6);
            Some((ip4.unwrap_or(placeholder_address(node.id as u16)), Host { ip6, uses_ipv6 }))
        });
        Underlay(hosts.collect())
    }

    /// The address to show for the host that has `key` in the maps.
    pub(super) fn address(&self, key: Ipv4Addr) -> IpAddr {
        self.0.get(&key).filter(|host| host.uses_ipv6).map_or(key.into(), |host| host.ip6.into())
    }

    /// The two ends of a tunnel packet. One that passes through WireGuard has an outer IPv4 header in either family.
    pub(super) fn ends(&self, ends: [IpAddr; 2]) -> [IpAddr; 2] {
        let host = |ip| if let IpAddr::V4(key) = ip { self.0.get(&key) } else { None };
        let uses_ipv6 = ends.into_iter().filter_map(host).any(|host| host.uses_ipv6);
        ends.map(|ip| host(ip).filter(|_| uses_ipv6).map_or(ip, |host| host.ip6.into()))
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::Node;

    use super::*;

    #[test]
    fn a_host_is_shown_with_the_address_of_the_pairs_family() {
        let node = |id: u32| Node {
            id,
            underlay_ip: if id == 4 { "2001:db8::4".into() } else { format!("192.0.2.{id}") },
            underlay_ip6: if id == 4 { String::new() } else { format!("2001:db8::{id}") },
            ipv6_peers: if id == 3 { vec![1] } else { Vec::new() },
            ..Node::default()
        };
        let underlay =
            Underlay::of(&Assignment { node_id: 1, nodes: (1..=4).map(node).collect(), ..Assignment::default() });
        let keys = [Ipv4Addr::new(192, 0, 2, 2), Ipv4Addr::new(192, 0, 2, 3), placeholder_address(4)];
        assert_eq!(keys.map(|key| underlay.address(key).to_string()), ["192.0.2.2", "2001:db8::3", "2001:db8::4"]);
        let source = |key: Ipv4Addr| underlay.ends([[192, 0, 2, 1].into(), key.into()])[0].to_string();
        assert_eq!(keys.map(source), ["192.0.2.1", "2001:db8::1", "2001:db8::1"]);
    }
}
