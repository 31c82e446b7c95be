//! Access to the single entry of map HOST.

use remuda_abi::host::Host;

use super::maps::{Maps, Raw};
use crate::error::{Attempt, KernelError};

impl Maps {
    /// What the programs know of the host; an error before the first `SetHost`.
    pub(crate) fn host(&self) -> Result<Host, KernelError> {
        let host = self.host.get(&0, 0).attempt(|| "read map HOST")?.0;
        if host.abi_version == 0 { Err(KernelError::HostNotSet) } else { Ok(host) }
    }

    /// Tells the programs, by one of [`Host::flags`].
    pub(crate) fn set_flag(&mut self, flag: u16, is_wanted: bool) -> Result<(), KernelError> {
        self.host()?;
        self.set_flag_early(flag, is_wanted)
    }

    /// [`Maps::set_flag`] that also works before the first `SetHost`.
    pub(crate) fn set_flag_early(&mut self, flag: u16, is_wanted: bool) -> Result<(), KernelError> {
        let Raw(mut host) = self.host.get(&0, 0).attempt(|| "read map HOST")?;
        let flags = if is_wanted { host.flags | flag } else { host.flags & !flag };
        if flags == host.flags {
            return Ok(());
        }
        host.flags = flags;
        self.host.set(0, Raw(host), 0).attempt(|| "write the flags of map HOST")
    }

    pub(crate) fn vni(&self) -> Result<u32, KernelError> {
        self.host().map(|host| host.vni)
    }

    /// 0 while the node is unknown; its route is written again when it is.
    pub(crate) fn tunnel_address_be(&self, node_id: u16) -> Result<u32, KernelError> {
        let host = self.host.get(&0, 0).attempt(|| "read map HOST")?.0;
        if host.node_id == node_id {
            return Ok(host.node_underlay_ip_be);
        }
        Ok(self.node_addresses.get(&u32::from(node_id), 0).unwrap_or(0))
    }
}
