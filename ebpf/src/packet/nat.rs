//! Rewriting addresses and ports, with the checksums that cover them.

use crate::packet::{
    Be16, ETH_BYTES, Packet,
    hook::{Changed, Hook, L4Change},
    parse::{Flow, OFFSET_MASK},
    width::Width,
};
use core::hint::black_box;
use remuda_abi::{addr::PROTO_UDP, counter::DropReason};

/// A flow's addresses and ports as they shall be.
#[derive(Clone, Copy)]
pub struct Tuple<W: Width> {
    pub src_be: W::Addr,
    pub dst_be: W::Addr,
    pub src_port_be: u16,
    pub dst_port_be: u16,
}
impl<W: Width> Tuple<W> {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn of(flow: &Flow<W>) -> Tuple<W> {
        Tuple {
            src_be: flow.ip.src_be,
            dst_be: flow.ip.dst_be,
            src_port_be: flow.src_port_be(),
            dst_port_be: flow.dst_port_be(),
        }
    }
}

/// Makes the packet say `new`, and `flow` with it. The packet's IP header is the first one.
///
/// [`DropReason::NatFailed`] if the packet is too short for its checksum, or the kernel refuses.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn rewrite<W: Width, H: Hook>(p: &mut H, flow: &mut Flow<W>, new: &Tuple<W>) -> Result<(), DropReason> {
    let old = Tuple::of(flow);
    let is_udp = flow.ip.proto == PROTO_UDP;
    let l4 = ETH_BYTES + flow.ip.header_bytes;
    let check = match flow.ip.is_later_fragment {
        // The first fragment's covers this one, too.
        true => 0,
        false => l4 + if is_udp { 6 } else { 16 },
    };
    W::readdress(p, ETH_BYTES + W::SRC_AT, check, is_udp, old.src_be, new.src_be)?;
    W::readdress(p, ETH_BYTES + W::DST_AT, check, is_udp, old.dst_be, new.dst_be)?;
    if check != 0 {
        port(p, l4, check, is_udp, old.src_port_be, new.src_port_be)?;
        port(p, l4 + 2, check, is_udp, old.dst_port_be, new.dst_port_be)?;
    }
    flow.ip.src_be = new.src_be;
    flow.ip.dst_be = new.dst_be;
    let (src, dst) = (u32::from(u16::from_be(new.src_port_be)), u32::from(u16::from_be(new.dst_port_be)));
    flow.ports_be = (src << 16 | dst).to_be();
    flow.l4 = l4;
    Ok(())
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn port<H: Hook>(p: &mut H, at: u16, check: u16, is_udp: bool, old_be: u16, new_be: u16) -> Result<(), DropReason> {
    if old_be == new_be {
        return Ok(());
    }
    let (old, new) = (u32::from(old_be), u32::from(new_be));
    p.fix_l4(check, L4Change { old_be: old, new_be: new, what: Changed::Port, is_udp })?;
    // BOUNDS: the helper has made the packet writable up to the checksum; this view is fresh.
    // VERIFIER: it does not know the bounds of an offset that has been in a map.
    p.at_mut::<Be16>(black_box(at) & OFFSET_MASK).map_err(|_| DropReason::NatFailed)?.set_raw(new_be);
    Ok(())
}
