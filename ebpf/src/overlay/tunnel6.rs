//! The stages that carry the tunnel over IPv6.
//!
//! The rest of the pipeline knows only outer IPv4 headers. [`send`] replaces that header after it was written, and
//! [`receive`] restores it before anything else reads the packet, so all checks and kinds are the same in both families.

use crate::{
    overlay::{ecn, tunnel},
    packet::{
        Be16, ETH_BYTES, ETH_IPV6, Eth, Ipv4, Ipv6, Packet, Udp,
        hook::Hook,
        ipv6::V6,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::Width,
    },
    tables::Tables,
};
use remuda_abi::{
    addr::PROTO_UDP,
    counter::DropReason,
    host::Host,
    stage::Stage,
    tunnel::TUNNEL_BYTES,
    tunnel6::{HOST_TUNNEL6, IPV6_EXTRA_BYTES},
};

/// In [`Hook::note`]: the packet already has room for the longer header, in front of its outer IPv4 header.
pub(crate) const HAS_ROOM: u32 = 1;
/// In [`Hook::note`]: it has not, because it arrived as a tunnel packet.
pub(crate) const NEEDS_ROOM: u32 = 0;

/// Where the outer UDP header begins in a frame with an outer IPv6 header.
const UDP_AT: u16 = ETH_BYTES + V6::HEADER_BYTES;
const HOP_LIMIT: u8 = 64;

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_on(host: &Host) -> bool {
    host.flags & HOST_TUNNEL6 != 0
}

/// Stage [`Stage::SendOverV6`]: replaces the outer IPv4 header of a finished tunnel packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn send<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    if p.note() != HAS_ROOM {
        p.widen_outer()?;
    }
    // BOUNDS: widen_outer() moved the head; these views are fresh.
    let old = p.at::<Ipv4>(ETH_BYTES + IPV6_EXTRA_BYTES)?;
    let class = u32::from(old.tos);
    let peer = t.peer6(old.dst.raw()).ok_or(DropReason::NoNextHop)?;
    let udp = p.at::<Udp>(UDP_AT)?;
    let (udp_bytes, source_port) = (udp.len.get(), udp.src.get());
    let ip = p.at_mut::<Ipv6>(ETH_BYTES)?;
    // The flow label repeats the source port, for routers that do not read ports (RFC 6438).
    ip.version_class_flow.set(6 << 28 | class << ecn::CLASS6_SHIFT | u32::from(source_port));
    ip.len.set(udp_bytes);
    ip.next = PROTO_UDP;
    ip.hops = HOP_LIMIT;
    ip.src.set(host.tunnel_ip6_be);
    ip.dst.set(peer.ip_be);
    p.at_mut::<Eth>(0)?.kind.set(ETH_IPV6);
    Ok(Verdict::Leave(p.next_hop6(host.tunnel_ip6_be, peer.ip_be)?))
}

/// Stage [`Stage::ReceiveOverV6`]: gives a tunnel packet an outer IPv4 header, and hands any other IPv6 packet on.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn receive<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(V6::HEADERS_BYTES);
    let outer = parse::flow::<V6, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    if outer.ip.dst_be != host.tunnel_ip6_be || !tunnel::is_for_tunnel(&outer, host) {
        return Err(if host.has_ipv6() { Stop::Stage(Stage::UplinkIngressV6) } else { Stop::Pass });
    }
    let sender_be = t.node6(outer.ip.src_be).ok_or(DropReason::TunnelStranger)?;
    if outer.ip.len_bytes < TUNNEL_BYTES + IPV6_EXTRA_BYTES {
        return Err(DropReason::TunnelBadHeader.into());
    }
    let len_bytes = outer.ip.len_bytes - IPV6_EXTRA_BYTES;
    let class = ecn::class(ETH_IPV6, p.at::<Be16>(ETH_BYTES)?);
    p.narrow_outer(&tunnel::ipv4_header(class, len_bytes, sender_be, host.node_underlay_ip_be))?;
    Ok(Verdict::Stage(Stage::UplinkIngress))
}

/// Whether a peer would take this packet for a tunnel packet. One with extension headers never counts as such.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_for_peer<T: Tables>(t: &T, host: &Host, flow: &Flow<V6>) -> bool {
    is_on(host) && tunnel::is_for_tunnel(flow, host) && t.node6(flow.ip.dst_be).is_some()
}
