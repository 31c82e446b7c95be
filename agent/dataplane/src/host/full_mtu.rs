//! The routes with which a container's TCP connections use the whole MTU of the network under native routing.
//!
//! The interface gets the full MTU and the default routes keep the tunnel's. A rule sends TCP for the fleet's pools to a
//! table without that limit. Other traffic stays small: fragments and published ports always take the tunnel, and only TCP
//! resends what the tunnel rejects as too big.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;
use remuda_abi::tunnel::TUNNEL_BYTES;
use remuda_agent_model::action::{HostConfig, Plug};

use super::GATEWAY;
use super::host6::{GATEWAY6, PREFIX6_BITS};
use super::mss;
use crate::netlink::Netlink;
use crate::netlink::rules::{DefaultRoute, MAIN_TABLE};

/// The routing table in the container's namespace: `R` in ASCII.
const TABLE: u8 = 82;

/// The MTU of both ends of a container's veth pair.
pub(crate) fn device_mtu(tunnel_mtu_bytes: u16, has_full_mtu: bool) -> u16 {
    if has_full_mtu { tunnel_mtu_bytes.saturating_add(TUNNEL_BYTES) } else { tunnel_mtu_bytes }
}

/// The destinations to which the container may send full-size TCP segments.
pub(super) fn destinations(config: &HostConfig, plug: &Plug) -> Vec<IpNetwork> {
    if !plug.has_full_mtu {
        return Vec::new();
    }
    let pools = config.ipv4_pools().map(IpNetwork::V4);
    let prefix = config.prefix6.filter(|_| plug.ip6.is_some());
    pools.chain(prefix.and_then(|prefix| IpNetwork::new(prefix.into(), PREFIX6_BITS).ok())).collect()
}

/// Replaces the rules in a container's namespace, whose default routes have just been written.
pub(super) fn route(netlink: &mut Netlink, interface: u32, mtu: u16, destinations: &[IpNetwork]) -> io::Result<()> {
    let families: [(IpAddr, IpAddr, _); 2] = [
        (Ipv4Addr::UNSPECIFIED.into(), GATEWAY.into(), mss::advertised(mtu)),
        (Ipv6Addr::UNSPECIFIED.into(), GATEWAY6.into(), None),
    ];
    for (any, gateway, mss) in families {
        netlink.delete_rules(any, TABLE)?;
        let own: Vec<_> = destinations.iter().filter(|network| network.is_ipv4() == any.is_ipv4()).collect();
        if own.is_empty() {
            continue;
        }
        let limited = DefaultRoute { gateway, interface, table: MAIN_TABLE, mtu: Some(mtu.into()), mss };
        netlink.add_default_route(limited)?;
        match own.into_iter().try_for_each(|network| netlink.add_tcp_rule(*network, TABLE)) {
            // Without policy routing in the kernel, the container keeps the tunnel's MTU.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EAFNOSUPPORT)) => continue,
            result => result?,
        }
        netlink.add_default_route(DefaultRoute { table: TABLE, mtu: None, mss: None, ..limited })?;
    }
    Ok(())
}
