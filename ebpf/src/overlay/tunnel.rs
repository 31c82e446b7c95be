//! Wire format 1 on the packet: push the outer header, and check it before it is popped.

use crate::{
    conntrack::client::Ingress,
    lb,
    overlay::{ecn, route, tunnel6},
    packet::{
        hook::{Hook, NextHop},
        parse::{self, Flow},
        verdict::Stop,
        width::*,
        *,
    },
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::Mac,
    checksum,
    counter::{Counter, DropReason},
    endpoint::{Local, LocalKey},
    frontend::{FRONTEND_DSR, Frontend, OwnerKey},
    host::{HOST_ENCRYPTS, HOST_REQUIRES_ENCRYPTION, HOST_UNLISTED_ADDRESSES, Host},
    route::*,
    stage::Stage,
    tunnel::*,
    tunnel6::{IPV6_EXTRA_BYTES, SEND_IPV4, SEND_IPV6},
};

/// Where the inner IP header begins.
pub const INNER: u16 = size_of::<Head>() as u16;

/// What an outer header says.
pub struct Outer {
    pub dst_underlay_ip_be: u32,
    pub ingress_node_id: u16,
    pub label: Label,
    pub previous: Mac,
    /// Flow hash: spreads flows over the underlay's paths.
    pub entropy: u32,
}

/// Puts the outer header in front of the IP packet and marks it ours; returns the way it leaves.
///
/// [`DropReason::TooBig`] if the result exceeds the uplink's MTU or 65,535 bytes. The outer Ethernet
/// header is the next hop's business. TTL and checksums inside are not touched: the overlay is one hop,
/// and nothing that was pushed is ever forwarded again.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn push<W: Width, H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host, o: &Outer) -> Result<NextHop, Stop> {
    let len = fits(p, host)?;
    let next_hop = path(p, t, host, o.dst_underlay_ip_be)?;
    let mut at = 0;
    if next_hop.is_over_ipv6() {
        p.push_room6()?;
        p.set_note(tunnel6::HAS_ROOM);
        at = IPV6_EXTRA_BYTES;
    } else {
        p.push_room()?;
    }
    // VERIFIER: push_room() moved the head; every view taken before it is refused.
    write::<W>(p.at_mut(at)?, host, o, len as u16);
    p.set_mark(TUNNEL_MARK);
    t.count(Counter::Pushed);
    Ok(next_hop)
}

/// Where a tunnel packet leaves. A host that must encrypt has no other path than its WireGuard device.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn path<H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host, dst_be: u32) -> Result<NextHop, DropReason> {
    let mut via_ifindex = 0;
    if tunnel6::is_on(host) {
        match t.send_family(dst_be) {
            SEND_IPV4 => (),
            SEND_IPV6 => via_ifindex = NextHop::OVER_IPV6,
            _ => return Err(DropReason::NoCommonFamily),
        }
    }
    if host.flags & HOST_ENCRYPTS != 0 {
        via_ifindex = host.wireguard_send_ifindex;
        if via_ifindex == 0 {
            return Err(DropReason::NoEncryption);
        }
    }
    p.next_hop_via(via_ifindex, host.node_underlay_ip_be, dst_be)
}

/// Whether a tunnel packet on this interface is in clear text although the host requires encryption.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn is_forbidden_on(host: &Host, ifindex: u32) -> bool {
    let [one, other] = host.wireguard_ifindexes;
    host.flags & HOST_REQUIRES_ENCRYPTION != 0 && ifindex != one && ifindex != other
}

/// The length of the IP packet with its outer header; [`DropReason::TooBig`] as in [`push`]. Asked before a packet is
/// translated, so that its sender is told of what it sent.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn fits<H: Hook>(p: &H, host: &Host) -> Result<u32, DropReason> {
    let inner_bytes = p.len().wrapping_sub(u32::from(ETH_BYTES));
    let len = inner_bytes.wrapping_add(u32::from(TUNNEL_BYTES));
    let is_over_mtu = host.uplink_mtu_bytes != 0 && len > u32::from(host.uplink_mtu_bytes) && !p.is_gso();
    if len > u32::from(u16::MAX) || is_over_mtu {
        return Err(DropReason::TooBig);
    }
    Ok(len)
}

