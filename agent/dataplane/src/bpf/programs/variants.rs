//! Chooses between the uplink programs for interfaces with and without an Ethernet header.

use remuda_abi::names::program;

use crate::netlink::Device;

/// The program that does the job of `program` on an uplink without an Ethernet header.
pub(super) fn l3_variant(program: &str) -> Option<&'static str> {
    match program {
        program::UPLINK_INGRESS => Some(program::UPLINK_INGRESS_L3),
        program::UPLINK_EGRESS => Some(program::UPLINK_EGRESS_L3),
        _ => None,
    }
}

/// Of `program` and its variant, the one for this device.
pub(super) fn variant_for<'a>(program: &'a str, device: &Device) -> &'a str {
    l3_variant(program).filter(|_| !has_ethernet_header(device)).unwrap_or(program)
}

pub(crate) fn has_ethernet_header(device: &Device) -> bool {
    device.mac.len() == 6
}
