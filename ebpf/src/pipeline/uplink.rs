//! The underlay's side: what arrives at an uplink, and what leaves by it.

use crate::{
    conntrack::{self, client::Sockets, direct, fragment},
    lb,
    overlay::{
        ecn, mss, native, route,
        tunnel::{self, Arrived},
        tunnel6,
    },
    packet::{
        hook::Hook,
        ipv6::V6,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::{V4, Width},
        *,
    },
    pipeline::{deliver, goes_by_ingress, guarded, published, push_reply, reply_counter, undo},
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    counter::{Counter, DropReason},
    endpoint::ENDPOINT_HOST,
    flow::KEY_REPLY,
    frontend::Policy,
    host::{HOST_HAS_HOST_BACKENDS, HOST_MORE_POOLS, HOST_REQUIRES_ENCRYPTION, Host},
    route::{Route, RouteKind},
    stage::Stage,
    tunnel::{Kind, REPLY_PROBE_MARK, TUNNEL_MARK},
};

/// Tunnel packets, published ports, and what may not come in at all; everything else is the kernel's.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn arrives<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    // The kernel discards the frame, or hands it to a VLAN or macvlan interface, which has its own hook.
    if p.has_vlan_id() || p.is_for_other_host() {
        return Err(Stop::Pass);
    }
    p.pull(V4::HEADERS_BYTES);
    match p.at::<Eth>(0).map_err(|_| Stop::Pass)?.kind.get() {
        ETH_IPV4 => (),
        ETH_IPV6 if tunnel6::is_on(host) || host.has_ipv6() => {
            p.set_target(0);
            return Err(Stop::Stage(if tunnel6::is_on(host) { Stage::ReceiveOverV6 } else { Stage::UplinkIngressV6 }));
        }
        _ => return Err(Stop::Pass),
    }
    let flow = parse::flow::<V4, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    if flow.ip.dst_be == host.node_underlay_ip_be && tunnel::is_for_tunnel(&flow, host) {
        if tunnel::is_forbidden_on(host, p.ifindex()) {
            return Err(DropReason::ClearText.into());
        }
        // Every tunnel packet passes here first, whichever stage decapsulates it.
        ecn::decapsulate(p)?;
        return from_tunnel(p, t, host, &flow);
    }
    if is_hosts_own(t, host, &flow) {
        direct::reclaim(p, t, host, &flow);
        return Err(Stop::Pass);
    }
    from_outside(p, t, host, flow)
}

/// Recognises most of the host's own traffic without the two trie look-ups of [`from_outside`], which would pass it too.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_hosts_own<T: Tables>(t: &T, host: &Host, flow: &Flow<V4>) -> bool {
    flow.ip.dst_be == host.node_underlay_ip_be
        && flow.is_plain()
        && !t.is_published(flow.ip.proto, u16::from_be(flow.dst_port_be()))
        && host.flags & HOST_MORE_POOLS == 0
        && !host.is_in_pools(flow.ip.src_be)
}

/// [`Stage::UplinkIngressV6`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn arrives6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(V6::HEADERS_BYTES);
    let flow = parse::flow::<V6, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    if !t.is_published(flow.ip.proto, u16::from_be(flow.dst_port_be())) {
        direct::reclaim(p, t, host, &flow);
    }
    from_outside(p, t, host, flow)
}

/// [`Stage::TunnelV6`]: a packet for the tunnel port.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn tunnel6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    let arrived = receive6(p, t, host)?;
    if !arrived.inner.is_plain() {
        return Err(Stop::Stage(Stage::UplinkRareV6));
    }
    by_kind(p, t, host, arrived, Sockets::Unasked)
}

/// [`Stage::HandedV6`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn handed6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    let arrived = receive6(p, t, host)?;
    let sockets = conntrack::asked(p);
    published::from_ingress(p, t, host, arrived, sockets)
}

/// [`Stage::HandedRareV6`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn handed_rare6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    let mut arrived = receive6(p, t, host)?;
    parse::unfold(p, tunnel::INNER, &mut arrived.inner)?;
    fragment::follow(t, host.vni, &mut arrived.inner)?;
    parse::merge_states(p, &mut arrived.inner);
    published::from_ingress(p, t, host, arrived, Sockets::Unasking)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn receive6<H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host) -> Result<Arrived<V6>, Stop> {
    p.pull(V4::HEADERS_BYTES);
    let outer = parse::flow::<V4, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    tunnel::receive::<V6, H, T>(p, t, host, &outer)
}

