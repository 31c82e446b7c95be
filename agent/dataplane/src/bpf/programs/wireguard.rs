//! The programs of the WireGuard devices, which are loaded only in an encrypted fleet.

use remuda_abi::names::program;

use super::Programs;
use crate::error::KernelError;
use crate::netlink::Device;

const PROGRAMS: [&str; 2] = [program::WIREGUARD_INGRESS, program::WIREGUARD_EGRESS];

impl Programs {
    /// Loads the programs if an earlier agent did, so that its links can be renewed.
    pub(super) fn adopt_wireguard(&mut self) -> Result<(), KernelError> {
        let is_used = PROGRAMS.iter().any(|name| !self.attached_to(name).is_empty());
        if is_used { self.load_wireguard() } else { Ok(()) }
    }

    fn load_wireguard(&mut self) -> Result<(), KernelError> {
        PROGRAMS.iter().try_for_each(|name| self.load_program(name))
    }

    /// Attaches both programs to a WireGuard device, or replaces those of an earlier agent.
    pub(crate) fn attach_wireguard(&mut self, device: &Device) -> Result<(), KernelError> {
        self.load_wireguard()?;
        PROGRAMS.iter().try_for_each(|name| self.attach(name, device))
    }

    /// Whether both programs are attached to this device.
    pub(crate) fn is_wireguard_attached(&self, device: &Device) -> bool {
        PROGRAMS.iter().all(|name| self.is_attached(name, device))
    }

    /// Detaches the programs from a device, which may be gone.
    pub(crate) fn detach_wireguard(&mut self, device_name: &str) -> Result<(), KernelError> {
        PROGRAMS.iter().try_for_each(|name| self.detach(name, device_name))
    }
}
