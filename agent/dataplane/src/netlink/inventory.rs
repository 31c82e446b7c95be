//! A snapshot of the host's interfaces, addresses and routes.

use std::io;
use std::net::IpAddr;

use ipnetwork::Ipv4Network;
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::address::{AddressAttribute, AddressMessage};
use netlink_packet_route::route::{RouteAttribute, RouteHeader, RouteMessage, RouteType};
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_core::NLM_F_DUMP;

use super::{Device, Netlink, destination_of};

/// The host's network configuration, without the interfaces of containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    pub interfaces: Vec<Interface>,
    /// IPv4 unicast routes of all tables, one entry per next hop.
    pub routes: Vec<HostRoute>,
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
    /// Primary, secondary and labelled addresses, in the kernel's order.
    pub addresses: Vec<IpAddr>,
}

/// A route through one interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostRoute {
    pub destination: Ipv4Network,
    pub interface: u32,
    /// It is in the main table, and not in one for policy routing.
    pub is_main: bool,
}

impl Netlink {
    /// Reads the interfaces, addresses and routes of this network namespace.
    pub fn inventory(&mut self) -> io::Result<Inventory> {
        let devices = self.devices()?.into_iter().filter(|device| !is_container_device(device));
        let addresses = self.request(RouteNetlinkMessage::GetAddress(AddressMessage::default()), NLM_F_DUMP)?;
        let addresses: Vec<(u32, IpAddr)> = addresses.iter().filter_map(address).collect();
        let interface = |device: Device| Interface {
            addresses: addresses.iter().filter(|(index, _)| *index == device.index).map(|(_, ip)| *ip).collect(),
            name: device.name,
            kind: device.kind,
            index: device.index,
            mtu: device.mtu,
            mac: device.mac,
            is_up: device.is_up,
        };
        let query = RouteMessageBuilder::<std::net::Ipv4Addr>::new().build();
        let mut routes = Vec::new();
        for message in self.request(RouteNetlinkMessage::GetRoute(query), NLM_F_DUMP)? {
            if let RouteNetlinkMessage::NewRoute(route) = message {
                routes.extend(next_hops(&route));
            }
        }
        Ok(Inventory { interfaces: devices.map(interface).collect(), routes })
    }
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

fn next_hops(route: &RouteMessage) -> Vec<HostRoute> {
    let (ip, prefix) = destination_of(route);
    let (RouteType::Unicast, Ok(destination)) = (route.header.kind, Ipv4Network::new(ip, prefix)) else {
        return Vec::new();
    };
    let interfaces = route.attributes.iter().flat_map(|attribute| match attribute {
        RouteAttribute::Oif(index) => vec![*index],
        RouteAttribute::MultiPath(hops) => hops.iter().map(|hop| hop.interface_index).collect(),
        _ => Vec::new(),
    });
    let is_main = route.header.table == RouteHeader::RT_TABLE_MAIN;
    interfaces.map(|interface| HostRoute { destination, interface, is_main }).collect()
}
