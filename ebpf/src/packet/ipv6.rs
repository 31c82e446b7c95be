//! IPv6 as a [`Width`]: inside the fleet an address is the fleet's prefix and an overlay address or VIP, so the maps of
//! v4 addresses answer for it.

use crate::packet::{
    hook::{Changed, Hook, L4Change, NextHop, SocketTuple},
    options::is_zero,
    width::{Ip, Messages, Stages, Width},
    *,
};
use core::hint::black_box;
use remuda_abi::{
    addr::{Ip6, PROTO_ICMP6},
    checksum::fold,
    counter::DropReason,
    frontend::{BACKEND_HOST_NETWORK, Backend, address_id_be},
    host::Host,
    stage::Stage,
};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct V6;

impl Width for V6 {
    type Addr = Ip6;
    type Header = Ipv6;
    const NONE: Ip6 = Ip6::NONE;
    const ETHER_TYPE: u16 = ETH_IPV6;
    const ICMP: u8 = PROTO_ICMP6;
    const HEADER_BYTES: u16 = size_of::<Ipv6>() as u16;
    const SRC_AT: u16 = 8;
    const DST_AT: u16 = 24;
    const MESSAGES: Messages = Messages {
        echo: 128,
        echo_reply: 129,
        redirect: 137,
        // Unreachable, too big, time exceeded, parameter problem.
        errors: 1 << 1 | 1 << 2 | 1 << 3 | 1 << 4,
        port_unreachable: 0x0104,
        too_big: 0x0200,
        // No receiver looks at its code.
        too_big_mask: 0xff00,
        mtu_mask: u32::MAX,
        mtu_floor_bytes: 1280,
        only_senders_cut: true,
        is_bound: true,
    };
    const STAGES: Stages = Stages {
        endpoint_rare: Stage::EndpointRareV6,
        endpoint_icmp: Stage::EndpointIcmpV6,
        uplink_rare: Stage::UplinkRareV6,
        uplink_icmp: Stage::UplinkIcmpV6,
        refuse: Stage::RefuseV6,
        guarded: Stage::UplinkGuardedV6,
        chance: Stage::UplinkChanceV6,
        asked: [Stage::UplinkIngressV6, Stage::HandedV6],
        handed: Some([Stage::HandedV6, Stage::HandedRareV6]),
    };

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn read<H: Hook>(p: &mut H, off: u16) -> Result<Ip<V6>, DropReason> {
        let h = p.at::<Ipv6>(off)?;
        let len_bytes = u32::from(h.len.get()) + u32::from(V6::HEADER_BYTES);
        if h.version_class_flow.get() >> 28 != 6 || len_bytes > u32::from(u16::MAX) {
            return Err(DropReason::BadHeader);
        }
        Ok(Ip {
            src_be: h.src.get(),
            dst_be: h.dst.get(),
            proto: h.next,
            len_bytes: len_bytes as u16,
            header_bytes: V6::HEADER_BYTES,
            is_fragment: false,
            is_later_fragment: false,
            datagram: 0,
            offset_units: 0,
        })
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn walk<H: Hook>(p: &mut H, off: u16, ip: &mut Ip<V6>) -> Result<bool, DropReason> {
        if !is_extension(ip.proto) {
            return Ok(false);
        }
        walk(p, off, ip)?;
        Ok(true)
    }
    /// Behind a fragment header at most: who sends a translated flow sends no others.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn quoted<H: Hook>(p: &mut H, off: u16) -> Result<Ip<V6>, DropReason> {
        let mut ip = V6::read(p, off).map_err(|_| DropReason::Truncated)?;
        if ip.proto == FRAGMENT {
            let e = p.at::<Extension>(off + V6::HEADER_BYTES)?;
            let field = u32::from(e.fragment());
            (ip.proto, ip.header_bytes) = (e.next, V6::HEADER_BYTES + EXTENSION_BYTES);
            fragmented(&mut ip, field & OFFSET_MASK, 0);
        }
        Ok(ip)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn last_word(a: Ip6) -> u32 {
        let [.., last] = a.words_be();
        last
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn fold(a: Ip6) -> u32 {
        let [w, x, y, z] = a.words_be();
        let high = ((w ^ y.rotate_left(13)) as u64).wrapping_mul(0x9e37_79b1);
        let low = ((x ^ z.rotate_left(7)) as u64).wrapping_mul(0x85eb_ca6b);
        ((high >> 16) ^ low ^ (low >> 32)) as u32 ^ z
    }
    /// Loopback, unspecified, v4-mapped and v4-compatible (`::/32`), link-local, multicast.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn is_martian(a: Ip6) -> bool {
        let [w, ..] = a.words_be();
        let w = u32::from_be(w);
        w == 0 || w >> 22 == 0xfe80 >> 6 || w >> 24 == 0xff
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn inside(host: &Host, a: Ip6) -> Option<u32> {
        a.within(host.prefix6_be)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_overlay(host: &Host, ip_be: u32) -> Ip6 {
        Ip6::in_prefix(host.prefix6_be, ip_be)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn frontend_address(a: Ip6) -> u32 {
        address_id_be(a)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_host(host: &Host) -> Ip6 {
        host.node_ip6_be
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_backend(host: &Host, b: &Backend) -> Result<Ip6, DropReason> {
        if b.flags & BACKEND_HOST_NETWORK != 0 {
            return Err(DropReason::NoBackend6);
        }
        Ok(V6::of_overlay(host, b.ip_be))
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn readdress<H: Hook>(
        p: &mut H,
        at: u16,
        check: u16,
        is_udp: bool,
        old_be: Ip6,
        new_be: Ip6,
    ) -> Result<(), DropReason> {
        let ([a, b, c, d], [w, x, y, z]) = (old_be.words_be(), new_be.words_be());
        word(p, at, check, is_udp, a, w)?;
        word(p, at + 4, check, is_udp, b, x)?;
        word(p, at + 8, check, is_udp, c, y)?;
        word(p, at + 12, check, is_udp, d, z)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn set_addresses<H: Hook>(p: &mut H, off: u16, src_be: Ip6, dst_be: Ip6) -> Result<(u16, u16), DropReason> {
        let h = p.at_mut::<Ipv6>(off)?;
        h.src.set(src_be);
        h.dst.set(dst_be);
        Ok((0, 0))
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn update(check: u16, old_be: Ip6, new_be: Ip6) -> u16 {
        let old = Ip6 { high: !old_be.high, low: !old_be.low };
        !fold(u64::from(!check) + words(old) + words(new_be))
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn pseudo(ip: &Ip<V6>, proto: u8, bytes: u16) -> u64 {
        let rest = u64::from(u32::from(proto).to_be()) + u64::from(u32::from(bytes).to_be());
        words(ip.src_be) + words(ip.dst_be) + rest
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn answer<H: Hook>(p: &mut H, ip: &Ip<V6>, _: u16, proto: u8, bytes: u16) -> Result<(), DropReason> {
        let h = p.at_mut::<Ipv6>(ETH_BYTES)?;
        h.version_class_flow.set(6 << 28);
        h.len.set(bytes);
        h.next = proto;
        h.hops = 64;
        h.src.set(ip.dst_be);
        h.dst.set(ip.src_be);
        Ok(())
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn socket_tuple(client_be: Ip6, backend_be: Ip6, ports_be: u32, netns_id: u32) -> SocketTuple {
        let ([a, b, c, d], [e, f, g, h]) = (client_be.words_be(), backend_be.words_be());
        SocketTuple { words: [a, b, c, d, e, f, g, h, ports_be], is_v6: true, netns_id }
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn next_hop<H: Hook>(p: &mut H, src_be: Ip6, dst_be: Ip6) -> Result<NextHop, DropReason> {
        p.next_hop6(src_be, dst_be)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn pop_room<H: Hook>(p: &mut H) -> Result<(), DropReason> {
        p.pop_room6()
    }
}

/// The sum of its words, as they lie.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn words(a: Ip6) -> u64 {
    let [a, b, c, d] = a.words_be();
    u64::from(a) + u64::from(b) + u64::from(c) + u64::from(d)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn word<H: Hook>(p: &mut H, at: u16, check: u16, is_udp: bool, old_be: u32, new_be: u32) -> Result<(), DropReason> {
    if old_be == new_be {
        return Ok(());
    }
    if check == 0 {
        return p.store32_summed(at, new_be);
    }
    p.fix_l4(check, L4Change { old_be, new_be, what: Changed::Address, is_udp })?;
    p.store32_summed(at, new_be)
}

/// What is known behind some extension headers.
struct Chain {
    next: u8,
    /// From the IP header's first byte on.
    bytes: u16,
    fragment: u32,
    datagram: u32,
    is_routed: u32,
}

impl Chain {
    /// Behind a later fragment's header lies no header.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn goes_on(&self) -> bool {
        is_extension(self.next) && self.fragment & OFFSET_MASK == 0
    }
    /// VERIFIER: from here on it knows nothing of how many headers there were, and walks through the rest once. What is
    /// read of the context may be anything to it.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn forget<H: Hook>(&mut self, p: &H) {
        let any = p.note();
        let forgotten = |value: u32| black_box(black_box(value ^ any) ^ any);
        self.next = forgotten(u32::from(self.next)) as u8;
        self.bytes = forgotten(u32::from(self.bytes)) as u16 & 0x3fff;
        self.fragment = forgotten(self.fragment);
        self.datagram = forgotten(self.datagram);
        self.is_routed = forgotten(self.is_routed);
    }
    /// Behind the next extension header, if there is one.
    ///
    /// VERIFIER: arithmetic in the place of branches, and nothing remembered of how it was reached: it would walk through
    /// every combination of kinds, and through the rest of the program for each.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn step<H: Hook>(&mut self, p: &mut H, off: u16) -> Result<(), DropReason> {
        if !self.goes_on() {
            return Ok(());
        }
        p.pull(u32::from(off + self.bytes) + u32::from(EXTENSION_BYTES));
        // BOUNDS: pull() may have moved the packet; this view is fresh.
        let e = p.at::<Extension>(off + self.bytes)?;
        let is_fragment = is_zero(u32::from(self.next ^ FRAGMENT));
        self.is_routed |= is_zero(u32::from(self.next ^ ROUTING)) & is_zero(u32::from(e.kind));
        self.fragment |= u32::from(e.fragment()) * is_fragment;
        self.datagram |= e.rest.raw() * is_fragment;
        let more = (u32::from(e.eights) << 3) * (1 - is_fragment);
        self.next = black_box(e.next);
        // Four headers of 2,048 bytes are less than this.
        self.bytes = black_box(self.bytes + EXTENSION_BYTES + more as u16) & 0x3fff;
        Ok(())
    }
}

/// RFC 8200, 4.1; more than four are no honest packet: [`DropReason::TooManyExtensions`]. Or
/// [`DropReason::RoutingHeader0`], as it says.
///
/// VERIFIER: spelled out: a loop as LLVM lays it out begins where its last instruction ends, and Linux 6.1 refuses that.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn walk<H: Hook>(p: &mut H, off: u16, ip: &mut Ip<V6>) -> Result<(), DropReason> {
    let mut chain = Chain { next: ip.proto, bytes: V6::HEADER_BYTES, fragment: 0, datagram: 0, is_routed: 0 };
    chain.step(p, off)?;
    chain.step(p, off)?;
    chain.step(p, off)?;
    chain.step(p, off)?;
    if chain.goes_on() {
        return Err(DropReason::TooManyExtensions);
    }
    chain.forget(p);
    if chain.is_routed != 0 {
        return Err(DropReason::RoutingHeader0);
    }
    if chain.bytes > ip.len_bytes {
        return Err(DropReason::BadHeader);
    }
    ip.proto = chain.next;
    ip.header_bytes = chain.bytes;
    fragmented(ip, chain.fragment, chain.datagram);
    Ok(())
}

/// What a fragment header says; one that is a whole datagram (RFC 6946) is none.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn fragmented(ip: &mut Ip<V6>, field: u32, datagram: u32) {
    ip.is_fragment = field & (OFFSET_MASK | MORE) != 0;
    ip.is_later_fragment = field & OFFSET_MASK != 0;
    ip.datagram = datagram;
    ip.offset_units = (field >> 3) as u16;
}
const OFFSET_MASK: u32 = 0xfff8;
const MORE: u32 = 1;

const HOP_BY_HOP: u8 = 0;
const ROUTING: u8 = 43;
const FRAGMENT: u8 = 44;
const DESTINATION: u8 = 60;
const EXTENSION_BYTES: u16 = size_of::<Extension>() as u16;

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_extension(next: u8) -> bool {
    matches!(next, HOP_BY_HOP | ROUTING | FRAGMENT | DESTINATION)
}
