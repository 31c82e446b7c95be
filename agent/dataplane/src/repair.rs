//! Keeps the host's state in step with its interfaces, and restores what other programs changed.

use std::collections::BTreeSet;

use crate::bpf::entries::ip_of;
use crate::error::{Attempt, KernelError};
use crate::interfaces::Interfaces;
use crate::{Kernel, host};

impl Kernel {
    /// Uses these interfaces instead of `HostConfig::uplinks`, and also every interface that leads to a peer. The
    /// change takes effect with the next [`Kernel::repair_host`] or `SetHost`.
    pub fn set_interfaces(&mut self, mut interfaces: Interfaces) -> Result<(), KernelError> {
        let peers: Vec<u32> = self.maps.nodes.keys().flatten().collect();
        let hops = peers.into_iter().filter_map(|peer| self.netlink.next_hop(ip_of(peer)).ok());
        let used: BTreeSet<u32> = hops.map(|hop| hop.interface).collect();
        let devices = self.netlink.devices().attempt(|| "list devices")?;
        let names = devices.into_iter().filter(|device| used.contains(&device.index)).map(|device| device.name);
        interfaces.tunnel.extend(names.filter(|name| name != "lo" && !name.starts_with("remuda")));
        self.interfaces = Some(interfaces);
        Ok(())
    }

    /// Applies the host's settings again if the kernel differs from them, and returns the difference.
    pub fn repair_host(&mut self) -> Result<Option<String>, KernelError> {
        let Some(config) = self.record.host.clone() else { return Ok(None) };
        let Some(defect) = host::defect(&mut self.host_setup(), &config)? else { return Ok(None) };
        self.seen = None;
        host::apply(&mut self.host_setup(), &config)?;
        Ok(Some(defect))
    }

    /// Restores our nftables tables and our iptables rules. It starts other programs, but only if the ruleset may
    /// have changed since the last call.
    pub fn repair_firewall(&mut self) -> Result<(), KernelError> {
        let Some(config) = self.record.host.clone() else { return Ok(()) };
        host::repair_firewall(&mut self.host_setup(), &config)
    }
}
