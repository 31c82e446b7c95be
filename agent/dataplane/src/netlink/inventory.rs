//! A snapshot of the host's interfaces, addresses and routes.

use std::io;
use std::net::{IpAddr, Ipv6Addr};

use ipnetwork::{Ipv4Network, Ipv6Network};
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteProtocol, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_core::NLM_F_DUMP;

use super::{Device, Netlink, destination_of};

/// The host's network configuration, without the interfaces of containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    pub interfaces: Vec<Interface>,
    /// IPv4 unicast routes of all tables, one entry per next hop.
    pub routes: Vec<HostRoute>,
    /// The same for IPv6.
    pub routes6: Vec<HostRoute<Ipv6Network>>,
}

/// An interface with its addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    /// As in [`Device::kind`].
    pub kind: String,
    pub index: u32,
    pub mtu: u32,
    pub mac: Vec<u8>,
    pub is_up: bool,
    /// Primary, secondary and labelled addresses, in the kernel's order. IPv4 addresses that exist only as local
    /// routes come last.
    pub addresses: Vec<IpAddr>,
    /// The IPv6 addresses among them that are not temporary, tentative or deprecated.
    pub stable_addresses6: Vec<StableAddress>,
}

/// An IPv6 address that other hosts can rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StableAddress {
    pub ip: Ipv6Addr,
    pub prefix_len: u8,
    /// It has no lifetime, unlike an address from a router advertisement or DHCPv6.
    pub is_permanent: bool,
}

/// A route through one interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostRoute<Network = Ipv4Network> {
    pub destination: Network,
    pub interface: u32,
    /// It is in the main table, and not in one for policy routing.
    pub is_main: bool,
}

impl Netlink {
    /// Reads the interfaces, addresses and routes of this network namespace.
    pub fn inventory(&mut self) -> io::Result<Inventory> {
        let devices = self.devices()?.into_iter().filter(|device| !is_container_device(device));
        let addresses = self.request(RouteNetlinkMessage::GetAddress(AddressMessage::default()), NLM_F_DUMP)?;
        let stable: Vec<(u32, StableAddress)> = addresses.iter().filter_map(stable_address).collect();
        let mut addresses: Vec<(u32, IpAddr)> = addresses.iter().filter_map(address).collect();
        let all4 = self.all_routes(RouteMessageBuilder::<std::net::Ipv4Addr>::new_static().build())?;
        for (index, ip) in all4.iter().filter_map(routed_address) {
            if addresses.iter().all(|(_, known)| *known != ip) {
                addresses.push((index, ip));
            }
        }
        let interface = |device: Device| Interface {
            addresses: addresses.iter().filter(|(index, _)| *index == device.index).map(|(_, ip)| *ip).collect(),
            stable_addresses6: stable.iter().filter(|(index, _)| *index == device.index).map(|(_, it)| *it).collect(),
            name: device.name,
            kind: device.kind,
            index: device.index,
            mtu: device.mtu,
            mac: device.mac,
            is_up: device.is_up,
        };
        let routes = host_routes(&all4, destination4);
        let mut routes6 =
            host_routes(&self.all_routes(RouteMessageBuilder::<Ipv6Addr>::new_static().build())?, destination6);
        // Every new veth gets a link-local route, which is no change of the host's networks.
        routes6.retain(|route| !route.destination.ip().is_unicast_link_local());
        Ok(Inventory { interfaces: devices.map(interface).collect(), routes, routes6 })
    }

    fn all_routes(&mut self, query: RouteMessage) -> io::Result<Vec<RouteMessage>> {
        let route = |message| if let RouteNetlinkMessage::NewRoute(route) = message { Some(route) } else { None };
        Ok(self.request(RouteNetlinkMessage::GetRoute(query), NLM_F_DUMP)?.into_iter().filter_map(route).collect())
    }
}

fn host_routes<Network: Copy>(
    routes: &[RouteMessage],
    destination: fn(&RouteMessage) -> Option<Network>,
) -> Vec<HostRoute<Network>> {
    let unicast = routes.iter().filter(|route| route.header.kind == RouteType::Unicast);
    unicast.filter_map(|route| Some(next_hops(route, destination(route)?))).flatten().collect()
}

/// The interface and address of a route such as `local 203.0.113.10 dev eth0`, which Google's guest agent adds for a load
/// balancer. The kernel's own local routes belong to assigned addresses, and those in other tables to transparent proxies.
fn routed_address(route: &RouteMessage) -> Option<(u32, IpAddr)> {
    let RouteHeader { kind, table, protocol, .. } = route.header;
    if kind != RouteType::Local || table != libc::RT_TABLE_LOCAL || protocol == RouteProtocol::Kernel {
        return None;
    }
    let single = destination4(route).filter(|network| network.prefix() == 32)?;
    Some((next_hops(route, single).first()?.interface, single.ip().into()))
}

