//! The paths on which socket behaviours run.

use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use anyhow::Result;
use remuda_lab::{netns, wait_for};

use self::Path::*;
use super::super::LIMIT;
use super::route::{Route, SHORT_WAIT};
use super::streams;
use super::system::{Family, PORT, PUBLISHED_PORT, SAME_PORT, System};

/// The client is a container unless the name says otherwise. Docker has one host and no VIPs, so some are the same there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    SameHost,
    OtherHost,
    VipOnSameHost,
    VipOnOtherHost,
    OutsideToPort,
    /// Through a host that does not run the backend.
    OutsideToForwardedPort,
    ContainerToPort,
    /// From the backend to its own published port.
    Hairpin,
    HostToContainer,
    HostToVip,
    HostToLoopbackPort,
    HostToOwnPort,
    HostToOtherHostsPort,
    /// To a process of the container's host, at the uplink's address.
    ContainerToHost,
    Gateway,
    Outbound,
    OutboundFromPublishedPort,
    UnusedAddress,
}

/// The paths that lead to a server and allow any number of connections.
pub const GENERAL: &[Path] = &[
    SameHost,
    OtherHost,
    VipOnSameHost,
    VipOnOtherHost,
    OutsideToPort,
    OutsideToForwardedPort,
    ContainerToPort,
    Hairpin,
    HostToContainer,
    HostToVip,
    HostToLoopbackPort,
    HostToOwnPort,
    HostToOtherHostsPort,
    ContainerToHost,
    Gateway,
    Outbound,
];

impl Path {
    pub fn route(self, system: &System, family: Family, wait: Duration) -> Route<'_> {
        let System { near_host, far_host, outside, .. } = system;
        let (client, near, far) = (&system.client.place, &system.near.place, &system.far.place);
        let direct = |addresses: &[IpAddr]| SocketAddr::new(family.pick(addresses), PORT);
        let published = |addresses: &[IpAddr]| SocketAddr::new(family.pick(addresses), PUBLISHED_PORT);
        let (from, server, to) = match self {
            SameHost => (client, near, direct(&near.addresses)),
            OtherHost => (client, far, direct(&far.addresses)),
            VipOnSameHost => (client, near, direct(&system.near.vips)),
            VipOnOtherHost => (client, far, direct(&system.far.vips)),
            OutsideToPort => (outside, far, published(&far_host.addresses)),
            OutsideToForwardedPort => (outside, far, published(&near_host.addresses)),
            ContainerToPort => (client, far, published(&near_host.addresses)),
            Hairpin => (far, far, published(&far_host.addresses)),
            HostToContainer => (near_host, far, direct(&far.addresses)),
            HostToVip => (near_host, far, direct(&system.far.vips)),
            HostToLoopbackPort => (near_host, far, published(&[family.loopback()])),
            HostToOwnPort => (far_host, far, published(&far_host.addresses)),
            HostToOtherHostsPort => (near_host, far, published(&far_host.addresses)),
            ContainerToHost => (client, near_host, direct(&near_host.addresses)),
            Gateway => (near, near_host, with_scope(direct(&system.gateways), &near.netns)),
            Outbound => (client, outside, direct(&outside.addresses)),
            OutboundFromPublishedPort => (far, outside, direct(&outside.addresses)),
            UnusedAddress => (client, near, direct(&system.unused)),
        };
        let source_port = if self == OutboundFromPublishedPort { SAME_PORT } else { 0 };
        Route { source_port, ..Route::new(system, from, server, to, wait) }
    }
}

/// Adds the container's interface to a link-local IPv6 address.
fn with_scope(to: SocketAddr, namespace: &str) -> SocketAddr {
    match to.ip() {
        IpAddr::V6(ip) if ip.is_unicast_link_local() => {
            let index = netns::inside(namespace, || nix::net::if_::if_nametoindex("eth0")).unwrap().unwrap();
            SocketAddrV6::new(ip, to.port(), 0, index).into()
        }
        _ => to,
    }
}

/// Waits until the hosts know all backends and have resolved their neighbours.
pub fn wait_until_open(system: &System, families: &[Family]) -> Result<()> {
    for path in [VipOnSameHost, VipOnOtherHost, OutsideToPort, OutsideToForwardedPort, Outbound] {
        for &family in families {
            let route = path.route(system, family, SHORT_WAIT);
            wait_for(&format!("{path:?} is open to {}", route.to), LIMIT, || Ok(Some(streams::echo(&route)?)))?;
        }
    }
    Ok(())
}