/// Sends a tunnel packet on to another host: a new outer header in the old one's place, from us, with the ingress it
/// came in by. Popping and pushing again would fail: the kernel refuses to encapsulate what was encapsulated.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn send_on<W: Width, H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host, o: &Outer) -> Result<NextHop, Stop> {
    let next_hop = path(p, t, host, o.dst_underlay_ip_be)?;
    p.set_note(tunnel6::NEEDS_ROOM);
    let len = p.at::<Head>(0)?.ip.len.get();
    write::<W>(p.at_mut(0)?, host, o, len);
    p.set_mark(TUNNEL_MARK);
    Ok(next_hop)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn write<W: Width>(packet: &mut Encapsulated, host: &Host, o: &Outer, len: u16) {
    let (class, h) = (ecn::class(W::ETHER_TYPE, &packet.inner_start), &mut packet.head);
    h.eth.kind.set(ETH_IPV4);
    h.ip.set_words(ipv4_header(class, len, host.node_underlay_ip_be, o.dst_underlay_ip_be));
    h.udp.src.set(SOURCE_PORT_BASE | (o.entropy & 0x3fff) as u16);
    h.udp.dst.set_raw(host.tunnel_port_be);
    h.udp.len.set(len.wrapping_sub(20));
    // ORDER: outer UDP checksum 0, RFC 7348, 5.
    h.udp.check.set(0);
    h.vxlan.flags.set(VXLAN_FLAGS | u32::from(o.ingress_node_id));
    h.vxlan.vni.set(host.vni << 8);
    h.inner.dst.set(o.label.mac());
    h.inner.src.set(o.previous);
    h.inner.kind.set(W::ETHER_TYPE);
}

/// An outer IPv4 header as it lies in the packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn ipv4_header(class: u8, len: u16, src_be: u32, dst_be: u32) -> [u32; 5] {
    let words = ipv4_words(class, len, src_be, dst_be);
    let [first, second, third, ..] = words;
    let check = u32::from(u16::from_be(checksum::ipv4_header(words)));
    [first, second, third | check.to_be(), src_be, dst_be]
}

/// The same without its checksum.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn ipv4_words(class: u8, len: u16, src_be: u32, dst_be: u32) -> [u32; 5] {
    // ORDER: addresses are network order already; constants and lengths are turned here.
    [
        (0x4500_0000 | u32::from(class) << 16 | u32::from(len)).to_be(),
        DONT_FRAGMENT.to_be(),
        TTL_64_UDP.to_be(),
        src_be,
        dst_be,
    ]
}
/// Identification 0, DF set: the outer packet is never fragmented.
const DONT_FRAGMENT: u32 = 0x4000;
/// TTL 64, UDP, checksum 0.
const TTL_64_UDP: u32 = 0x4011_0000;

/// Is this packet for this host's tunnel port? (One that was cut up, too: its first part says so.)
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn is_for_tunnel<W: Width>(flow: &Flow<W>, host: &Host) -> bool {
    flow.ip.proto == remuda_abi::addr::PROTO_UDP && flow.has_ports && flow.dst_port_be() == host.tunnel_port_be
}

/// A tunnel packet that has passed every check common to all kinds. Nothing is popped yet.
pub struct Arrived<W: Width> {
    pub sender: Node,
    pub sender_underlay_ip_be: u32,
    pub label: Label,
    /// Previous owners, as the sender knows them.
    pub previous: Mac,
    pub ingress_node_id: u16,
    /// The outer source port: the flow's way over the underlay.
    pub source_port: u16,
    pub inner: Flow<W>,
}

/// Checks, in this order: outer header, sender, wire version, environment, inner header.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn receive<W: Width, H: Hook, T: Tables>(
    p: &mut H,
    t: &T,
    host: &Host,
    outer: &Flow<V4>,
) -> Result<Arrived<W>, Stop> {
    if outer.ip.is_fragment {
        return Err(DropReason::TunnelFragment.into());
    }
    if outer.ip.header_bytes != 20 || outer.ip.len_bytes < TUNNEL_BYTES + W::HEADER_BYTES {
        return Err(DropReason::TunnelBadHeader.into());
    }
    let sender = t.node(outer.ip.src_be).ok_or(DropReason::TunnelStranger)?;
    p.pull(u32::from(INNER + W::HEADER_BYTES + TCP_BYTES));
    // BOUNDS: pull() may have moved the packet; this view is fresh.
    let h = p.at::<Head>(0)?;
    let flags = h.vxlan.flags.get();
    if h.udp.len.get() != outer.ip.len_bytes.wrapping_sub(20) || flags & VXLAN_FLAGS == 0 {
        return Err(DropReason::TunnelBadHeader.into());
    }
    let label = Label::read(h.inner.dst.get()).ok_or(DropReason::TunnelVersion)?;
    if label.version != WIRE_VERSION {
        return Err(DropReason::TunnelVersion.into());
    }
    if h.vxlan.vni.get() >> 8 != host.vni {
        return Err(DropReason::TunnelVni.into());
    }
    let kind = h.inner.kind.get();
    if kind == ETH_IPV6 && W::ETHER_TYPE == ETH_IPV4 && host.has_ipv6() {
        return Err(Stop::Stage(Stage::TunnelV6));
    }
    if kind != W::ETHER_TYPE {
        return Err(DropReason::TunnelInnerType.into());
    }
    let (previous, source_port) = (h.inner.src.get(), h.udp.src.get());
    let inner = parse::flow::<W, H>(p, INNER).map_err(|_| DropReason::TunnelInnerHeader)?;
    if inner.ip.len_bytes > outer.ip.len_bytes.wrapping_sub(TUNNEL_BYTES) {
        return Err(DropReason::TunnelInnerHeader.into());
    }
    Ok(Arrived {
        sender,
        sender_underlay_ip_be: outer.ip.src_be,
        label,
        previous,
        ingress_node_id: flags as u16,
        source_port,
        inner,
    })
}

