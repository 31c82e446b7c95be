//! Identifies an interface's driver, which decides what native XDP costs there.

use crate::bpf::programs::variants::has_ethernet_header;
use crate::ethtool;
use crate::netlink::Device;

/// Stands for the driver of an interface without an Ethernet header, where the XDP program cannot read packets.
pub(super) const NO_ETHERNET: &str = "(no Ethernet header)";

/// Drivers that accept an XDP program by turning off LRO, hardware GRO or the segmentation offloads of the hypervisor or
/// peer. Other drivers keep their offloads or reject the program.
const LOSE_OFFLOADS: [&str; 8] = ["virtio_net", "vmxnet3", "hv_netvsc", "vif", "bnxt_en", "qede", "tun", "veth"];

pub(super) fn loses_offloads(driver: &str) -> bool {
    LOSE_OFFLOADS.contains(&driver)
}

/// The driver of `device`. A bond passes the program to its members, so it counts as any member that would lose offloads.
pub(super) fn driver_of(device: &Device, devices: &[Device]) -> String {
    if !has_ethernet_header(device) {
        return NO_ETHERNET.into();
    }
    let members = devices.iter().filter(|member| device.kind == "bond" && member.controller == device.index);
    members.map(own_driver).find(|driver| loses_offloads(driver)).unwrap_or_else(|| own_driver(device))
}

fn own_driver(device: &Device) -> String {
    if device.kind.is_empty() { ethtool::driver(&device.name).unwrap_or_default() } else { device.kind.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(index: u32, kind: &str, controller: u32) -> Device {
        Device { index, kind: kind.into(), controller, mac: vec![2, 0, 0, 0, 0, 1], ..Device::default() }
    }

    #[test]
    fn a_bond_counts_as_a_member_that_would_lose_offloads() {
        let (bond, other_bond) = (device(5, "bond", 0), device(6, "bond", 0));
        let members = [device(7, "dummy", 5), device(8, "veth", 5), device(9, "dummy", 6)];
        assert_eq!(driver_of(&bond, &members), "veth");
        assert_eq!(driver_of(&other_bond, &members), "bond");
    }

    #[test]
    fn an_interface_without_a_mac_address_has_no_ethernet_header() {
        let wireguard = Device { mac: Vec::new(), ..device(5, "wireguard", 0) };
        assert_eq!(driver_of(&wireguard, &[]), NO_ETHERNET);
    }
}
