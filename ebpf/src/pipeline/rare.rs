//! What is rare enough for a program of its own: fragments, IP options and extension headers, ICMP, other protocols. The
//! main programs hand it over by tail call, and it is read afresh; what turns out to be TCP or UDP after all goes on as there.

use crate::{
    conntrack::{client::Sockets, fragment},
    icmp, lb,
    overlay::{route, tunnel},
    packet::{
        ETH_BYTES, ETH_IPV4,
        hook::Hook,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::Width,
    },
    pipeline::{self, control, guarded, published, split, uplink},
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::{PROTO_TCP, PROTO_UDP},
    counter::DropReason,
    frontend::{FRONTEND_FIREWALL, Policy},
    host::{HOST_HAS_HOST_BACKENDS, Host},
    stage::Stage,
    tunnel::Kind,
};

/// From an endpoint.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_endpoint<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let from = t.endpoint(p.ifindex()).ok_or(DropReason::UnknownInterface)?;
    if W::has_source_route(p, ETH_BYTES)? {
        return Err(DropReason::SourceRouted.into());
    }
    p.pull(W::HEADERS_BYTES);
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    parse::unfold(p, ETH_BYTES, &mut flow)?;
    if flow.ip.proto == W::ICMP {
        return Ok(Verdict::Stage(W::STAGES.endpoint_icmp));
    }
    let source_is_own = route::source_of::<W>(t, host, &from, flow.ip.src_be)?;
    fragment::follow(t, from.vni, &mut flow)?;
    parse::merge_states(p, &mut flow);
    let local = Addresses::<W>::local(t, from.vni, flow.ip.dst_be);
    let mut route = None;
    if local.is_none() {
        route = Addresses::<W>::route(t, from.vni, flow.ip.dst_be);
    }
    pipeline::routed(p, t, host, &from, &mut flow, source_is_own, local, route)
}

/// A direct packet from an endpoint that has the ports of a translated flow. Its source address has been checked.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn port_conflict<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let from = t.endpoint(p.ifindex()).ok_or(DropReason::UnknownInterface)?;
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    parse::unfold(p, ETH_BYTES, &mut flow)?;
    if flow.ip.is_fragment {
        flow.follow(flow.ports_be);
    }
    parse::merge_states(p, &mut flow);
    lb::vip::direct::resolve_port_conflict(p, t, host, &from, &mut flow)?;
    let local = Addresses::<W>::local(t, from.vni, flow.ip.dst_be);
    let route = Addresses::<W>::route(t, from.vni, flow.ip.dst_be);
    pipeline::forward(p, t, host, &from, &mut flow, true, local, route)
}

/// From the underlay.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_uplink<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    if W::has_source_route(p, ETH_BYTES).map_err(|_| Stop::Pass)? {
        return source_routed::<W, H, T>(p, t, host);
    }
    if let Some(outer) = uplink::tunnelled(p, host)? {
        let mut arrived = tunnel::receive::<W, H, T>(p, t, host, &outer)?;
        parse::unfold(p, tunnel::INNER, &mut arrived.inner)?;
        if arrived.inner.ip.proto == W::ICMP {
            return Ok(Verdict::Stage(W::STAGES.uplink_icmp));
        }
        if arrived.label.kind == Kind::Ingress as u8
            && let Some([_, stage]) = W::STAGES.handed
        {
            return Ok(Verdict::Stage(stage));
        }
        fragment::follow(t, host.vni, &mut arrived.inner)?;
        parse::merge_states(p, &mut arrived.inner);
        return uplink::by_kind(p, t, host, arrived, Sockets::Unasking);
    }
    // VERIFIER: for IPv6, one program has no room on its stack for both halves.
    if W::ETHER_TYPE != ETH_IPV4 {
        return Ok(Verdict::Stage(Stage::OutsideRareV6));
    }
    from_outside::<W, H, T>(p, t, host)
}

/// Keeps a copy of a fragment that has overtaken the first one, and lets it arrive again once the ports are known.
///
/// The fragment itself still goes to the host's stack, because its datagram may be for a program of the host.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn reorder<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<(), Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(W::HEADERS_BYTES);
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    parse::unfold(p, ETH_BYTES, &mut flow)?;
    if !flow.ip.is_fragment || (flow.ip.proto != PROTO_TCP && flow.ip.proto != PROTO_UDP) {
        return Ok(());
    }
    let datagram = W::socket_tuple(flow.ip.src_be, flow.ip.dst_be, flow.ip.datagram, 0).words;
    if !fragment::recall(t, host.vni, &mut flow) {
        p.hold_fragment(&datagram, t.tick());
        return Ok(());
    }
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    // A port behind the host's firewall gets its datagrams from the host's stack, which has every fragment.
    if lb::published_here(t, host, &flow, dst).is_some_and(|frontend| frontend.flags & FRONTEND_FIREWALL == 0) {
        p.release_fragment(&datagram, t.tick())?;
    }
    Ok(())
}

/// From the underlay, and not in the tunnel.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_outside<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T, host: &Host) -> Result<Verdict, Stop> {
    p.pull(W::HEADERS_BYTES);
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    parse::unfold(p, ETH_BYTES, &mut flow).map_err(ours)?;
    if flow.ip.proto == W::ICMP {
        return Ok(Verdict::Stage(W::STAGES.uplink_icmp));
    }
    fragment::follow(t, host.vni, &mut flow)?;
    parse::merge_states(p, &mut flow);
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    if flow.has_ports
        && let Some(frontend) = lb::published_here(t, host, &flow, dst)
    {
        if split::is_needed(p, host, &flow) {
            return split::run(p, t, host, false);
        }
        if guarded::is_needed::<W, H>(p, &frontend) {
            return Err(Stop::Stage(W::STAGES.guarded));
        }
        let by_source = frontend.policy == Policy::Source as u8;
        return published::from_client(p, t, host, &mut flow, &frontend, Sockets::Unasking, by_source);
    }
    route::from_outside::<W>(t, host.vni, &flow, dst)?;
    Err(Stop::Pass)
}

/// What makes no sense the host's own kernel judges; what hides its ports from us, and is no honest packet, is dropped.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn ours(r: DropReason) -> Stop {
    match r {
        DropReason::TooManyExtensions | DropReason::RoutingHeader0 => r.into(),
        _ => Stop::Pass,
    }
}

/// Not to a published port; to the host itself, its own kernel judges.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn source_routed<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T, host: &Host) -> Result<Verdict, Stop> {
    let flow = parse::flow::<W, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    match flow.has_ports && lb::published_here(t, host, &flow, dst).is_some() {
        true => Err(DropReason::SourceRouted.into()),
        false => Err(Stop::Pass),
    }
}

/// To the underlay.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn leaves<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(icmp::MOST_BYTES);
    let mut flow: Flow<W> = parse::flow::<W, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    parse::unfold(p, ETH_BYTES, &mut flow).map_err(|_| Stop::Pass)?;
    if host.flags & HOST_HAS_HOST_BACKENDS == 0 {
        return Err(Stop::Pass);
    }
    if flow.ip.proto == W::ICMP {
        return control::leaves(p, t, host, &mut flow);
    }
    fragment::follow(t, host.vni, &mut flow).map_err(|_| Stop::Pass)?;
    if split::is_needed(p, host, &flow) && uplink::is_tunnelled_reply(t, host, &flow) {
        return split::run(p, t, host, true);
    }
    uplink::from_host_backend(p, t, host, &mut flow)
}
