//! IPv4 and IPv6 differ here and in [`crate::packet::ipv6`], and nowhere else.

use crate::packet::{
    hook::{Changed, Hook, L4Change, NextHop, SocketTuple},
    options,
    sum::sum,
    *,
};
use remuda_abi::{
    addr::{Ip6, PROTO_ICMP},
    checksum::{fold, update},
    counter::DropReason,
    flow::datagram4,
    frontend::{Backend, address_id_be},
    host::Host,
    stage::Stage,
};

/// What the network header says, checked once.
#[derive(Clone, Copy)]
pub struct Ip<W: Width> {
    pub src_be: W::Addr,
    pub dst_be: W::Addr,
    pub proto: u8,
    /// The whole IP packet.
    pub len_bytes: u16,
    /// This header, options included.
    pub header_bytes: u16,
    pub is_fragment: bool,
    /// A fragment without the first bytes: no ports here.
    pub is_later_fragment: bool,
    /// Of a fragment: which datagram it is a part of ([`remuda_abi::flow::FragmentKey`]), and where, in units of 8 bytes.
    pub datagram: u32,
    pub offset_units: u16,
}

/// The programs of one width that others hand on to: what is rare.
pub struct Stages {
    pub endpoint_rare: Stage,
    pub endpoint_icmp: Stage,
    pub uplink_rare: Stage,
    pub uplink_icmp: Stage,
    pub refuse: Stage,
    pub guarded: Stage,
    /// Asks the backends' sockets whose a flow is.
    pub chance: Stage,
    /// ... and who then has the packet: from its client, and handed on by another host.
    pub asked: [Stage; 2],
    /// What comes in a tunnel packet of kind ingress, plain and rare, if that is too long for the programs that take the others.
    pub handed: Option<[Stage; 2]>,
}

/// What a width's ICMP calls its messages: RFC 792, RFC 4443. Type in the high byte, code in the low one.
pub struct Messages {
    /// Types.
    pub echo: u8,
    pub echo_reply: u8,
    pub redirect: u8,
    /// Types that quote a packet, as bits.
    pub errors: u32,
    pub port_unreachable: u16,
    pub too_big: u16,
    /// What of type and code makes it one.
    pub too_big_mask: u16,
    /// Where in the header's last word a "too big" has its MTU.
    pub mtu_mask: u32,
    /// The least it may ask for: what every host must accept (RFC 791, 3.2; RFC 8200, 5). Less is an attack (THREATS A9).
    pub mtu_floor_bytes: u32,
    /// Routers do not cut packets up, so the sender of a first fragment, too, must hear that it is too big.
    pub only_senders_cut: bool,
    /// Its checksum covers the addresses, as TCP's does.
    pub is_bound: bool,
}