/// The outer header, if it is a packet for this host's tunnel port; for the rare programs, which get all kinds.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn tunnelled<H: Hook>(p: &mut H, host: &Host) -> Result<Option<Flow<V4>>, Stop> {
    p.pull(V4::HEADERS_BYTES);
    if p.at::<Eth>(0).map_err(|_| Stop::Pass)?.kind.get() != ETH_IPV4 {
        return Ok(None);
    }
    let outer = parse::flow::<V4, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    let is_ours = outer.ip.dst_be == host.node_underlay_ip_be && tunnel::is_for_tunnel(&outer, host);
    Ok(is_ours.then_some(outer))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_outside<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    mut flow: Flow<W>,
) -> Result<Verdict, Stop> {
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    if native::is_on(host) && native::is_in_block(dst) {
        return Ok(native::to_receiver::<W, H>(p));
    }
    if !flow.is_plain() && lb::is_own_address(host, dst) {
        return Err(Stop::Stage(if W::ETHER_TYPE == ETH_IPV4 { Stage::Reorder } else { Stage::ReorderV6 }));
    }
    if flow.has_ports
        && let Some(frontend) = lb::published_here(t, host, &flow, dst)
    {
        if guarded::is_needed::<W, H>(p, &frontend) {
            return Err(Stop::Stage(W::STAGES.guarded));
        }
        // IPv4's way has a program of its own; IPv6 is in one already.
        let (is_by_source, has_stage) = (frontend.policy == Policy::Source as u8, W::ETHER_TYPE == ETH_IPV4);
        if is_by_source && has_stage {
            return Err(Stop::Stage(Stage::UplinkSource));
        }
        let sockets = if has_stage { Sockets::Unasked } else { conntrack::asked(p) };
        return published::from_client(p, t, host, &mut flow, &frontend, sockets, is_by_source && !has_stage);
    }
    // VERIFIER: the IPv6 program has done this earlier. Here, LLVM would spill a register that was never written.
    if W::ETHER_TYPE == ETH_IPV4 {
        direct::reclaim(p, t, host, &flow);
    }
    to_host(p, t, host, &flow, dst)
}

/// Passes a packet from outside to the host's stack, unless its addresses forbid that.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn to_host<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    dst: Option<Route>,
) -> Result<Verdict, Stop> {
    // The holder of a floating address must not expose its own ports there. ICMP includes neighbour discovery.
    if dst.is_some_and(|r| r.is_floating()) && flow.ip.proto != W::ICMP {
        return Err(DropReason::ExternalClosed.into());
    }
    to_firewall(p, t, host, flow, dst)
}

/// The same for a published port behind the host's firewall, which is open at a floating address too.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn to_firewall<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    dst: Option<Route>,
) -> Result<Verdict, Stop> {
    route::from_outside::<W>(t, host.vni, flow, dst)?;
    // Sent on, it would come back by the router that brought it: unless the host has the address, it ends here.
    if dst.is_some_and(|r| matches!(r.kind(), RouteKind::External))
        && W::next_hop(p, flow.ip.src_be, flow.ip.dst_be).is_ok()
    {
        return Err(DropReason::ExternalClosed.into());
    }
    Err(Stop::Pass)
}

/// For a published port whose frontend tells clients by their address, as [`arrives`] has seen.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn arrives_by_source<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(V4::HEADERS_BYTES);
    let mut flow = parse::flow::<V4, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    fragment::follow(t, host.vni, &mut flow)?;
    let dst = Addresses::<V4>::route(t, host.vni, flow.ip.dst_be);
    let frontend = lb::published_here(t, host, &flow, dst).ok_or(Stop::Pass)?;
    published::from_client(p, t, host, &mut flow, &frontend, Sockets::Unasked, BY_SOURCE)
}
/// The client's hash is asked for a slot, not the flow's.
const BY_SOURCE: bool = true;

#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_tunnel<H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host, outer: &Flow<V4>) -> Result<Verdict, Stop> {
    let arrived = tunnel::receive::<V4, H, T>(p, t, host, outer)?;
    if !arrived.inner.is_plain() {
        return Err(Stop::Stage(Stage::UplinkRare));
    }
    by_kind(p, t, host, arrived, Sockets::Unasked)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn by_kind<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    arrived: Arrived<W>,
    sockets: Sockets,
) -> Result<Verdict, Stop> {
    match arrived.label.kind {
        k if k == Kind::Overlay as u8 => from_peer(p, t, host, arrived),
        k if k == Kind::Ingress as u8 => match W::STAGES.handed {
            Some([stage, _]) => Err(Stop::Stage(stage)),
            None => published::from_ingress(p, t, host, arrived, sockets),
        },
        k if k == Kind::Reply as u8 => from_backend(p, t, host, arrived),
        _ => Err(DropReason::TunnelKind.into()),
    }
}

