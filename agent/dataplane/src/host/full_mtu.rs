//! The routes with which a container's TCP connections use the whole MTU of the network under native routing.
//!
//! The interface gets the full MTU and the main table keeps the tunnel's. A rule sends TCP for the fleet's pools to a
//! table without that limit. Other traffic stays small: fragments and published ports always take the tunnel, and only TCP
//! resends what the tunnel rejects as too big.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;
use remuda_abi::tunnel::TUNNEL_BYTES;

use super::routes;
use crate::netlink::Netlink;
use crate::netlink::rules::TableRoute;

/// The routing table in the container's namespace: `R` in ASCII.
const TABLE: u8 = 82;

/// The MTU of both ends of a container's veth pair.
pub(crate) fn device_mtu(tunnel_mtu_bytes: u16, has_full_mtu: bool) -> u16 {
    if has_full_mtu { tunnel_mtu_bytes.saturating_add(TUNNEL_BYTES) } else { tunnel_mtu_bytes }
}

/// Replaces the rules in a container's namespace. It may send full-size TCP segments to `destinations`.
pub(super) fn route(netlink: &mut Netlink, interface: u32, destinations: &[IpNetwork]) -> io::Result<()> {
    for any in [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()] {
        netlink.delete_rules(any, TABLE)?;
        let own: Vec<_> = destinations.iter().filter(|network| network.is_ipv4() == any.is_ipv4()).collect();
        if own.is_empty() {
            continue;
        }
        match own.into_iter().try_for_each(|network| netlink.add_tcp_rule(*network, TABLE)) {
            // Without policy routing in the kernel, the container keeps the tunnel's MTU.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EAFNOSUPPORT)) => continue,
            result => result?,
        }
        let (destination, gateway) = (IpNetwork::new(any, 0).map_err(io::Error::other)?, Some(routes::gateway(any)));
        netlink.add_table_route(TableRoute { destination, gateway, interface, table: TABLE, mtu: None, mss: None })?;
    }
    Ok(())
}
