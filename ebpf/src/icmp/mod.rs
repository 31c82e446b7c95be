//! ICMP messages: the packet an error quotes, and what an echo wants to hear.
//!
//! An error goes back to who sent the quoted packet, so it travels with the answers to it: whoever translates those,
//! translates the error by the same entries, addresses outside and the quote inside.

pub(crate) mod refuse;

use crate::packet::{
    hook::Hook,
    nat::Tuple,
    parse::Flow,
    width::{Ip, Width},
    *,
};
use core::hint::black_box;
use remuda_abi::{
    addr::{PROTO_TCP, PROTO_UDP},
    checksum::{update, update16},
    counter::DropReason,
    tunnel::TUNNEL_BYTES,
};

/// Bytes from the Ethernet header on that [`error`] may read: two IP headers with all options, and a tunnel's.
pub(crate) const MOST_BYTES: u32 = 14 + 50 + 60 + 8 + 60 + 8;

/// The flow an ICMP error travels with: the answers to the packet it quotes; `None`: it is no error. Its `l4` is where the
/// quoted ports are; without [`Flow::has_ports`] it quotes neither TCP nor UDP, or a later fragment.
///
/// [`DropReason::Truncated`] if the quote lacks what it must have, [`DropReason::IcmpForged`] if it goes to somebody else
/// than who sent the quoted packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn error<W: Width, H: Hook>(p: &mut H, flow: &Flow<W>) -> Result<Option<Flow<W>>, DropReason> {
    if flow.ip.is_fragment || !is_error(p, flow)? {
        return Ok(None);
    }
    let end = flow.l4 - flow.ip.header_bytes + flow.ip.len_bytes;
    let at = flow.l4 + ICMP_BYTES;
    let quoted = W::quoted(p, at)?;
    let l4 = at + quoted.header_bytes;
    // The packet must be long enough, not only the frame.
    if l4 + PORTS_BYTES > end {
        return Err(DropReason::Truncated);
    }
    if quoted.src_be != flow.ip.dst_be {
        return Err(DropReason::IcmpForged);
    }
    let has_ports = !quoted.is_later_fragment && (quoted.proto == PROTO_TCP || quoted.proto == PROTO_UDP);
    let mut ports = 0;
    if has_ports {
        ports = p.at::<Ports>(l4)?.both.get();
    }
    let ip = Ip {
        src_be: quoted.dst_be,
        dst_be: quoted.src_be,
        proto: quoted.proto,
        len_bytes: flow.ip.len_bytes,
        header_bytes: quoted.header_bytes,
        is_fragment: false,
        is_later_fragment: false,
        datagram: 0,
        offset_units: 0,
    };
    Ok(Some(Flow { ip, ports_be: ports.rotate_left(16).to_be(), has_ports, is_followed: false, l4 }))
}
const PORTS_BYTES: u16 = size_of::<Ports>() as u16;

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_error<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> Result<bool, DropReason> {
    let kind = u32::from(p.at::<IcmpHeader>(flow.l4)?.kind);
    Ok(kind < 32 && W::MESSAGES.errors >> kind & 1 != 0)
}

/// [`DropReason::IcmpBelowFloor`] for a "too big" that asks for less than anybody may.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn floor<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> Result<(), DropReason> {
    let icmp = p.at::<IcmpHeader>(flow.l4)?;
    let (what, mtu) = (u16::from(icmp.kind) << 8 | u16::from(icmp.code), icmp.rest.get() & W::MESSAGES.mtu_mask);
    if what & W::MESSAGES.too_big_mask == W::MESSAGES.too_big && mtu < W::MESSAGES.mtu_floor_bytes {
        return Err(DropReason::IcmpBelowFloor);
    }
    Ok(())
}

