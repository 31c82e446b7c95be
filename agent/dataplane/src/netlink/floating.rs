//! Floating addresses in the kernel. They carry our marks, by which any later agent recognises them.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use netlink_packet_route::address::{
    AddressAttribute, AddressCacheInfo, AddressFlags, AddressMessage, AddressProtocol,
};
use netlink_packet_route::route::{RouteAddress, RouteAttribute};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE};

use super::{Netlink, ROUTE_PROTOCOL, ignoring};

const MARK: AddressAttribute = AddressAttribute::Protocol(AddressProtocol::Other(ROUTE_PROTOCOL));
/// Kernels without `IFA_PROTO`, such as that of RHEL 9, ignore [`MARK`] but keep this metric. It would apply to the
/// address's prefix route, and a floating address has none. The value is "rmda" in ASCII.
const METRIC_MARK: AddressAttribute = AddressAttribute::RoutePriority(0x726d_6461);
/// Addresses that are reserved for benchmarks (RFC 2544, RFC 5180), and so are on no link. Only their route is looked up.
const OFF_LINK4: Ipv4Addr = Ipv4Addr::new(198, 19, 255, 254);
const OFF_LINK6: Ipv6Addr = Ipv6Addr::new(0x2001, 2, 0, 0, 0, 0, 0, 1);

impl Netlink {
    /// The floating addresses that this host holds, with their interfaces.
    pub fn floating_addresses(&mut self) -> io::Result<BTreeMap<IpAddr, u32>> {
        let mut found = BTreeMap::new();
        for message in self.request(RouteNetlinkMessage::GetAddress(AddressMessage::default()), NLM_F_DUMP)? {
            let RouteNetlinkMessage::NewAddress(address) = message else { continue };
            for attribute in &address.attributes {
                if let (AddressAttribute::Address(ip), true) = (attribute, is_floating(&address)) {
                    found.insert(*ip, address.header.index);
                }
            }
        }
        Ok(found)
    }

    /// Fails if another program has put the address on the interface.
    pub fn add_floating_address(&mut self, interface: u32, ip: IpAddr) -> io::Result<()> {
        self.order(new_address(interface, ip, None), NLM_F_CREATE | NLM_F_EXCL)
    }

    /// Makes the kernel remove a floating address after this time, or never. Does nothing if the host does not hold it.
    pub fn set_floating_lifetime(&mut self, interface: u32, ip: IpAddr, lifetime_s: Option<u32>) -> io::Result<()> {
        // The kernel would add a missing address even without `NLM_F_CREATE`.
        if self.floating_addresses()?.get(&ip) != Some(&interface) {
            return Ok(());
        }
        self.order(new_address(interface, ip, lifetime_s), NLM_F_REPLACE)
    }

    /// Leaves the address alone if another program has added it.
    pub fn delete_floating_address(&mut self, interface: u32, ip: IpAddr) -> io::Result<()> {
        if self.floating_addresses()?.get(&ip) != Some(&interface) {
            return Ok(());
        }
        let deleted = self.order(RouteNetlinkMessage::DelAddress(message(interface, ip)), 0);
        ignoring(&[libc::EADDRNOTAVAIL, libc::ENODEV], deleted)
    }

    /// The gateway through which this interface reaches other networks, in the family of `ip`.
    pub fn router(&mut self, interface: u32, ip: IpAddr) -> io::Result<Option<IpAddr>> {
        let mut query = match ip {
            IpAddr::V4(_) => RouteMessageBuilder::<Ipv4Addr>::new_static().destination_prefix(OFF_LINK4, 32).build(),
            IpAddr::V6(_) => RouteMessageBuilder::<Ipv6Addr>::new_static().destination_prefix(OFF_LINK6, 128).build(),
        };
        query.attributes.push(RouteAttribute::Oif(interface));
        let gateway = |attribute: &RouteAttribute| match attribute {
            RouteAttribute::Gateway(RouteAddress::Inet(ip)) => Some(IpAddr::from(*ip)),
            RouteAttribute::Gateway(RouteAddress::Inet6(ip)) => Some(IpAddr::from(*ip)),
            _ => None,
        };
        Ok(self.request(RouteNetlinkMessage::GetRoute(query), 0)?.iter().find_map(|message| match message {
            RouteNetlinkMessage::NewRoute(route) => route.attributes.iter().find_map(gateway),
            _ => None,
        }))
    }

    pub(crate) fn delete_floating_addresses(&mut self) -> io::Result<()> {
        self.floating_addresses()?.into_iter().try_for_each(|(ip, index)| self.delete_floating_address(index, ip))
    }
}

pub(super) fn is_floating(address: &AddressMessage) -> bool {
    address.attributes.contains(&MARK) || address.attributes.contains(&METRIC_MARK)
}

fn new_address(interface: u32, ip: IpAddr, lifetime_s: Option<u32>) -> RouteNetlinkMessage {
    let (mut message, mut lifetimes) = (message(interface, ip), AddressCacheInfo::default());
    let valid_s = lifetime_s.unwrap_or(u32::MAX);
    // A deprecated address is never the source of the host's own connections (RFC 6724).
    (lifetimes.ifa_preferred, lifetimes.ifa_valid) = (if ip.is_ipv6() { 0 } else { valid_s }, valid_s);
    message.attributes.extend([MARK, METRIC_MARK, AddressAttribute::CacheInfo(lifetimes)]);
    if ip.is_ipv6() {
        message.attributes.push(AddressAttribute::Flags(AddressFlags::NoDad | AddressFlags::NoPrefixRoute));
    }
    RouteNetlinkMessage::NewAddress(message)
}

fn message(interface: u32, ip: IpAddr) -> AddressMessage {
    let mut message = AddressMessage::default();
    message.header.index = interface;
    (message.header.family, message.header.prefix_len) =
        if ip.is_ipv4() { (AddressFamily::Inet, 32) } else { (AddressFamily::Inet6, 128) };
    message.attributes = vec![AddressAttribute::Local(ip), AddressAttribute::Address(ip)];
    message
}
