//! The links on which a host announces floating addresses.

mod flows;
mod neighbour;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;

pub use neighbour::{NeighbourSocket, Received};

/// An Ethernet interface that uses ARP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    pub name: String,
    pub index: u32,
    pub mac: [u8; 6],
    pub has_carrier: bool,
    /// The subnets of its addresses, without single addresses and link-local ones.
    pub subnets: Vec<IpNetwork>,
}

/// Those of the named interfaces on which an address can be announced.
pub fn links(names: &BTreeSet<String>) -> io::Result<Vec<Link>> {
    let mut links: BTreeMap<String, Link> = BTreeMap::new();
    for entry in nix::ifaddrs::getifaddrs()? {
        // A labelled address is listed under a name such as `eth0:1`.
        let name = entry.interface_name.split(':').next().unwrap_or_default();
        if !names.contains(name) {
            continue;
        }
        let link = links.entry(name.to_owned()).or_insert_with(|| Link { name: name.to_owned(), ..Link::default() });
        let uses_arp = !entry.flags.contains(InterfaceFlags::IFF_NOARP);
        let hardware = entry.address.as_ref().and_then(SockaddrStorage::as_link_addr);
        if let Some(hardware) = hardware.filter(|hardware| uses_arp && hardware.hatype() == libc::ARPHRD_ETHER) {
            (link.index, link.mac) = (hardware.ifindex() as u32, hardware.addr().unwrap_or_default());
            link.has_carrier = entry.flags.contains(InterfaceFlags::IFF_RUNNING);
        }
        link.subnets.extend(ip_of(entry.address).zip(ip_of(entry.netmask)).and_then(subnet));
    }
    Ok(links.into_values().filter(|link| link.index != 0).collect())
}

fn ip_of(address: Option<SockaddrStorage>) -> Option<IpAddr> {
    let address = address?;
    address.as_sockaddr_in().map(|v4| v4.ip().into()).or_else(|| address.as_sockaddr_in6().map(|v6| v6.ip().into()))
}

fn subnet((ip, mask): (IpAddr, IpAddr)) -> Option<IpNetwork> {
    let (is_link_local, bits) = match ip {
        IpAddr::V4(ip) => (ip.is_link_local(), 32),
        IpAddr::V6(ip) => (ip.is_unicast_link_local(), 128),
    };
    let network = IpNetwork::with_netmask(ip, mask).ok().filter(|network| !is_link_local && network.prefix() < bits)?;
    IpNetwork::new(network.network(), network.prefix()).ok()
}
