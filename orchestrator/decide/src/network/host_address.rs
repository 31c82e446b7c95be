//! The addresses of a host at which a port is published.

use std::net::IpAddr;

use remuda_api::spec::{PortSpec, PublishMode};

/// The only address at which `port` is published. `None` means all addresses.
pub(crate) fn address(port: &PortSpec) -> Option<IpAddr> {
    port.host_ip.as_deref()?.parse().ok()
}

/// Whether other machines reach the port at the address of the container's own host.
pub(crate) fn is_at_host_address(port: &PortSpec) -> bool {
    port.mode == PublishMode::Host
        && (port.published.is_some() || port.auto_publish)
        && !address(port).is_some_and(|ip| ip.is_loopback())
}
