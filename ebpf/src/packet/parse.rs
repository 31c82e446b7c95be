//! One parse that checks once: version, header length, fragment bits, lengths, ports.

use crate::packet::{hook::Hook, width::*, *};
use core::hint::black_box;
use remuda_abi::{
    addr::{PROTO_TCP, PROTO_UDP},
    counter::DropReason,
    hash::flow_hash,
};

/// A packet's addresses and, where it has them, ports.
pub struct Flow<W: Width> {
    pub ip: Ip<W>,
    /// Source and destination port as they lie in memory; 0 without [`Flow::has_ports`].
    pub ports_be: u32,
    /// TCP or UDP, and not a later fragment whose first one is not known.
    pub has_ports: bool,
    /// A fragment whose datagram's ports are known (`fragment.rs`).
    pub is_followed: bool,
    /// Where the transport header begins.
    pub l4: u16,
}

/// The flow of the IP packet whose header begins at `off`.
///
/// [`DropReason::Truncated`] if the frame ends before the packet does, or TCP or UDP have less than
/// eight bytes; [`DropReason::BadHeader`] if the IP header makes no sense.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn flow<W: Width, H: Hook>(p: &mut H, off: u16) -> Result<Flow<W>, DropReason> {
    let ip = W::read(p, off)?;
    transport(p, off, ip)
}

/// Goes on to the transport, where other headers stand between: for the rare programs. `off` is where the packet begins.
///
/// False if there are none. As [`flow`], and as [`Width::walk`] says.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn unfold<W: Width, H: Hook>(p: &mut H, off: u16, flow: &mut Flow<W>) -> Result<bool, DropReason> {
    let is_folded = W::walk(p, off, &mut flow.ip)?;
    if is_folded {
        *flow = transport(p, off, flow.ip)?;
    }
    Ok(is_folded)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn transport<W: Width, H: Hook>(p: &mut H, off: u16, ip: Ip<W>) -> Result<Flow<W>, DropReason> {
    if u32::from(off) + u32::from(ip.len_bytes) > p.len() {
        return Err(DropReason::Truncated);
    }
    let l4 = off + ip.header_bytes;
    let has_ports = (ip.proto == PROTO_TCP || ip.proto == PROTO_UDP) && !ip.is_later_fragment;
    let mut ports_be = 0;
    if has_ports {
        if ip.len_bytes < ip.header_bytes + PORTS_BYTES {
            return Err(DropReason::Truncated);
        }
        // VERIFIER: `!=` as in is_plain(): of what is not equal 6.12 believes that it might still not be greater.
        if ip.header_bytes != W::HEADER_BYTES {
            p.pull(u32::from(l4 + TCP_BYTES));
        }
        // BOUNDS: pull() may have moved the packet; this view is fresh.
        ports_be = p.at::<Ports>(l4)?.both.raw();
    }
    Ok(Flow { ip, ports_be, has_ports, is_followed: false, l4 })
}
const PORTS_BYTES: u16 = size_of::<Ports>() as u16;

/// The same number, of which the verifier knows nothing: what is read of the context may be anything to it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn opaque<H: Hook>(p: &H, value: u32) -> u32 {
    let any = p.note();
    black_box(black_box(value ^ any) ^ any)
}

/// Hides from the verifier how the transport header was found, so that it walks through the rest of a program once.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn merge_states<W: Width, H: Hook>(p: &H, flow: &mut Flow<W>) {
    flow.ip.proto = opaque(p, u32::from(flow.ip.proto)) as u8;
    flow.ip.header_bytes = opaque(p, u32::from(flow.ip.header_bytes)) as u16 & OFFSET_MASK;
    flow.l4 = opaque(p, u32::from(flow.l4)) as u16 & OFFSET_MASK;
}
/// Every offset of a transport header is below 16 KiB.
pub const OFFSET_MASK: u16 = 0x3fff;

/// What a TCP segment says about its connection; all zero for UDP, and for a later fragment.
#[derive(Clone, Copy, Default)]
pub struct Segment {
    pub flags: u8,
    /// Host order.
    pub seq: u32,
    /// Host order; says something if the ACK flag is set.
    pub ack: u32,
}

/// [`DropReason::Truncated`] if TCP has no whole header.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn segment<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> Result<Segment, DropReason> {
    if flow.ip.proto != PROTO_TCP || flow.ip.is_later_fragment {
        return Ok(Segment { flags: 0, seq: 0, ack: 0 });
    }
    let tcp = p.at::<Tcp>(flow.l4)?;
    Ok(Segment { flags: tcp.flags, seq: tcp.seq.get(), ack: tcp.ack.get() })
}

impl<W: Width> Flow<W> {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn src_port_be(&self) -> u16 {
        ((u32::from_be(self.ports_be) >> 16) as u16).to_be()
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn dst_port_be(&self) -> u16 {
        (u32::from_be(self.ports_be) as u16).to_be()
    }
    /// May its addresses and ports be rewritten? Not those of a fragment that nobody followed.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn is_translatable(&self) -> bool {
        self.has_ports && (!self.ip.is_fragment || self.is_followed)
    }
    /// A whole TCP or UDP packet without options: what the main programs serve. All else is for the rare ones.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn is_plain(&self) -> bool {
        self.has_ports && !self.ip.is_fragment && self.ip.header_bytes == W::HEADER_BYTES
    }
    /// Is a fragment of the datagram with these ports (0: of one without).
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn follow(&mut self, ports_be: u32) {
        self.ports_be = ports_be;
        self.has_ports = self.ip.proto == PROTO_TCP || self.ip.proto == PROTO_UDP;
        self.is_followed = true;
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn hash(&self, seed: u32) -> u32 {
        flow_hash(seed, W::fold(self.ip.src_be), W::fold(self.ip.dst_be), self.ports_be)
    }
}
