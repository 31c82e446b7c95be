//! Replaces the programs in tc filters, which take the place of links before Linux 6.6.

use remuda_abi::names::program;

use crate::Kernel;
use crate::error::{Attempt, KernelError};
use crate::netlink::Netlink;

impl Kernel {
    /// Puts the current programs into the filters. Links are renewed when the programs are loaded.
    pub(crate) fn renew_filters(&mut self) -> Result<(), KernelError> {
        if self.programs.has_tcx() {
            return Ok(());
        }
        let uplinks = self.record.host.as_ref().map_or_else(Vec::new, |host| host.uplinks.clone());
        for device in self.netlink.devices().attempt(|| "list devices")? {
            if self.record.unhookable.contains(&device.index) {
                continue;
            }
            let mut names = Vec::new();
            if self.maps.endpoints.get(&device.index, 0).is_ok() {
                names.push(program::ENDPOINT);
            }
            if uplinks.contains(&device.name) || self.record.hooks.get(&device.name) == Some(&device.index) {
                names.extend([program::UPLINK_INGRESS, program::UPLINK_EGRESS]);
            }
            let attached = names.into_iter().try_for_each(|name| self.programs.attach(name, &device));
            attached.or_else(|error| ignore_if_gone(&mut self.netlink, device.index, error))?;
        }
        Ok(())
    }
}

/// Returns `error` only if the interface still exists. A veth vanishes whenever its container exits.
fn ignore_if_gone(netlink: &mut Netlink, index: u32, error: KernelError) -> Result<(), KernelError> {
    let is_gone = netlink.devices().is_ok_and(|devices| devices.iter().all(|device| device.index != index));
    if is_gone { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPBACK_INDEX: u32 = 1;

    #[test]
    fn a_failed_attachment_is_an_error_only_if_the_interface_exists() {
        let mut netlink = Netlink::open().unwrap();
        let error = || KernelError::Unusable("cannot attach".into());
        assert!(ignore_if_gone(&mut netlink, u32::MAX, error()).is_ok());
        assert!(ignore_if_gone(&mut netlink, LOOPBACK_INDEX, error()).is_err());
    }
}
