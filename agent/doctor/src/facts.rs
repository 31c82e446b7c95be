//! This host's uplinks, addresses, routes and listening ports.

use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use remuda_agent_dataplane::netlink::Netlink;
use remuda_agent_dataplane::netlink::inventory::Inventory;
use remuda_agent_model::options::AgentOptions;

mod listening;
mod network;
pub mod previous;

pub use listening::{Listener, listeners, listening};
pub use network::{Network, Uplinks};

/// Finds the uplinks: those named, else the interfaces with a default route or the advertised address.
///
/// Errors say what is missing and which option tells it.
pub fn uplinks(options: &AgentOptions) -> Result<Uplinks, String> {
    network(options).map(|network| network.uplinks)
}

/// Reads the host and assigns the roles of its interfaces. The errors are those of [`uplinks`].
pub fn network(options: &AgentOptions) -> Result<Network, String> {
    network_in(options, &inventory()?)
}

/// Like [`network()`], for a host that was already read.
pub fn network_in(options: &AgentOptions, host: &Inventory) -> Result<Network, String> {
    let AgentOptions { advertise, private_ip, mtu_bytes, ref uplinks, .. } = *options;
    let (is_kubernetes, previous) = (options.is_kubernetes(), previous::load(&options.data_dir));
    network::choose(network::Flags { advertise, private_ip, uplinks, mtu_bytes, is_kubernetes, previous }, host)
}

/// Reads the host's interfaces, addresses and routes.
pub fn inventory() -> Result<Inventory, String> {
    Netlink::open().and_then(|mut netlink| netlink.inventory()).map_err(|error| format!("list interfaces: {error}"))
}

/// The networks of this host, which no pool may overlap.
pub fn host_networks() -> Vec<Ipv4Network> {
    inventory().map(|host| network::host_networks(&host)).unwrap_or_default()
}

/// Routes of this host that are not ours, CIDR, without the default route.
pub fn routes() -> Vec<String> {
    host_networks().iter().map(ToString::to_string).collect()
}

/// Of the interface in this network namespace (`/sys/class/net` may show another's).
pub(crate) fn mtu(interface: &str) -> Option<u32> {
    use std::os::fd::AsRawFd;
    let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).ok()?;
    // SAFETY: ifreq is plain data; all zero is a valid value of it.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    if interface.len() >= request.ifr_name.len() {
        return None;
    }
    for (to, from) in request.ifr_name.iter_mut().zip(interface.bytes()) {
        *to = from as libc::c_char;
    }
    // SAFETY: SIOCGIFMTU reads the name and writes ifru_mtu of the ifreq it is given (netdevice(7)).
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCGIFMTU, &mut request) };
    if result != 0 {
        return None;
    }
    // SAFETY: after success the kernel has written this member of the union.
    Some(unsafe { request.ifr_ifru.ifru_mtu } as u32)
}

#[cfg(test)]
mod tests {
    use remuda_sys::machine::{cpu_milli, memory_bytes};

    use super::*;

    #[test]
    fn the_loopback_interface_has_an_mtu() {
        assert!(mtu("lo").is_some_and(|mtu| mtu > 1000));
        assert_eq!(mtu("no-such-interface-at-all"), None);
    }

    #[test]
    fn the_machine_has_memory_and_a_core() {
        assert!(memory_bytes() > 1 << 20 && cpu_milli() >= 1000);
    }
}