/// Kind overlay: to the endpoint it names.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_peer<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    mut a: Arrived<W>,
) -> Result<Verdict, Stop> {
    let local = tunnel::overlay(t, host, &a)?;
    if local.flags & ENDPOINT_HOST != 0 && route::is_closed(host, &a.inner) {
        return Err(DropReason::ClosedPort.into());
    }
    pop(p, t, &mut a)?;
    deliver(p, t, host, &local, &mut a.inner, a.label.endpoint_id)
}

/// Kind reply: out to the client.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_backend<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    mut a: Arrived<W>,
) -> Result<Verdict, Stop> {
    tunnel::reply(t, host, &a.sender, &a.inner)?;
    let next_hop = W::next_hop(p, a.inner.ip.src_be, a.inner.ip.dst_be)?;
    pop(p, t, &mut a)?;
    t.count(Counter::RepliesOut);
    Ok(Verdict::Leave(next_hop))
}

/// Takes the outer header off; from here on offsets count from the inner packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn pop<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T, a: &mut Arrived<W>) -> Result<(), DropReason> {
    W::pop_room(p)?;
    a.inner.l4 = ETH_BYTES + a.inner.ip.header_bytes;
    t.count(Counter::Popped);
    Ok(())
}

/// Nobody else's tunnel packets; and the answers of host-network backends, translated back.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn leaves<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    if p.mark() == TUNNEL_MARK {
        return Err(if host.flags & HOST_REQUIRES_ENCRYPTION == 0 { Stop::Pass } else { DropReason::ClearText.into() });
    }
    if p.mark() == REPLY_PROBE_MARK && p.is_gso() {
        // The bytes stay the same. The mark is cleared, because an uplink below this one has the same hook.
        p.set_mark(0);
        p.push_room()?;
        p.pop_room()?;
    }
    p.pull(V4::HEADERS_BYTES);
    let has_host_backends = host.flags & HOST_HAS_HOST_BACKENDS != 0;
    match p.at::<Eth>(0).map_err(|_| Stop::Pass)?.kind.get() {
        ETH_IPV4 => (),
        ETH_IPV6 if tunnel6::is_on(host) && is_forged6(p, t, host) => return Err(DropReason::UnmarkedTunnel.into()),
        ETH_IPV6 if native::is_on(host) && host.has_ipv6() && native::is_for_fleet6(p, host) => {
            return Err(DropReason::UnmarkedNative.into());
        }
        ETH_IPV6 if has_host_backends && host.has_ipv6() => return Err(Stop::Stage(Stage::UplinkEgressV6)),
        _ => return Err(Stop::Pass),
    }
    let mut flow = parse::flow::<V4, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    if tunnel::is_for_tunnel(&flow, host) && t.node(flow.ip.dst_be).is_some() {
        // A tagged frame has passed the hook of its VLAN interface, or comes from XDP there, which cannot set a mark.
        return Err(if p.has_vlan_id() { Stop::Pass } else { DropReason::UnmarkedTunnel.into() });
    }
    if native::is_on(host) && native::is_in_block(Addresses::<V4>::route(t, host.vni, flow.ip.dst_be)) {
        return Err(DropReason::UnmarkedNative.into());
    }
    if !has_host_backends {
        return Err(Stop::Pass);
    }
    if !flow.is_plain() {
        return Err(Stop::Stage(Stage::UplinkEgressRare));
    }
    from_host_backend(p, t, host, &mut flow)
}

/// Whether an unmarked frame is an IPv6 tunnel packet. A tagged one has passed the hook of its VLAN interface.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_forged6<H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host) -> bool {
    p.pull(V6::HEADERS_BYTES);
    !p.has_vlan_id() && parse::flow::<V6, H>(p, ETH_BYTES).is_ok_and(|flow| tunnel6::is_for_peer(t, host, &flow))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_host_backend<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
) -> Result<Verdict, Stop> {
    if !flow.is_translatable() {
        return Err(Stop::Pass);
    }
    let key = conntrack::key_of(host.vni, flow, KEY_REPLY);
    let entry = Addresses::<W>::conntrack(t, &key).ok_or(Stop::Pass)?;
    if !entry.is_translated() {
        return Err(Stop::Pass);
    }
    undo(p, t, host, flow, &entry)?;
    mss::clamp(p, host, flow)?;
    if goes_by_ingress::<W>(host, &entry) {
        return push_reply(p, t, host, flow, &entry);
    }
    t.count(reply_counter::<W>(host, &entry));
    Err(Stop::Pass)
}

/// Whether [`from_host_backend`] would send this packet through the tunnel.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_tunnelled_reply<W: Width, T: TablesOf<W>>(t: &T, host: &Host, flow: &Flow<W>) -> bool {
    flow.is_translatable()
        && Addresses::<W>::conntrack(t, &conntrack::key_of(host.vni, flow, KEY_REPLY))
            .is_some_and(|entry| goes_by_ingress::<W>(host, &entry))
}
