//! The ports that Remuda uses on every host, so that no service can publish them.

use std::net::IpAddr;

use super::ports::{PortSpec, Protocol};

/// In [`crate::link::HostFacts::features`]: the agent serves its metrics on another port than [`METRICS_PORT`].
pub const METRICS_MOVED_FEATURE: &str = "metrics-moved";
/// In [`crate::link::HostFacts::features`]: outbound IPv6 flows avoid published ports, so they need no range of their own.
pub const NAT6_FEATURE: &str = "ipv6-source-ports";
/// The agent's metrics listen on loopback, where a host also reaches its published ports.
pub const METRICS_PORT: u16 = 8444;
const GOSSIP_PORT: u16 = 8445;
/// The first source port of outbound NAT for IPv6 in release 0.2.0, and for both families in 0.1.0.
const NAT_FIRST_PORT: u16 = 61_000;

/// The settings of a fleet that decide which ports are reserved.
#[derive(Clone, Copy, Debug)]
pub struct ReservedPorts {
    pub tunnel_port: u32,
    /// An agent serves its metrics on the default port.
    pub has_metrics_port: bool,
    /// Replies to outbound connections use the NAT range, and would look like requests to a port published there.
    pub has_nat_range: bool,
}

impl ReservedPorts {
    /// Why `port` cannot be published, if it is reserved.
    pub fn conflict(&self, port: &PortSpec) -> Option<String> {
        let number = port.published?;
        let address = port.host_ip.as_deref().and_then(|ip| ip.parse::<IpAddr>().ok());
        let is_on_loopback = address.is_none_or(|ip| ip.is_loopback() || ip.is_unspecified());
        let purpose = match (port.protocol, number) {
            (Protocol::Udp, _) if u32::from(number) == self.tunnel_port => "the overlay tunnel",
            (Protocol::Udp, GOSSIP_PORT) => "gossip between agents",
            (Protocol::Tcp, METRICS_PORT) if self.has_metrics_port && is_on_loopback => "agent metrics",
            (_, NAT_FIRST_PORT..) if self.has_nat_range => "outbound NAT, which uses 61000-65535 on outdated agents",
            _ => return None,
        };
        Some(format!("{number}/{} is reserved for {purpose}", port.protocol.name()))
    }
}
