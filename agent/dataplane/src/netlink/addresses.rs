//! The IPv4 addresses of devices.

use std::io;
use std::net::Ipv4Addr;

use netlink_packet_route::address::{AddressAttribute, AddressFlags};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::AddressMessageBuilder;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_DUMP, NLM_F_REPLACE};

use super::{Netlink, ignoring};

impl Netlink {
    /// v4 addresses of a device, with their prefix lengths.
    pub(crate) fn addresses(&mut self, interface: u32) -> io::Result<Vec<(Ipv4Addr, u8)>> {
        let mut query = netlink_packet_route::address::AddressMessage::default();
        query.header.family = AddressFamily::Inet;
        let answer = self.request(RouteNetlinkMessage::GetAddress(query), NLM_F_DUMP)?;
        let mut found = Vec::new();
        for message in answer {
            let RouteNetlinkMessage::NewAddress(address) = message else { continue };
            if address.header.index != interface {
                continue;
            }
            for attribute in &address.attributes {
                if let AddressAttribute::Local(std::net::IpAddr::V4(ip)) = attribute {
                    found.push((*ip, address.header.prefix_len));
                }
            }
        }
        Ok(found)
    }

    pub(crate) fn add_address(&mut self, interface: u32, ip: Ipv4Addr) -> io::Result<()> {
        let message = AddressMessageBuilder::<Ipv4Addr>::new().ifindex(interface).address(ip, 32).build();
        self.order(RouteNetlinkMessage::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Adds a point-to-point address, without a route to its peer.
    pub(crate) fn add_address_with_peer(&mut self, interface: u32, ip: Ipv4Addr, peer: Ipv4Addr) -> io::Result<()> {
        let mut message = AddressMessageBuilder::<Ipv4Addr>::new().ifindex(interface).build();
        message.header.prefix_len = 32;
        let flags = AddressAttribute::Flags(AddressFlags::NoPrefixRoute);
        message.attributes = vec![AddressAttribute::Local(ip.into()), AddressAttribute::Address(peer.into()), flags];
        self.order(RouteNetlinkMessage::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE)
    }

    pub(crate) fn delete_address(&mut self, interface: u32, ip: Ipv4Addr, prefix: u8) -> io::Result<()> {
        let mut message = AddressMessageBuilder::<Ipv4Addr>::new().ifindex(interface).address(ip, prefix).build();
        // The local address alone also matches an address that has a peer.
        message.attributes.retain(|attribute| matches!(attribute, AddressAttribute::Local(_)));
        ignoring(&[libc::EADDRNOTAVAIL], self.order(RouteNetlinkMessage::DelAddress(message), 0))
    }
}
