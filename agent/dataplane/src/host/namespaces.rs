//! Network namespaces that another container runtime has created.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use rtnetlink::LinkUnspec;

use super::endpoint::INSIDE;
use crate::netlink::Netlink;
use crate::netlink::namespace::{inside, netns_cookie};

/// The state of a network namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamespaceFacts {
    /// Unique until the next boot.
    pub cookie: u64,
    pub has_interface: bool,
    /// The addresses of `eth0`, if that is up.
    pub addresses: Vec<Ipv4Addr>,
}

/// Errors if `netns` is not a network namespace.
pub fn namespace_facts(netns: &Path) -> io::Result<NamespaceFacts> {
    inside(netns, || {
        let mut netlink = Netlink::open()?;
        let device = netlink.device(INSIDE)?;
        let addresses = match &device {
            Some(device) if device.is_up => netlink.addresses(device.index)?.into_iter().map(|(ip, _)| ip).collect(),
            _ => Vec::new(),
        };
        Ok(NamespaceFacts { cookie: netns_cookie()?, has_interface: device.is_some(), addresses })
    })
}

/// Sets `lo` up in the namespace at `netns`.
pub fn raise_loopback(netns: &Path) -> io::Result<()> {
    inside(netns, || Netlink::open()?.set(LinkUnspec::new_with_name("lo").up().build()))
}