/// A container's veth: ours are named `rm` and a hexadecimal id, and Docker's are ports of a bridge.
fn is_container_device(device: &Device) -> bool {
    let is_ours = device.name.strip_prefix("rm").is_some_and(|id| u32::from_str_radix(id, 16).is_ok());
    device.kind == "veth" && (is_ours || (device.name.starts_with("veth") && device.controller != 0))
}

/// On a point-to-point link, `IFA_ADDRESS` is the other end and `IFA_LOCAL` is ours.
fn address(message: &RouteNetlinkMessage) -> Option<(u32, IpAddr)> {
    let RouteNetlinkMessage::NewAddress(address) = message else { return None };
    // A floating address belongs to the fleet, whichever host holds it.
    if super::floating::is_floating(address) {
        return None;
    }
    let mut found = None;
    for attribute in &address.attributes {
        match attribute {
            AddressAttribute::Local(ip) => found = Some(*ip),
            AddressAttribute::Address(ip) => found = found.or(Some(*ip)),
            _ => {}
        }
    }
    Some((address.header.index, found?))
}

fn stable_address(message: &RouteNetlinkMessage) -> Option<(u32, StableAddress)> {
    // For IPv6, `Secondary` is `IFA_F_TEMPORARY`. An address that failed duplicate detection stays tentative.
    let unstable = AddressHeaderFlags::Secondary | AddressHeaderFlags::Tentative | AddressHeaderFlags::Deprecated;
    let (RouteNetlinkMessage::NewAddress(AddressMessage { header, .. }), (index, IpAddr::V6(ip))) =
        (message, address(message)?)
    else {
        return None;
    };
    let is_permanent = header.flags.contains(AddressHeaderFlags::Permanent);
    let found = StableAddress { ip, prefix_len: header.prefix_len, is_permanent };
    (!header.flags.intersects(unstable)).then_some((index, found))
}

fn destination4(route: &RouteMessage) -> Option<Ipv4Network> {
    let (ip, prefix) = destination_of(route);
    Ipv4Network::new(ip, prefix).ok()
}

/// A kernel without IPv6 answers with the routes of other families. Cloned routes are cached path MTUs and redirects.
fn destination6(route: &RouteMessage) -> Option<Ipv6Network> {
    if route.header.address_family != AddressFamily::Inet6 || route.header.flags.contains(RouteFlags::Cloned) {
        return None;
    }
    let ip = route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet6(ip)) => Some(*ip),
        _ => None,
    });
    Ipv6Network::new(ip.unwrap_or(Ipv6Addr::UNSPECIFIED), route.header.destination_prefix_length).ok()
}

fn next_hops<Network: Copy>(route: &RouteMessage, destination: Network) -> Vec<HostRoute<Network>> {
    let interfaces = route.attributes.iter().flat_map(|attribute| match attribute {
        RouteAttribute::Oif(index) => vec![*index],
        RouteAttribute::MultiPath(hops) => hops.iter().map(|hop| hop.interface_index).collect(),
        _ => Vec::new(),
    });
    let is_main = route.header.table == RouteHeader::RT_TABLE_MAIN;
    interfaces.map(|interface| HostRoute { destination, interface, is_main }).collect()
}

#[cfg(test)]
mod tests {
    use rtnetlink::AddressMessageBuilder;

    use super::*;

    #[test]
    fn temporary_tentative_and_deprecated_addresses_are_not_stable() {
        let is_permanent = |flags| {
            let mut message =
                AddressMessageBuilder::<Ipv6Addr>::new().address("2001:db8::1".parse().unwrap(), 64).build();
            message.header.flags = flags;
            stable_address(&RouteNetlinkMessage::NewAddress(message)).map(|(_, found)| found.is_permanent)
        };
        assert_eq!(is_permanent(AddressHeaderFlags::empty()), Some(false));
        assert_eq!(is_permanent(AddressHeaderFlags::Permanent), Some(true));
        for flag in [AddressHeaderFlags::Secondary, AddressHeaderFlags::Tentative, AddressHeaderFlags::Deprecated] {
            assert_eq!(is_permanent(flag | AddressHeaderFlags::Permanent), None, "{flag:?}");
        }
    }

    #[test]
    fn an_ipv4_default_route_is_not_read_as_an_ipv6_one() {
        assert_eq!(destination6(&RouteMessageBuilder::<std::net::Ipv4Addr>::new_static().build()), None);
        assert_eq!(destination6(&RouteMessageBuilder::<Ipv6Addr>::new_static().build()), "::/0".parse().ok());
    }
}
