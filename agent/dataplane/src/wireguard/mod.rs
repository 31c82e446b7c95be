//! The WireGuard devices of an encrypted fleet: the kernel's if it has them, and otherwise those of `wireguard-go`.
//!
//! The devices have no addresses and no routes. The eBPF programs redirect tunnel packets into them.

mod config;
mod kernel;
mod userspace;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};

use rtnetlink::{LinkUnspec, LinkWireguard};

pub use self::config::{Change, Config, Key, Peer};
use crate::error::{Attempt, KernelError};
use crate::netlink::namespace::netns_cookie;
use crate::netlink::{self, Netlink, existing};

/// Followed by the slot and by bits of the network namespace's cookie, because `wireguard-go` names its control socket
/// after the device, and several namespaces can share `/run`.
const NAME_PREFIX: &str = "remudawg";
/// The fleet's MTU limits packets before they get here. A connection that was opened under a larger MTU can still send
/// larger ones, and WireGuard then fragments its own packets.
const MTU_BYTES: u32 = 65_456;

/// One WireGuard device.
pub struct Device {
    pub link: netlink::Device,
}

impl Device {
    /// Finds the device of `slot` (0 or 1) or creates it, and sets it up. A new device has no key, so it carries nothing.
    pub async fn open(slot: usize) -> Result<Device, KernelError> {
        let name = name(slot)?;
        let mut netlink = Netlink::open().attempt(|| "open a netlink socket")?;
        if netlink.device(&name).attempt(|| format!("look up device {name}"))?.is_none() {
            match netlink.create(LinkWireguard::new(&name).build()) {
                Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => userspace::start(&name).await?,
                created => created.attempt(|| format!("create the WireGuard device {name}"))?,
            }
        }
        let link = existing(&mut netlink, &name)?;
        if !link.is_up || link.mtu != MTU_BYTES {
            // A reply to an outside client is routed as if it had arrived on this device, which needs IPv6 there.
            crate::host::with_ipv6(&name);
            let up = LinkUnspec::new_with_name(&name).mtu(MTU_BYTES).up();
            netlink.set(up.build()).attempt(|| format!("set up device {name}"))?;
        }
        Ok(Device { link })
    }

    /// `kernel` or `wireguard-go`.
    pub fn implementation(&self) -> &'static str {
        if self.is_in_kernel() { "kernel" } else { userspace::PROGRAM }
    }

    fn is_in_kernel(&self) -> bool {
        self.link.kind == "wireguard"
    }

    /// Reads the configuration. A `wireguard-go` that does not respond is ended, so that the next [`Device::open`]
    /// starts another.
    pub async fn read(&self) -> Result<Config, KernelError> {
        let name = &self.link.name;
        let config = if self.is_in_kernel() { kernel::read(name).await } else { userspace::read(name).await };
        if config.is_err() && !self.is_in_kernel() {
            delete(&mut Netlink::open().attempt(|| "open a netlink socket")?, name)?;
        }
        config.attempt(|| format!("read the configuration of {name}"))
    }

    /// Applies a change. The sessions of peers that it does not remove continue.
    pub async fn write(&self, change: &Change) -> Result<(), KernelError> {
        let name = &self.link.name;
        if let Some(port) = change.port {
            // wireguard-go may bind later, and then reports no error.
            let probe = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port));
            probe.map(drop).attempt(|| format!("open UDP port {port} for WireGuard"))?;
            // Any other error means that the host has no IPv6, and WireGuard then uses only IPv4.
            let taken = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port)).err();
            let taken = taken.filter(|error| error.kind() == io::ErrorKind::AddrInUse);
            taken.map_or(Ok(()), Err).attempt(|| format!("open UDP port {port} of IPv6 for WireGuard"))?;
        }
        let written: io::Result<()> =
            if self.is_in_kernel() { kernel::write(name, change).await } else { userspace::write(name, change).await };
        written.attempt(|| format!("configure {name}"))
    }
}

/// The name of the device of `slot` in the caller's network namespace.
pub fn name(slot: usize) -> Result<String, KernelError> {
    let cookie = netns_cookie().attempt(|| "read the cookie of the host's network namespace")?;
    Ok(format!("{NAME_PREFIX}{slot}{:06x}", cookie & 0xff_ffff))
}

/// Deletes the device of `slot`, if it exists. Its `wireguard-go` then exits.
pub(crate) fn remove(netlink: &mut Netlink, slot: usize) -> Result<(), KernelError> {
    delete(netlink, &name(slot)?)
}

/// Deletes both devices.
pub(crate) fn remove_all(netlink: &mut Netlink) -> Result<(), KernelError> {
    (0..2).try_for_each(|slot| remove(netlink, slot))
}

fn delete(netlink: &mut Netlink, name: &str) -> Result<(), KernelError> {
    netlink.delete(name).attempt(|| format!("delete device {name}"))?;
    userspace::remove_socket(name);
    Ok(())
}