/// One address width: how its header is read and rewritten, and what the maps of v4 addresses say of its addresses.
pub trait Width: Copy + Sized + 'static {
    /// Network order, aligned: goes into map keys.
    type Addr: Copy + Eq + core::hash::Hash + core::fmt::Debug + Default;
    type Header: Wire;
    /// No address.
    const NONE: Self::Addr;
    const ETHER_TYPE: u16;
    /// The protocol number of its ICMP.
    const ICMP: u8;
    const MESSAGES: Messages;
    const STAGES: Stages;
    /// The IP header without options.
    const HEADER_BYTES: u16;
    /// Where its addresses are in the header.
    const SRC_AT: u16;
    const DST_AT: u16;
    /// Ethernet, IP and TCP without options: what every decision reads.
    const HEADERS_BYTES: u32 = (ETH_BYTES + Self::HEADER_BYTES + TCP_BYTES) as u32;

    /// The IP header at `off`. [`DropReason::BadHeader`] if version or lengths make no sense.
    fn read<H: Hook>(p: &mut H, off: u16) -> Result<Ip<Self>, DropReason>;
    /// Goes on behind the headers that may stand between this one and the transport's; false: there are none. Long, so that
    /// only the rare programs do.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn walk<H: Hook>(_p: &mut H, _off: u16, _ip: &mut Ip<Self>) -> Result<bool, DropReason> {
        Ok(false)
    }
    /// Does the packet want to choose its own way? Where that is no option, [`Width::walk`] finds it.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn has_source_route<H: Hook>(_p: &mut H, _off: u16) -> Result<bool, DropReason> {
        Ok(false)
    }
    /// The header at `off` as an ICMP error quotes it: what is behind it may be missing.
    fn quoted<H: Hook>(p: &mut H, off: u16) -> Result<Ip<Self>, DropReason>;
    /// The address as one word, for the flow hash.
    fn fold(a: Self::Addr) -> u32;
    /// The address as the keys and values of frontends hold it.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn frontend_address(a: Self::Addr) -> u32 {
        // Only a socket tuple exposes all words of an address of any width.
        let SocketTuple { words: [w, x, y, z, ..], is_v6, .. } = Self::socket_tuple(a, Self::NONE, 0, 0);
        if is_v6 { address_id_be(Ip6::of_words_be([w, x, y, z])) } else { w }
    }
    /// The IPv4 form of an address that is known to be in the overlay.
    fn last_word(a: Self::Addr) -> u32;
    /// Loopback, link-local, multicast, broadcast, "this network": never routed.
    fn is_martian(a: Self::Addr) -> bool;
    /// The overlay address or VIP as the maps know it, network order; `None` = outside.
    fn inside(host: &Host, a: Self::Addr) -> Option<u32>;
    /// The address of the endpoint or VIP that the maps know by this one.
    fn of_overlay(host: &Host, ip_be: u32) -> Self::Addr;
    /// The host's own address: where its host-network backends listen.
    fn of_host(host: &Host) -> Self::Addr;
    /// Where a client inside reaches a backend.
    fn of_backend(host: &Host, b: &Backend) -> Result<Self::Addr, DropReason>;
    /// Writes an address, with the checksums that cover it: that of the header, and the transport's at `check` (0: it has none).
    fn readdress<H: Hook>(
        p: &mut H,
        at: u16,
        check: u16,
        is_udp: bool,
        old_be: Self::Addr,
        new_be: Self::Addr,
    ) -> Result<(), DropReason>;
    /// ... of a header whose packet's checksums are whole: with its own checksum alone, which is returned as it was and as it
    /// is (0, 0: it has none).
    fn set_addresses<H: Hook>(
        p: &mut H,
        off: u16,
        src_be: Self::Addr,
        dst_be: Self::Addr,
    ) -> Result<(u16, u16), DropReason>;
    /// A checksum that covers an address after that has changed.
    fn update(check: u16, old_be: Self::Addr, new_be: Self::Addr) -> u16;
    /// The words of the pseudo header (RFC 9293, 3.1; RFC 8200, 8.1), summed up as they lie.
    fn pseudo(ip: &Ip<Self>, proto: u8, bytes: u16) -> u64;
    /// Makes the first IP header, of so many bytes, one of an answer to who sent `ip`, with `bytes` behind it.
    fn answer<H: Hook>(p: &mut H, ip: &Ip<Self>, header_bytes: u16, proto: u8, bytes: u16) -> Result<(), DropReason>;
    /// How the backend's sockets know a client; ports as they lie in memory, the client's first.
    fn socket_tuple(client_be: Self::Addr, backend_be: Self::Addr, ports_be: u32, netns_id: u32) -> SocketTuple;
    /// The kernel's way to an address; [`DropReason::NoNextHop`] if it has none.
    fn next_hop<H: Hook>(p: &mut H, src_be: Self::Addr, dst_be: Self::Addr) -> Result<NextHop, DropReason>;
    /// Takes the 50 bytes in front of an IP header of this width away.
    fn pop_room<H: Hook>(p: &mut H) -> Result<(), DropReason>;
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct V4;

