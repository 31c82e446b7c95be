//! The main routing table of a container.
//!
//! A VPN client replaces the default route or covers it with two halves. The fleet's own addresses therefore have routes
//! of their own, as the subnet of a Docker network has.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::{IpNetwork, Ipv4Network};
use remuda_agent_model::action::{HostConfig, Plug};

use super::host6::{GATEWAY6, PREFIX6_BITS};
use super::{GATEWAY, mss};
use crate::netlink::Netlink;
use crate::netlink::rules::{MAIN_TABLE, TableRoute};

/// The gateway and Remuda's other link-local addresses. Their route lets a VPN client name the gateway without `onlink`.
const LINK: Ipv4Network = Ipv4Network::new_checked(Ipv4Addr::new(169, 254, 1, 0), 24).unwrap();

/// The fleet's pools in the families that the container has.
pub(super) fn pools(config: &HostConfig, plug: &Plug) -> Vec<IpNetwork> {
    let pools = config.ipv4_pools().map(IpNetwork::V4);
    let prefix = config.prefix6.filter(|_| plug.ip6.is_some());
    pools.chain(prefix.and_then(|prefix| IpNetwork::new(prefix.into(), PREFIX6_BITS).ok())).collect()
}

/// Adds or replaces the routes. They have the tunnel's MTU even if the interface has a larger one.
pub(super) fn write(netlink: &mut Netlink, interface: u32, plug: &Plug, config: &HostConfig) -> io::Result<()> {
    let defaults = [Some(IpAddr::from(Ipv4Addr::UNSPECIFIED)), plug.ip6.map(|_| Ipv6Addr::UNSPECIFIED.into())];
    let defaults = defaults.into_iter().flatten().filter_map(|any| IpNetwork::new(any, 0).ok());
    let mtu = plug.has_full_mtu.then_some(plug.mtu.into());
    let route = |destination: IpNetwork| TableRoute {
        destination,
        gateway: Some(gateway(destination.ip())),
        interface,
        table: MAIN_TABLE,
        mtu,
        mss: mss::advertised(plug.mtu).filter(|_| destination.is_ipv4()),
    };
    for destination in defaults.chain(pools(config, plug)).chain([IpNetwork::V4(config.dns_ip.into())]) {
        netlink.add_table_route(route(destination))?;
    }
    netlink.add_table_route(TableRoute { gateway: None, ..route(LINK.into()) })
}

/// The gateway in the family of `ip`.
pub(super) fn gateway(ip: IpAddr) -> IpAddr {
    if ip.is_ipv4() { GATEWAY.into() } else { GATEWAY6.into() }
}
