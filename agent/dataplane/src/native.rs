//! Native routing: finds the peers that share a link with this host, and writes them to map NATIVE_PEERS.

use std::collections::HashMap;
use std::net::Ipv4Addr;

use remuda_abi::addr::Mac;
use remuda_abi::flow::tick;
use remuda_abi::names::program;
use remuda_abi::native::{HOST_NATIVE, NATIVE_SENDS_4, NATIVE_SENDS_6, NativePeer};
use remuda_sys::clock::boot_ns;

use crate::Kernel;
use crate::bpf::entries::{be, gone};
use crate::bpf::maps::Raw;
use crate::error::{Attempt, KernelError};
use crate::netlink::{Device, NextHop};

/// How long traffic stays native without a renewal: about ten seconds.
const LEASE_TICKS: u32 = 10;
/// Looking up the route to this documentation address (RFC 5737) finds the default gateway. Nothing is sent to it.
const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

const OTHER_SUBNET: &str = "it is on another subnet";
const NO_ETHERNET: &str = "it is not reached through an Ethernet uplink";
const UNRESOLVED: &str = "its MAC address is not known";
const PROXIED: &str = "a router answers ARP for it";

/// A peer that uses native routing, and the families that probes have verified.
#[derive(Clone, Copy, Debug)]
pub struct NativeTarget {
    pub underlay_ip: Ipv4Addr,
    pub sends_ipv4: bool,
    pub sends_ipv6: bool,
}

/// The path to a peer, or why it cannot be native.
type Link = Result<NativePeer, &'static str>;

impl Kernel {
    /// Switches native routing on for exactly these peers. It must be called again every few seconds, or traffic returns to
    /// the tunnel. Returns for each peer why it cannot be reached natively, if that is so.
    pub fn route_natively(&mut self, targets: &[NativeTarget]) -> Result<Vec<Option<&'static str>>, KernelError> {
        self.programs.serve_native()?;
        let links = self.links_to(targets)?;
        let expires_tick = tick(boot_ns()).wrapping_add(LEASE_TICKS);
        let mut wanted = HashMap::new();
        for (target, link) in targets.iter().zip(&links) {
            let flags =
                (u32::from(target.sends_ipv4) * NATIVE_SENDS_4) | (u32::from(target.sends_ipv6) * NATIVE_SENDS_6);
            wanted.extend(link.ok().map(|peer| (be(target.underlay_ip), NativePeer { flags, expires_tick, ..peer })));
        }
        self.write_native_peers(&wanted)?;
        self.maps.set_flag(HOST_NATIVE, true)?;
        Ok(links.into_iter().map(Result::err).collect())
    }

    /// Sends everything through the tunnel, but still accepts native packets. Returns whether native routing is on.
    pub fn drain_native_routing(&mut self) -> Result<bool, KernelError> {
        let peers = self.native_peers()?.into_iter().map(|(key, peer)| (key, NativePeer { flags: 0, ..peer }));
        self.write_native_peers(&peers.collect())?;
        Ok(self.maps.host().is_ok_and(|host| host.flags & HOST_NATIVE != 0))
    }

    /// Switches native routing off.
    pub fn stop_native_routing(&mut self) -> Result<(), KernelError> {
        self.write_native_peers(&HashMap::new())?;
        self.maps.set_flag(HOST_NATIVE, false)
    }

    fn links_to(&mut self, targets: &[NativeTarget]) -> Result<Vec<Link>, KernelError> {
        let mut uplinks = self.netlink.devices().attempt(|| "list devices")?;
        let hops: Vec<_> = targets.iter().map(|target| self.netlink.next_hop(target.underlay_ip).ok()).collect();
        uplinks.retain(|device| {
            hops.iter().flatten().any(|hop| hop.interface == device.index)
                && self.programs.is_attached(program::UPLINK_INGRESS, device)
        });
        let neighbours = self.netlink.neighbours().attempt(|| "list neighbours")?;
        let held = self.native_peers()?;
        let gateway = self.netlink.next_hop(ELSEWHERE).ok().filter(|hop| hop.address != ELSEWHERE);
        let mut links = Vec::new();
        for (target, hop) in targets.iter().zip(hops) {
            let found = link(target.underlay_ip, hop, &uplinks, &neighbours, gateway);
            // A flushed neighbour table is no reason to drop the peer's packets.
            let kept = held.get(&be(target.underlay_ip)).filter(|_| found == Err(UNRESOLVED));
            links.push(kept.map_or(found, |peer| Ok(*peer)));
        }
        reject_shared_addresses(&mut links);
        Ok(links)
    }

    fn native_peers(&mut self) -> Result<HashMap<u32, NativePeer>, KernelError> {
        Ok(self.programs.native_peers()?.iter().flatten().map(|(key, peer)| (key, peer.0)).collect())
    }

    fn write_native_peers(&mut self, wanted: &HashMap<u32, NativePeer>) -> Result<(), KernelError> {
        let what = || "write the peers of native routing";
        let mut map = self.programs.native_peers()?;
        let stale: Vec<u32> = map.keys().flatten().filter(|key| !wanted.contains_key(key)).collect();
        stale.iter().try_for_each(|key| gone(map.remove(key))).attempt(what)?;
        wanted.iter().try_for_each(|(key, peer)| map.insert(key, Raw(*peer), 0)).attempt(what)
    }
}

