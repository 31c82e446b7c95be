//! The stages of native routing, which carry packets between endpoints on hosts of one link without a tunnel header.
//!
//! Only whole TCP and UDP packets and pings travel this way. Fragments, IP options, ICMP errors and other protocols stay in
//! the tunnel, whose receiver has the code to check and translate them.

use crate::{
    overlay::{
        route,
        tunnel::{self, Outer},
    },
    packet::{
        ETH_BYTES, ETH_IPV4, Eth, Icmp, Packet, Tcp,
        hook::Hook,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::Width,
    },
    pipeline::{NO_PREVIOUS, deliver},
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::{Counter, DropReason},
    endpoint::ENDPOINT_HOST,
    host::{HOST_ENCRYPTS, HOST_REQUIRES_ENCRYPTION, Host},
    native::{NATIVE_PROBE_MARK, NATIVE_SENDS_4, NATIVE_SENDS_6},
    route::RouteKind,
    tunnel::{Kind, Label, TUNNEL_BYTES, TUNNEL_MARK},
};

/// Sends an endpoint's packet, whose source has been checked, to the host at [`Hook::target`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn send<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    let is_probe = p.mark() == NATIVE_PROBE_MARK;
    // The host's own pings test the tunnel, which published ports need in any case.
    let is_eligible =
        flow.is_plain() || (is_ping(p, &flow) && flow.ip.src_be != W::of_overlay(host, host.endpoint_ip_be));
    let family = if W::ETHER_TYPE == ETH_IPV4 { NATIVE_SENDS_4 } else { NATIVE_SENDS_6 };
    if (is_eligible || is_probe)
        && host.flags & (HOST_ENCRYPTS | HOST_REQUIRES_ENCRYPTION) == 0
        && let Some(peer) = t.native_peer(p.target())
        && (is_probe || peer.sends(family, t.native_tick()))
    {
        // Only TCP resends what the tunnel rejects after a fallback, so everything else has the tunnel's limit here too.
        if flow.ip.proto != PROTO_TCP || is_over_mtu(p, host, &flow, 0) {
            tunnel::fits(p, host)?;
        }
        let eth = p.at_mut::<Eth>(0)?;
        eth.dst.set(peer.mac);
        eth.src.set(peer.own_mac);
        p.set_mark(TUNNEL_MARK);
        t.count(Counter::NativeSent);
        return Ok(Verdict::Transmit { ifindex: peer.ifindex });
    }
    if is_probe {
        return Err(DropReason::NoNextHop.into());
    }
    if flow.ip.proto == PROTO_TCP && flow.is_plain() && is_over_mtu(p, host, &flow, TUNNEL_BYTES) {
        return Err(DropReason::TooBig.into());
    }
    let outer = Outer {
        dst_underlay_ip_be: p.target(),
        ingress_node_id: 0,
        label: Label::new(Kind::Overlay, 0),
        previous: NO_PREVIOUS,
        entropy: flow.hash(host.hash_seed),
    };
    let next_hop = tunnel::push::<W, H, T>(p, t, host, &outer)?;
    if is_eligible {
        t.count(Counter::NativeFallback);
    }
    Ok(Verdict::Leave(next_hop))
}

/// Whether a TCP packet, or each segment of it if it will be cut up, exceeds the uplink's MTU with `extra_bytes` more.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_over_mtu<W: Width, H: Hook>(p: &H, host: &Host, flow: &Flow<W>, extra_bytes: u16) -> bool {
    let tcp_bytes = p.at::<Tcp>(ETH_BYTES + W::HEADER_BYTES).map_or(0, |tcp| u32::from(tcp.data_offset >> 4) * 4);
    let whole_bytes = u32::from(flow.ip.len_bytes);
    let bytes = if p.is_gso() {
        whole_bytes.min(u32::from(W::HEADER_BYTES) + tcp_bytes + p.segment_bytes())
    } else {
        whole_bytes
    };
    host.uplink_mtu_bytes != 0 && bytes + u32::from(extra_bytes) > u32::from(host.uplink_mtu_bytes)
}

/// Delivers a packet that arrived at an uplink for an overlay address. It must come from the MAC address and the link of
/// the host that owns its source address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn receive<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    let source = Addresses::<W>::route(t, host.vni, flow.ip.src_be).unwrap_or_default();
    if !matches!(source.kind(), RouteKind::Block) {
        route::from_outside::<W>(t, host.vni, &flow, Addresses::<W>::route(t, host.vni, flow.ip.dst_be))?;
        return Err(Stop::Pass);
    }
    if !(flow.is_plain() || is_ping(p, &flow)) {
        return Err(DropReason::OutsideToOverlay.into());
    }
    if host.flags & HOST_REQUIRES_ENCRYPTION != 0 {
        return Err(DropReason::ClearText.into());
    }
    let peer = t.native_peer(source.node_underlay_ip_be).ok_or(DropReason::NativeStranger)?;
    if peer.ifindex != p.ifindex() || !p.at::<Eth>(0)?.src.get().same(peer.mac) {
        return Err(DropReason::NativeStranger.into());
    }
    let local = Addresses::<W>::local(t, host.vni, flow.ip.dst_be).ok_or(DropReason::NativeNoEndpoint)?;
    if local.flags & ENDPOINT_HOST != 0 && route::is_closed(host, &flow) {
        return Err(DropReason::ClosedPort.into());
    }
    t.count(Counter::NativeReceived);
    deliver(p, t, host, &local, &mut flow, 0)
}

/// Whether this is a whole echo request or reply without options.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_ping<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> bool {
    let is_icmp = flow.ip.proto == W::ICMP && !flow.ip.is_fragment && flow.ip.header_bytes == W::HEADER_BYTES;
    let is_echo = |icmp: &Icmp| icmp.kind == W::MESSAGES.echo || icmp.kind == W::MESSAGES.echo_reply;
    is_icmp && p.at::<Icmp>(ETH_BYTES + W::HEADER_BYTES).is_ok_and(is_echo)
}
