//! The way to every peer, looked up before XDP asks: from the kernel's own routes and neighbours into map NEXT_HOPS.
//!
//! Entries are leased. An agent that dies leaves them valid for seconds; then the program asks the kernel per packet,
//! so no way outlives what the kernel knows.

use std::collections::HashMap;
use std::io;
use std::net::Ipv4Addr;

use remuda_abi::addr::Mac;
use remuda_abi::next_hop::{NEXT_HOP_REDIRECT, NEXT_HOPS, NextHop, lease_tick, next_hop_slot};

use super::state::OverlayState;
use super::xdp::Mode;
use crate::bpf::entries::ip_of;
use crate::bpf::maps::Raw;
use crate::error::{Attempt, KernelError};
use crate::netlink::{Device, Netlink};

/// How long a way is believed without word of the agent, in [`lease_tick`]s: 10 s, several times the refresh interval.
const LEASE_TICKS: u32 = 38;

/// Looks every peer's way up again and renews its lease.
pub(crate) fn refresh(kernel: &mut OverlayState) -> Result<(), KernelError> {
    if kernel.xdp.values().all(|uplink| uplink.mode == Mode::Off) {
        return Ok(());
    }
    let devices = kernel.netlink.devices().attempt(|| "list devices")?;
    let neighbours = kernel.netlink.neighbours().attempt(|| "list neighbours")?;
    let nodes: Vec<(u32, u16)> = kernel.maps.nodes.iter().flatten().map(|(ip, node)| (ip, node.0.node_id)).collect();
    let lease_until_tick = now_tick().wrapping_add(LEASE_TICKS);
    let mut ways = vec![NextHop::default(); NEXT_HOPS as usize];
    for (ip, node_id) in nodes {
        if !super::peers6::uses_ipv4(kernel.maps, ip) {
            continue;
        }
        let Ok(hop) = kernel.netlink.next_hop(ip_of(ip)) else { continue };
        let Some(device) = devices.iter().find(|device| device.index == hop.interface) else { continue };
        let may_redirect = may_redirect(kernel, device);
        let Some(way) = way(node_id, device, neighbours.get(&hop), may_redirect) else { continue };
        ways[next_hop_slot(node_id) as usize] = NextHop { lease_until_tick, ..way };
    }
    for (slot, way) in (0..).zip(ways) {
        write(kernel, slot, way)?;
    }
    Ok(())
}

/// The way as the kernel would tell a program that asks for itself, because none was looked up for it.
pub fn of_kernel(netlink: &mut Netlink, towards: Ipv4Addr) -> io::Result<Option<NextHop>> {
    let (devices, neighbours) = (netlink.devices()?, netlink.neighbours()?);
    let Ok(hop) = netlink.next_hop(towards) else { return Ok(None) };
    let device = devices.iter().find(|device| device.index == hop.interface);
    Ok(device.and_then(|device| way(0, device, neighbours.get(&hop), false)))
}

/// Where frames leave by way of that device, if the machine behind it is known and the device is an Ethernet.
fn way(node_id: u16, device: &Device, neighbour: Option<&[u8; 6]>, may_redirect: bool) -> Option<NextHop> {
    let own: [u8; 6] = device.mac.as_slice().try_into().ok()?;
    let flags = if may_redirect { NEXT_HOP_REDIRECT } else { 0 };
    let (dst, src) = (Mac::new(*neighbour?), Mac::new(own));
    device.is_up.then_some(NextHop { ifindex: device.index, dst, src, lease_until_tick: 0, node_id, flags })
}

/// Native XDP puts frames only into drivers that do XDP themselves, which ours running there proves; generic XDP into any.
fn may_redirect(kernel: &OverlayState, to: &Device) -> bool {
    let is_native_there = kernel.xdp.get(&to.name).is_some_and(|uplink| uplink.mode == Mode::Native);
    is_native_there || kernel.xdp.values().all(|uplink| uplink.mode != Mode::Native)
}

/// A way that changes is nobody's first: a program that reads while it is written must not believe half of it.
fn write(kernel: &mut OverlayState, slot: u32, way: NextHop) -> Result<(), KernelError> {
    let what = || format!("write next hop {slot}");
    let old = kernel.ways.get(&slot).copied().unwrap_or_default();
    if way == old {
        return Ok(());
    }
    let unleased = NextHop { lease_until_tick: 0, ..way };
    if unleased != (NextHop { lease_until_tick: 0, ..old }) {
        kernel.maps.next_hops.set(slot, Raw(NextHop { lease_until_tick: 0, ..old }), 0).attempt(what)?;
        kernel.maps.next_hops.set(slot, Raw(unleased), 0).attempt(what)?;
    }
    kernel.maps.next_hops.set(slot, Raw(way), 0).attempt(what)?;
    kernel.ways.insert(slot, way);
    Ok(())
}

/// Nobody knows the way to this node any more, until the next look.
pub(crate) fn forget(kernel: &mut OverlayState, node_id: u16) -> Result<(), KernelError> {
    let slot = next_hop_slot(node_id);
    match kernel.ways.get(&slot) {
        Some(way) if way.node_id == node_id => write(kernel, slot, NextHop::default()),
        _ => Ok(()),
    }
}

/// What was written last, by slot: an agent that begins takes over what is there.
pub(crate) fn adopt(maps: &crate::bpf::maps::Maps) -> HashMap<u32, NextHop> {
    let all = (0..NEXT_HOPS).filter_map(|slot| Some((slot, maps.next_hops.get(&slot, 0).ok()?.0)));
    all.filter(|(_, way)| *way != NextHop::default()).collect()
}

/// As the programs see it.
pub(crate) fn now_tick() -> u32 {
    // SAFETY: all zero is a valid timespec, and it lives across the call.
    let now = unsafe {
        let mut now: libc::timespec = std::mem::zeroed();
        libc::clock_gettime(libc::CLOCK_MONOTONIC_COARSE, &raw mut now);
        now
    };
    lease_tick(now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device() -> Device {
        Device { index: 7, mac: vec![2, 0, 0, 0, 0, 1], is_up: true, ..Device::default() }
    }

    #[test]
    fn a_way_needs_a_neighbour_that_is_known_and_an_ethernet_that_is_up() {
        let mac = [2, 0, 0, 0, 0, 9];
        let found = way(3, &device(), Some(&mac), false).expect("a way");
        assert_eq!((found.ifindex, found.dst, found.node_id, found.flags), (7, Mac::new(mac), 3, 0));
        assert_eq!(way(3, &device(), Some(&mac), true).map(|way| way.flags), Some(NEXT_HOP_REDIRECT));
        assert_eq!(way(3, &device(), None, false), None);
        assert_eq!(way(3, &Device { is_up: false, ..device() }, Some(&mac), false), None);
        assert_eq!(way(3, &Device { mac: Vec::new(), ..device() }, Some(&mac), false), None);
    }

    #[test]
    fn a_lease_lasts_ten_seconds() {
        let seconds = f64::from(LEASE_TICKS) * f64::from(1u32 << 28) / 1e9;
        assert!((9.9..10.5).contains(&seconds), "{seconds}");
    }

    #[test]
    fn the_clock_is_the_programs() {
        let now = now_tick();
        assert!(now_tick().wrapping_sub(now) <= 4 && now != 0);
    }
}