/// Kind ingress: an outside client's packet for a published port, handed on by its ingress host.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn ingress<W: Width, T: TablesOf<W>>(t: &T, host: &Host, inner: &Flow<W>) -> Result<Frontend, Stop> {
    if route::is_no_client::<W>(t, host.vni, inner.ip.src_be) {
        return Err(DropReason::TunnelInsideSource.into());
    }
    if !inner.is_translatable() {
        return Err(no_ports(inner));
    }
    let dst = Addresses::<W>::route(t, host.vni, inner.ip.dst_be);
    if let Some(frontend) = lb::published(t, host.vni, inner, dst) {
        return Ok(frontend);
    }
    // The reply returns through the ingress host, which sends it only from an address of its own.
    let is_unlisted = host.flags & HOST_UNLISTED_ADDRESSES != 0 && !route::is_inside(dst);
    let shared = lb::published_at(t, host.vni, inner.ip.proto, inner.dst_port_be(), None, is_unlisted);
    Ok(shared.filter(|frontend| frontend.flags & FRONTEND_DSR == 0).ok_or(DropReason::TunnelNoFrontend)?)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn no_ports<W: Width>(inner: &Flow<W>) -> Stop {
    match inner.ip.is_later_fragment {
        true => DropReason::FragmentWithoutFirst.into(),
        false => DropReason::NoPorts.into(),
    }
}

/// The endpoint a packet of kind ingress names, and its address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn named<W: Width, T: Tables>(t: &T, a: &Arrived<W>) -> Result<(LocalKey, Local), Stop> {
    let key = t.local_id(a.label.endpoint_id).ok_or(DropReason::TunnelNoEndpoint)?;
    let local = Addresses::<V4>::local(t, key.vni, key.ip_be).ok_or(DropReason::TunnelNoEndpoint)?;
    Ok((key, local))
}

/// Where the replies go: the ingress host named in the header, which on the first hop is the sender.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn ingress_host<W: Width, T: Tables>(t: &T, host: &Host, a: &Arrived<W>) -> Result<Ingress, Stop> {
    // Our own packet, which a previous owner hands back.
    let underlay_ip_be = match a.ingress_node_id == host.node_id {
        true => host.node_underlay_ip_be,
        false => t.node_address(a.ingress_node_id).ok_or(DropReason::TunnelForeignIngress)?,
    };
    if a.label.hops == 0 && a.ingress_node_id != a.sender.node_id {
        return Err(DropReason::TunnelForeignIngress.into());
    }
    Ok(Ingress { node_id: a.ingress_node_id, underlay_ip_be })
}

/// Kind reply: the source is a frontend address and port of this host, and the sender owns a backend of it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn reply<W: Width, T: TablesOf<W>>(t: &T, host: &Host, sender: &Node, inner: &Flow<W>) -> Result<(), Stop> {
    if !inner.is_translatable() {
        return Err(no_ports(inner));
    }
    let src = Addresses::<W>::route(t, host.vni, inner.ip.src_be);
    let frontend = lb::published_source(t, host, inner, src).ok_or(DropReason::TunnelForeignReply)?;
    let key = OwnerKey { frontend_id: frontend.id, node_id: sender.node_id, pad: 0 };
    if !t.is_owner(&key) {
        return Err(DropReason::TunnelNotOwner.into());
    }
    if route::is_no_client::<W>(t, host.vni, inner.ip.dst_be) {
        return Err(DropReason::ReplyToOverlay.into());
    }
    Ok(())
}

/// Kind overlay: the inner source lies in the sender's blocks and the inner destination is an endpoint here.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn overlay<W: Width, T: TablesOf<W>>(t: &T, host: &Host, a: &Arrived<W>) -> Result<Local, Stop> {
    let owns_source = Addresses::<W>::route(t, host.vni, a.inner.ip.src_be)
        .is_some_and(|r| matches!(r.kind(), RouteKind::Block) && r.node_id == a.sender.node_id);
    if !owns_source {
        return Err(DropReason::TunnelForeignSource.into());
    }
    let local = Addresses::<W>::local(t, host.vni, a.inner.ip.dst_be);
    Ok(local.ok_or(DropReason::TunnelNoEndpoint)?)
}
