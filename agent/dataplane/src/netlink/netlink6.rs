//! IPv6 addresses, routes and neighbours, as [`crate::netlink`] has them for IPv4.

use std::io;
use std::net::{IpAddr, Ipv6Addr};

use netlink_packet_route::address::{AddressAttribute, AddressCacheInfo, AddressHeaderFlags, AddressMessage};
use netlink_packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourMessage, NeighbourState};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteType};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_DUMP, NLM_F_REPLACE};
use rtnetlink::{AddressMessageBuilder, RouteMessageBuilder};

use super::{Netlink, ROUTE_PROTOCOL, ignoring};

impl Netlink {
    /// v6 addresses of a device that are not link-local.
    pub(crate) fn addresses6(&mut self, interface: u32) -> io::Result<Vec<(Ipv6Addr, u8)>> {
        let mut query = AddressMessage::default();
        query.header.family = AddressFamily::Inet6;
        let mut found = Vec::new();
        for message in self.request(RouteNetlinkMessage::GetAddress(query), NLM_F_DUMP)? {
            let RouteNetlinkMessage::NewAddress(address) = message else { continue };
            if address.header.index != interface {
                continue;
            }
            found.extend(address.attributes.iter().filter_map(|attribute| match attribute {
                AddressAttribute::Address(IpAddr::V6(ip)) if !ip.is_unicast_link_local() => {
                    Some((*ip, address.header.prefix_len))
                }
                _ => None,
            }));
        }
        Ok(found)
    }

    /// Nobody else has it, so nobody is asked (no duplicate address detection).
    pub(crate) fn add_address6(&mut self, interface: u32, ip: Ipv6Addr) -> io::Result<()> {
        let mut message = AddressMessageBuilder::<Ipv6Addr>::new().ifindex(interface).address(ip, 128).build();
        message.header.flags |= AddressHeaderFlags::NoDad;
        self.order(RouteNetlinkMessage::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Like [`Netlink::add_address6`], but the kernel selects it as a source only for a route that names it.
    pub(crate) fn add_deprecated_address6(&mut self, interface: u32, ip: Ipv6Addr) -> io::Result<()> {
        let mut message = AddressMessageBuilder::<Ipv6Addr>::new().ifindex(interface).address(ip, 128).build();
        message.header.flags |= AddressHeaderFlags::NoDad;
        let mut lifetimes = AddressCacheInfo::default();
        (lifetimes.ifa_preferred, lifetimes.ifa_valid) = (0, u32::MAX);
        message.attributes.push(AddressAttribute::CacheInfo(lifetimes));
        self.order(RouteNetlinkMessage::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE)
    }

    pub(crate) fn delete_address6(&mut self, interface: u32, ip: Ipv6Addr, prefix: u8) -> io::Result<()> {
        let message = AddressMessageBuilder::<Ipv6Addr>::new().ifindex(interface).address(ip, prefix).build();
        ignoring(&[libc::EADDRNOTAVAIL], self.order(RouteNetlinkMessage::DelAddress(message), 0))
    }

    /// A route to `destination`/`prefix` through `gateway` on a device, without asking whether the gateway is there.
    pub(crate) fn add_route6(
        &mut self,
        destination: (Ipv6Addr, u8),
        gateway: Ipv6Addr,
        interface: u32,
        source: Option<Ipv6Addr>,
    ) -> io::Result<()> {
        let mut route = RouteMessageBuilder::<Ipv6Addr>::new_static()
            .destination_prefix(destination.0, destination.1)
            .gateway(gateway)
            .output_interface(interface)
            .protocol(RouteProtocol::from(ROUTE_PROTOCOL))
            .onlink();
        if let Some(source) = source {
            route = route.pref_source(source);
        }
        self.order(RouteNetlinkMessage::NewRoute(route.build()), NLM_F_CREATE | NLM_F_REPLACE)
    }

    pub(crate) fn delete_route6(&mut self, route: RouteMessage) -> io::Result<()> {
        ignoring(&[libc::ESRCH], self.order(RouteNetlinkMessage::DelRoute(route), 0))
    }

    /// v6 routes of the main table that we made, with their destinations.
    pub(crate) fn our_routes6(&mut self) -> io::Result<Vec<((Ipv6Addr, u8), RouteMessage)>> {
        let query = RouteMessageBuilder::<Ipv6Addr>::new_static().build();
        let mut found = Vec::new();
        for message in self.request(RouteNetlinkMessage::GetRoute(query), NLM_F_DUMP)? {
            let RouteNetlinkMessage::NewRoute(route) = message else { continue };
            // A kernel without IPv6 answers with what it has.
            let is_ours = route.header.protocol == RouteProtocol::from(ROUTE_PROTOCOL);
            if !is_ours || route.header.address_family != AddressFamily::Inet6 {
                continue;
            }
            let ip = route.attributes.iter().find_map(|a| match a {
                RouteAttribute::Destination(RouteAddress::Inet6(ip)) => Some(*ip),
                _ => None,
            });
            let destination = (ip.unwrap_or(Ipv6Addr::UNSPECIFIED), route.header.destination_prefix_length);
            found.push((destination, route));
        }
        Ok(found)
    }

    /// Would the kernel send a packet there, and not keep it?
    pub fn leads_out6(&mut self, destination: Ipv6Addr) -> io::Result<bool> {
        let query = RouteMessageBuilder::<Ipv6Addr>::new_static().destination_prefix(destination, 128).build();
        let answer = self.request(RouteNetlinkMessage::GetRoute(query), 0)?;
        let is_sent = |message: &RouteNetlinkMessage| matches!(message, RouteNetlinkMessage::NewRoute(route) if route.header.kind == RouteType::Unicast);
        Ok(answer.iter().any(is_sent))
    }

    /// A neighbour that never expires and is never asked for.
    pub(crate) fn add_permanent_neighbour6(&mut self, interface: u32, ip: Ipv6Addr, mac: [u8; 6]) -> io::Result<()> {
        let mut message = NeighbourMessage::default();
        message.header.family = AddressFamily::Inet6;
        message.header.ifindex = interface;
        message.header.state = NeighbourState::Permanent;
        message.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet6(ip)));
        message.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
        self.order(RouteNetlinkMessage::NewNeighbour(message), NLM_F_CREATE | NLM_F_REPLACE)
    }
}
