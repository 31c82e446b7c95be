//! A peer, as the dataplane knows it.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use remuda_abi::tunnel6;
use remuda_api::tunnel::family::Family;

/// Another host of the environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: u16,
    /// Its IPv4 tunnel address, or [`placeholder_address`] if it has none. The maps identify a host by this address.
    pub underlay_ip: Ipv4Addr,
    /// Its IPv6 tunnel address, if this host has one too. Tunnel packets are accepted from both addresses.
    pub underlay_ip6: Option<Ipv6Addr>,
    /// The family in which this host sends to it. `None` if they have none in common.
    pub family: Option<Family>,
}

impl Node {
    /// A peer that is reached only over IPv4.
    pub const fn ipv4(id: u16, underlay_ip: Ipv4Addr) -> Node {
        Node { id, underlay_ip, underlay_ip6: None, family: Some(Family::Ipv4) }
    }

    /// The address to which this host sends everything for the peer.
    pub fn address(&self) -> Option<IpAddr> {
        match self.family? {
            Family::Ipv4 => Some(self.underlay_ip.into()),
            Family::Ipv6 => self.underlay_ip6.map(IpAddr::from),
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address() {
            Some(address) => write!(f, "node {} at {address}", self.id),
            None => write!(f, "node {} without a common address family", self.id),
        }
    }
}

/// The address that stands for a host without IPv4 in the maps: its node id in 240.0.0.0/16. It is never on the network.
pub const fn placeholder_address(node_id: u16) -> Ipv4Addr {
    Ipv4Addr::from_bits(u32::from_be(tunnel6::placeholder_be(node_id)))
}

/// Whether this is a [`placeholder_address`].
pub const fn is_placeholder(ip: Ipv4Addr) -> bool {
    tunnel6::is_placeholder(ip.to_bits().to_be())
}
