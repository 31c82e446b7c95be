//! Entry points for the WireGuard devices that carry the tunnel in an encrypted fleet.
//!
//! WireGuard selects a key by destination address and accepts only the source address that belongs to the sender's key.
//! Underlay addresses cannot serve for that, because NAT gives a host several. Inside the device, the outer header
//! therefore has [`wireguard_address_be`] of each node id, and the rest of the pipeline never sees these addresses.

use crate::{
    packet::{
        ETH_IPV4, Ipv4, Packet,
        hook::Hook,
        parse,
        verdict::{Stop, Verdict},
        width::V4,
    },
    pipeline::{
        l3::{add_header, ether_type},
        stages::conclude,
    },
    tables::Tables,
};
use remuda_abi::{
    checksum,
    counter::DropReason,
    stage::Stage,
    tunnel::{TUNNEL_MARK, wireguard_address_be, wireguard_node_id},
};

/// Ingress of a WireGuard device: restores the underlay addresses and continues in the uplink's program.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn ingress<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = arrives(p, t);
    conclude(p, t, outcome)
}

/// Egress of a WireGuard device: replaces the underlay addresses.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn egress<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = leaves(p, t);
    conclude(p, t, outcome)
}

/// A peer may send only tunnel packets. Anything else would reach the host's stack without passing its firewall.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn arrives<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let checked = restore(p, t);
    // Drop samples are read as Ethernet frames, so a rejected packet gets the header too.
    add_header(p, ETH_IPV4)?;
    checked?;
    Ok(Verdict::Stage(Stage::UplinkIngress))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn restore<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<(), DropReason> {
    let host = t.host().ok_or(DropReason::TunnelStranger)?;
    if !matches!(ether_type(p), Ok(ETH_IPV4)) {
        return Err(DropReason::TunnelBadHeader);
    }
    let outer = parse::flow::<V4, H>(p, 0).map_err(|_| DropReason::TunnelBadHeader)?;
    if !outer.is_plain() || !crate::overlay::tunnel::is_for_tunnel(&outer, host) {
        return Err(DropReason::TunnelBadHeader);
    }
    let sender_be = t.node_address(wireguard_node_id(outer.ip.src_be)).ok_or(DropReason::TunnelStranger)?;
    readdress(p, sender_be, host.node_underlay_ip_be)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn leaves<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    // WireGuard has no peer for the kernel's own IPv6 multicast, and discards it.
    if ether_type(p)? != ETH_IPV4 {
        return Err(Stop::Pass);
    }
    let is_ours = p.mark() == TUNNEL_MARK;
    if is_ours && let Some(peer) = t.node(p.at::<Ipv4>(0)?.dst.raw()) {
        readdress(p, wireguard_address_be(host.node_id), wireguard_address_be(peer.node_id))?;
        return Err(Stop::Pass);
    }
    add_header(p, ETH_IPV4)?;
    Err(if is_ours { DropReason::NoNextHop } else { DropReason::UnmarkedTunnel }.into())
}

/// The outer UDP checksum is 0, so only the IP header's changes. The sum over the whole header stays the same.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn readdress<H: Hook>(p: &mut H, src_be: u32, dst_be: u32) -> Result<(), DropReason> {
    let ip = p.at_mut::<Ipv4>(0)?;
    let check = checksum::update(ip.check.raw(), ip.src.raw(), src_be);
    ip.check.set_raw(checksum::update(check, ip.dst.raw(), dst_be));
    ip.src.set_raw(src_be);
    ip.dst.set_raw(dst_be);
    Ok(())
}
