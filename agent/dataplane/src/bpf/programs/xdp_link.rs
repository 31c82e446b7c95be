//! The pinned link of the XDP program on each uplink.

use std::io;

use remuda_abi::names::program;

use super::{Programs, link_name};
use crate::bpf;
use crate::error::KernelError;
use crate::netlink::Device;

impl Programs {
    /// Attaches the XDP program to a device that has none, as a pinned link.
    pub(crate) fn attach_xdp(&mut self, device: &Device, is_native: bool) -> io::Result<()> {
        let pin = self.link_pin(program::UPLINK_XDP, device);
        let program = self.program(program::UPLINK_XDP).map_err(io::Error::other)?;
        let link = bpf::attach_xdp(program.fd().map_err(io::Error::other)?, device.index, is_native)?;
        bpf::pin(&link, &pin)?;
        self.pinned.add(&pin);
        Ok(())
    }

    /// Takes our XDP program off a device by name; nothing there is fine.
    pub(crate) fn detach_xdp(&mut self, device_name: &str) -> Result<(), KernelError> {
        self.pinned.remove(&self.pins.link(&link_name(program::UPLINK_XDP, device_name)))
    }

    /// The id of the XDP program our link has on this very device.
    pub(crate) fn xdp_on(&self, device: &Device) -> Option<u32> {
        let link = bpf::open_pinned(&self.link_pin(program::UPLINK_XDP, device)).ok()?;
        let info = bpf::link_info(&link).ok()?;
        (info.target == device.index).then_some(info.program_id)
    }
}
