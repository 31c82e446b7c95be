//! The inputs that all steps of a trace share.

use std::net::Ipv4Addr;

use remuda_abi::host::Host;
use remuda_abi::names::map;
use remuda_api::assignment::Assignment;

use super::names::Names;
use crate::kernel::live::LiveMaps;
use crate::kernel::netlink::{Device, Netlink};

/// What a traced packet meets.
pub(crate) struct Scene<'a> {
    pub(crate) maps: &'a LiveMaps,
    pub(crate) names: &'a Names,
    pub(crate) assignment: &'a Assignment,
    pub(crate) uplinks: &'a [String],
    /// For a socket's choice and a source port; any number.
    pub(crate) random: u32,
}

pub(super) fn host(scene: &Scene) -> Result<Host, String> {
    let host: Option<Host> = scene.maps.value(map::HOST, &0u32);
    host.filter(|host| host.abi_version != 0).ok_or_else(|| "the dataplane of this host is not set up yet".to_owned())
}

pub(super) fn devices() -> Result<Vec<Device>, String> {
    let devices = Netlink::open().and_then(|mut netlink| netlink.devices());
    devices.map_err(|error| format!("list devices: {error}"))
}

pub(super) fn be(ip: Ipv4Addr) -> u32 {
    u32::from_ne_bytes(ip.octets())
}