fn link(
    peer: Ipv4Addr,
    hop: Option<NextHop>,
    uplinks: &[Device],
    neighbours: &HashMap<NextHop, [u8; 6]>,
    gateway: Option<NextHop>,
) -> Link {
    let hop = hop.filter(|hop| hop.address == peer).ok_or(OTHER_SUBNET)?;
    let uplink = uplinks.iter().find(|device| device.index == hop.interface).ok_or(NO_ETHERNET)?;
    let own_mac: [u8; 6] = uplink.mac.as_slice().try_into().map_err(|_| NO_ETHERNET)?;
    let mac = neighbours.get(&hop).ok_or(UNRESOLVED)?;
    // The MAC address identifies the sender, so it must not be that of a router.
    if gateway.is_some_and(|gateway| gateway != hop && neighbours.get(&gateway) == Some(mac)) {
        return Err(PROXIED);
    }
    Ok(NativePeer { ifindex: uplink.index, mac: Mac::new(*mac), own_mac: Mac::new(own_mac), ..NativePeer::default() })
}

/// Peers with one MAC address are behind proxy ARP, and could not be told apart.
fn reject_shared_addresses(links: &mut [Link]) {
    let mut users: HashMap<Mac, usize> = HashMap::new();
    links.iter().flatten().for_each(|peer| *users.entry(peer.mac).or_default() += 1);
    for link in links.iter_mut().filter(|link| link.is_ok_and(|peer| users[&peer.mac] > 1)) {
        *link = Err(PROXIED);
    }
}

#[cfg(test)]
mod native_routing {
    use super::*;

    fn hop(last: u8) -> NextHop {
        NextHop { interface: 7, address: Ipv4Addr::new(192, 0, 2, last) }
    }

    #[test]
    fn only_a_neighbour_with_a_mac_address_of_its_own_is_reached_natively() {
        let uplinks = [Device { index: 7, mac: vec![2; 6], ..Device::default() }];
        let neighbours = [(1, 1), (2, 22), (3, 1), (4, 44), (5, 44)].map(|(ip, mac)| (hop(ip), [mac; 6])).into();
        let to = |peer: u8, via: NextHop| link(hop(peer).address, Some(via), &uplinks, &neighbours, Some(hop(1)));
        let other_device = NextHop { interface: 8, ..hop(2) };
        let mut links = [1, 2, 3, 4, 5, 6].map(|peer| to(peer, hop(peer))).to_vec();
        links.extend([to(2, hop(1)), to(2, other_device)]);
        reject_shared_addresses(&mut links);
        let macs: Vec<_> = links.iter().map(|link| link.map(|peer| peer.mac.bytes()[0])).collect();
        let rejected = [PROXIED, PROXIED, PROXIED, UNRESOLVED, OTHER_SUBNET, NO_ETHERNET].map(Err);
        assert_eq!(macs, [&[Ok(1), Ok(22)], rejected.as_slice()].concat());
    }
}