/// Asks its receiver to send elsewhere from now on: nobody here may ask that.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_redirect<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> bool {
    is(p, flow, W::MESSAGES.redirect)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_echo<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> bool {
    is(p, flow, W::MESSAGES.echo)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is<W: Width, H: Hook>(p: &H, flow: &Flow<W>, kind: u8) -> bool {
    !flow.ip.is_later_fragment && p.at::<IcmpHeader>(flow.l4).is_ok_and(|icmp| icmp.kind == kind)
}

/// Makes an error travel with `new` instead of `with`, and `flow`, the error's own, with it. The error's IP header is the
/// first one. A quoted transport checksum stays: nobody can check what was cut.
///
/// ORDER: own arithmetic is right here: whoever makes an ICMP message finishes its checksum, and all that changes below
/// sums up to nothing, so a checksum the card has made of the whole packet stays right, too.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn rewrite<W: Width, H: Hook>(
    p: &mut H,
    flow: &mut Flow<W>,
    with: &Flow<W>,
    new: &Tuple<W>,
) -> Result<(), DropReason> {
    // VERIFIER: before Linux 6.8 it takes a difference for anything up to 65,535, where no packet can be. LLVM knows better,
    // and would leave the mask out.
    let quoted = black_box(with.l4 - with.ip.header_bytes) & OFFSET_MASK;
    let (old_check, check) = W::set_addresses(p, quoted, new.dst_be, new.src_be)?;
    let ports = p.at_mut::<Ports>(with.l4)?;
    let old_ports = ports.both.raw();
    let (src, dst) = (u32::from(u16::from_be(new.src_port_be)), u32::from(u16::from_be(new.dst_port_be)));
    let new_ports = (dst << 16 | src).to_be();
    ports.both.set_raw(new_ports);
    // Routers on the way speak for themselves.
    let src_be = if flow.ip.src_be == with.ip.src_be { new.src_be } else { flow.ip.src_be };
    let icmp = p.at_mut::<IcmpHeader>(flow.l4)?;
    let mut sum = icmp.check.raw();
    sum = W::update(W::update(sum, with.ip.src_be, new.src_be), with.ip.dst_be, new.dst_be);
    sum = update(update16(sum, old_check, check), old_ports, new_ports);
    if W::MESSAGES.is_bound {
        sum = W::update(W::update(sum, flow.ip.src_be, src_be), flow.ip.dst_be, new.dst_be);
    }
    icmp.check.set_raw(sum);
    W::set_addresses(p, ETH_BYTES, src_be, new.dst_be)?;
    flow.ip.src_be = src_be;
    flow.ip.dst_be = new.dst_be;
    Ok(())
}

/// More than all headers of a packet together.
const OFFSET_MASK: u16 = 0x3fff;

/// An echo request, or a fragment of one, becomes its own reply.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn echo<W: Width, H: Hook>(p: &mut H, flow: &Flow<W>) -> Result<(), DropReason> {
    if !flow.ip.is_later_fragment {
        let icmp = p.at_mut::<IcmpHeader>(flow.l4)?;
        let reply = W::MESSAGES.echo_reply;
        let (old, new) = (u16::from_ne_bytes([icmp.kind, icmp.code]), u16::from_ne_bytes([reply, icmp.code]));
        let check = update16(icmp.check.raw(), old, new);
        icmp.kind = reply;
        // Of an empty message with all else 0, only one of the two zeros is right, and the other never is wrong.
        icmp.check.set_raw(if check == 0 { 0xffff } else { check });
    }
    W::set_addresses(p, ETH_BYTES, flow.ip.dst_be, flow.ip.src_be)?;
    turn(p)
}

/// Back to whose frame it was.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn turn<H: Hook>(p: &mut H) -> Result<(), DropReason> {
    let eth = p.at_mut::<Eth>(0)?;
    let (dst, src) = (eth.dst.get(), eth.src.get());
    eth.dst.set(src);
    eth.src.set(dst);
    Ok(())
}

/// After the tunnel's header was taken off, both flows' offsets count from the inner packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn popped<W: Width>(with: &mut Flow<W>) {
    with.l4 -= TUNNEL_BYTES;
}