impl Width for V4 {
    type Addr = u32;
    type Header = Ipv4;
    const NONE: u32 = 0;
    const ETHER_TYPE: u16 = ETH_IPV4;
    const ICMP: u8 = PROTO_ICMP;
    const MESSAGES: Messages = Messages {
        echo: 8,
        echo_reply: 0,
        redirect: 5,
        // Unreachable, time exceeded, parameter problem.
        errors: 1 << 3 | 1 << 11 | 1 << 12,
        port_unreachable: 0x0303,
        too_big: 0x0304,
        too_big_mask: 0xffff,
        mtu_mask: 0xffff,
        mtu_floor_bytes: 576,
        only_senders_cut: false,
        is_bound: false,
    };
    const STAGES: Stages = Stages {
        endpoint_rare: Stage::EndpointRare,
        endpoint_icmp: Stage::EndpointIcmp,
        uplink_rare: Stage::UplinkRare,
        uplink_icmp: Stage::UplinkIcmp,
        refuse: Stage::Refuse,
        guarded: Stage::UplinkGuarded,
        chance: Stage::UplinkChance,
        asked: [Stage::UplinkAsked; 2],
        handed: None,
    };
    const HEADER_BYTES: u16 = size_of::<Ipv4>() as u16;
    const SRC_AT: u16 = 12;
    const DST_AT: u16 = 16;

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn read<H: Hook>(p: &mut H, off: u16) -> Result<Ip<V4>, DropReason> {
        let h = p.at::<Ipv4>(off)?;
        let header_bytes = u16::from(h.version_ihl & 15) << 2;
        let len_bytes = h.len.get();
        if h.version_ihl >> 4 != 4 || header_bytes < 20 || len_bytes < header_bytes {
            return Err(DropReason::BadHeader);
        }
        let frag = h.frag.get();
        Ok(Ip {
            src_be: h.src.raw(),
            dst_be: h.dst.raw(),
            proto: h.proto,
            len_bytes,
            header_bytes,
            is_fragment: frag & 0x3fff != 0,
            is_later_fragment: frag & 0x1fff != 0,
            datagram: datagram4(h.id.raw(), h.proto),
            offset_units: frag & 0x1fff,
        })
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn has_source_route<H: Hook>(p: &mut H, off: u16) -> Result<bool, DropReason> {
        options::has_source_route(p, off)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn quoted<H: Hook>(p: &mut H, off: u16) -> Result<Ip<V4>, DropReason> {
        let h = p.at::<Ipv4>(off)?;
        let (header_bytes, offset_units) = (u16::from(h.version_ihl & 15) << 2, h.frag.get() & 0x1fff);
        if h.version_ihl >> 4 != 4 || header_bytes < 20 {
            return Err(DropReason::Truncated);
        }
        Ok(Ip {
            src_be: h.src.raw(),
            dst_be: h.dst.raw(),
            proto: h.proto,
            len_bytes: h.len.get(),
            header_bytes,
            is_fragment: false,
            is_later_fragment: offset_units != 0,
            datagram: 0,
            offset_units,
        })
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn last_word(a: u32) -> u32 {
        a
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn fold(a: u32) -> u32 {
        a
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn is_martian(a: u32) -> bool {
        let [first, second, ..] = a.to_ne_bytes();
        !(1..224).contains(&first)
            || first == 127
            || u16::from_ne_bytes([first, second]) == u16::from_ne_bytes([169, 254])
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn inside(_: &Host, a: u32) -> Option<u32> {
        Some(a)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_overlay(_: &Host, ip_be: u32) -> u32 {
        ip_be
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn frontend_address(a: u32) -> u32 {
        a
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_host(host: &Host) -> u32 {
        host.node_underlay_ip_be
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_backend(_: &Host, b: &Backend) -> Result<u32, DropReason> {
        Ok(b.ip_be)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn readdress<H: Hook>(
        p: &mut H,
        at: u16,
        check: u16,
        is_udp: bool,
        old_be: u32,
        new_be: u32,
    ) -> Result<(), DropReason> {
        if old_be == new_be {
            return Ok(());
        }
        // ORDER: checksums first: the helpers want to know both values, whatever the packet holds.
        if check != 0 {
            p.fix_l4(check, L4Change { old_be, new_be, what: Changed::Address, is_udp })?;
        }
        // The header's own checksum evens the change out, so it is written without the two helper calls.
        let ip = p.at_mut::<Ipv4>(ETH_BYTES).map_err(|_| DropReason::NatFailed)?;
        ip.check.set_raw(update(ip.check.raw(), old_be, new_be));
        let address = if at == ETH_BYTES + V4::SRC_AT { &mut ip.src } else { &mut ip.dst };
        address.set_raw(new_be);
        Ok(())
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn set_addresses<H: Hook>(p: &mut H, off: u16, src_be: u32, dst_be: u32) -> Result<(u16, u16), DropReason> {
        let h = p.at_mut::<Ipv4>(off)?;
        let old = h.check.raw();
        let new = update(update(old, h.src.raw(), src_be), h.dst.raw(), dst_be);
        h.check.set_raw(new);
        h.src.set_raw(src_be);
        h.dst.set_raw(dst_be);
        Ok((old, new))
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn update(check: u16, old_be: u32, new_be: u32) -> u16 {
        update(check, old_be, new_be)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn pseudo(ip: &Ip<V4>, proto: u8, bytes: u16) -> u64 {
        let rest = (u32::from(proto) << 16 | u32::from(bytes)).to_be();
        u64::from(ip.src_be) + u64::from(ip.dst_be) + u64::from(rest)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn answer<H: Hook>(p: &mut H, ip: &Ip<V4>, header_bytes: u16, proto: u8, bytes: u16) -> Result<(), DropReason> {
        let h = p.at_mut::<Ipv4>(ETH_BYTES)?;
        h.version_ihl = 0x40 | (header_bytes >> 2) as u8;
        h.tos = if proto == PROTO_ICMP { INTERNETWORK_CONTROL } else { 0 };
        h.len.set(header_bytes + bytes);
        h.id.set(0);
        h.frag.set(DONT_FRAGMENT);
        h.ttl = 64;
        h.proto = proto;
        h.check.set(0);
        h.src.set_raw(ip.dst_be);
        h.dst.set_raw(ip.src_be);
        let check = !fold(sum(p, ETH_BYTES, header_bytes)?);
        p.at_mut::<Ipv4>(ETH_BYTES)?.check.set_raw(check);
        Ok(())
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn socket_tuple(client_be: u32, backend_be: u32, ports_be: u32, netns_id: u32) -> SocketTuple {
        SocketTuple { words: [client_be, backend_be, ports_be, 0, 0, 0, 0, 0, 0], is_v6: false, netns_id }
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn next_hop<H: Hook>(p: &mut H, src_be: u32, dst_be: u32) -> Result<NextHop, DropReason> {
        p.next_hop(src_be, dst_be)
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn pop_room<H: Hook>(p: &mut H) -> Result<(), DropReason> {
        p.pop_room()
    }
}
/// Precedence of routing messages: RFC 1812, 4.3.2.5.
const INTERNETWORK_CONTROL: u8 = 0xc0;
const DONT_FRAGMENT: u16 = 0x4000;
