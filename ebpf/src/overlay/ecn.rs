//! The traffic class of tunnel packets: DSCP and ECN (RFC 6040).

use crate::{
    overlay::tunnel::INNER,
    packet::{hook::Hook, verdict::Stop, *},
};
use remuda_abi::{checksum::update16, counter::DropReason, stage::Stage};

const ECN_MASK: u8 = 0b11;
const NOT_ECT: u8 = 0b00;
const ECT_1: u8 = 0b01;
const CE: u8 = 0b11;
/// The position of the traffic class in the first word of an IPv6 header.
pub(crate) const CLASS6_SHIFT: u32 = 20;

/// The traffic class of the IP header that begins with these two bytes.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn class(ether_type: u16, start: &Be16) -> u8 {
    (if ether_type == ETH_IPV4 { start.get() } else { start.get() >> 4 }) as u8
}

/// Moves a congestion mark from the outer header of a tunnel packet to the inner one (RFC 6040, section 4.2).
///
/// VERIFIER: such a packet starts the program again, because each path that continued here would repeat the rest of it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn decapsulate<H: Hook>(p: &mut H) -> Result<(), Stop> {
    let outer = p.at::<Ipv4>(ETH_BYTES)?.tos & ECN_MASK;
    // Only ECT(1) and CE have this bit, and the other two values change nothing.
    if outer & ECT_1 == 0 {
        return Ok(());
    }
    mark_inner(p, outer)?;
    flip(p, ETH_BYTES, outer)?;
    Err(Stop::Stage(Stage::UplinkIngress))
}

/// [`DropReason::TunnelCongestion`] if the inner packet cannot take the mark. A malformed one is left to later checks.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn mark_inner<H: Hook>(p: &mut H, outer: u8) -> Result<(), DropReason> {
    p.pull(u32::from(INNER) + size_of::<Ipv4>() as u32);
    // BOUNDS: pull() may have moved the packet; this view is fresh.
    let Ok(h) = p.at::<Encapsulated>(0) else { return Ok(()) };
    let ether_type = h.head.inner.kind.get();
    let inner = class(ether_type, &h.inner_start) & ECN_MASK;
    if inner == NOT_ECT && outer == CE {
        return Err(DropReason::TunnelCongestion);
    }
    if inner == NOT_ECT || inner == CE {
        return Ok(());
    }
    if ether_type == ETH_IPV6 {
        let word = p.at::<Be32>(INNER)?.get() ^ u32::from(inner ^ outer) << CLASS6_SHIFT;
        return p.store32_summed(INNER, word.to_be());
    }
    flip(p, INNER, inner ^ outer)
}

/// Inverts these bits of the traffic class in the IPv4 header at `off`.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn flip<H: Hook>(p: &mut H, off: u16, bits: u8) -> Result<(), DropReason> {
    let ip = p.at_mut::<Ipv4>(off)?;
    let old_be = u16::from_ne_bytes([ip.version_ihl, ip.tos]);
    ip.tos ^= bits;
    ip.check.set_raw(update16(ip.check.raw(), old_be, u16::from_ne_bytes([ip.version_ihl, ip.tos])));
    Ok(())
}
