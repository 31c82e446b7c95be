//! ICMP on its ways through a host: echoes to VIPs are answered, errors follow the flow they are about.

use crate::{
    conntrack::{self, fragment},
    icmp,
    lb::{self, guard, vip},
    netpolicy::handoff,
    overlay::{
        nd, route,
        tunnel::{self, Arrived},
    },
    packet::{
        ETH_BYTES,
        hook::Hook,
        ipv6::V6,
        nat::Tuple,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::{V4, Width},
    },
    pipeline::{
        self, deliver, published, push_reply,
        uplink::{pop, tunnelled},
    },
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::HAIRPIN_IP_BE,
    counter::{Counter, DropReason},
    endpoint::{ENDPOINT_HOST, Endpoint},
    flow::{Conntrack, KEY_REPLY},
    frontend::FrontendKey,
    host::Host,
    route::{Route, RouteKind},
    tunnel::{Kind, TUNNEL_MARK},
};

/// What an endpoint sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_endpoint<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let from = t.endpoint(p.ifindex()).ok_or(DropReason::UnknownInterface)?;
    p.pull(icmp::MOST_BYTES);
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    // VERIFIER: Linux 6.12 links the offset to the header's length, and derives impossible bounds for it.
    parse::merge_states(p, &mut flow);
    says(p, t, host, &from, flow)
}

/// ... in IPv6, where neighbour discovery is a part of ICMP.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_endpoint6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let from = t.endpoint(p.ifindex()).ok_or(DropReason::UnknownInterface)?;
    p.pull(icmp::MOST_BYTES);
    let mut flow = parse::flow::<V6, H>(p, ETH_BYTES)?;
    parse::unfold(p, ETH_BYTES, &mut flow)?;
    if nd::is_nd(p, &flow)? {
        let v = nd::answer(p, host, &from, &flow)?;
        t.count(Counter::NdAnswered);
        return Ok(v);
    }
    says(p, t, host, &from, flow)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn says<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    mut flow: Flow<W>,
) -> Result<Verdict, Stop> {
    let source_is_own = route::source_of::<W>(t, host, from, flow.ip.src_be)?;
    if source_is_own && icmp::is_redirect(p, &flow) {
        return Err(DropReason::IcmpForged.into());
    }
    let mut local = Addresses::<W>::local(t, from.vni, flow.ip.dst_be);
    // VERIFIER: no Option, whose empty case LLVM fills from registers that were never written. No entry has the kind 0.
    let mut route = Route::default();
    if local.is_none() {
        route = Addresses::<W>::route(t, from.vni, flow.ip.dst_be).unwrap_or_default();
    }
    let mut is_vip = source_is_own && matches!(route.kind(), RouteKind::Vip);
    if is_vip {
        fragment::follow(t, from.vni, &mut flow)?;
        if icmp::is_echo(p, &flow) || flow.ip.is_later_fragment {
            return ping(p, t, host, from, &flow);
        }
    }
    let with = match source_is_own {
        true => icmp::error(p, &flow)?,
        // What the host forwards, its own connection tracking has judged.
        false => icmp::error(p, &flow).unwrap_or(None),
    };
    if let Some(with) = with {
        if source_is_own {
            // An endpoint may report only a packet that was addressed to it. The host also routes for its containers.
            let is_router = from.flags & ENDPOINT_HOST != 0 && local.is_some();
            if with.ip.src_be != flow.ip.src_be && !is_router {
                return Err(DropReason::IcmpForged.into());
            }
            icmp::floor(p, &flow)?;
        }
        let mut new = None;
        if let Some(to) = local {
            new = vip::shown(t, host, to.id, &with);
        } else if source_is_own && with.has_ports {
            let key = conntrack::key_of(from.vni, &with, KEY_REPLY);
            if let Some(entry) = Addresses::<W>::conntrack(t, &key)
                && entry.is_translated()
            {
                return about_client(p, t, host, &mut flow, &with, &entry);
            }
            if flow.ip.dst_be == W::of_overlay(host, HAIRPIN_IP_BE) {
                new = vip::shown(t, host, from.id, &with);
            }
        }
        if new.is_none() && source_is_own {
            new = vip::target(t, host, from.vni, &with);
        }
        if let Some(new) = new {
            icmp::rewrite(p, &mut flow, &with, &new)?;
            t.count(Counter::IcmpTranslated);
            local = Addresses::<W>::local(t, from.vni, flow.ip.dst_be);
            route = Addresses::<W>::route(t, from.vni, flow.ip.dst_be).unwrap_or_default();
            is_vip = false;
        }
    }
    if is_vip {
        return Err(DropReason::IcmpUnknownFlow.into());
    }
    // VERIFIER: no ports, so LLVM leaves out what translates them.
    flow.has_ports = false;
    pipeline::forward(p, t, host, from, &mut flow, source_is_own, local, (route.kind != 0).then_some(route))
}

/// A VIP that has a service answers.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn ping<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    flow: &Flow<W>,
) -> Result<Verdict, Stop> {
    let vip_be = W::inside(host, flow.ip.dst_be).ok_or(DropReason::NoSuchVip)?;
    if t.frontend(&FrontendKey::vip(from.vni, vip_be)).is_none() {
        return Err(DropReason::NoSuchVip.into());
    }
    if flow.ip.is_later_fragment && !flow.is_followed {
        return Err(DropReason::FragmentWithoutFirst.into());
    }
    if handoff::is_on(host) {
        return Ok(handoff::with::<W, H>(p, handoff::ANSWER_PING, 0));
    }
    icmp::echo(p, flow)?;
    t.count(Counter::PingAnswered);
    Ok(Verdict::Answer)
}

/// From a backend here, or this host, about an outside client's packet: as the answer to it would leave.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn about_client<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
    with: &Flow<W>,
    entry: &Conntrack<W::Addr>,
) -> Result<Verdict, Stop> {
    show_client(p, t, flow, with, entry)?;
    if entry.ingress_node_id != host.node_id {
        return push_reply(p, t, host, flow, entry);
    }
    let next_hop = W::next_hop(p, flow.ip.src_be, flow.ip.dst_be)?;
    t.count(Counter::RepliesOut);
    Ok(Verdict::Leave(next_hop))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn show_client<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    flow: &mut Flow<W>,
    with: &Flow<W>,
    entry: &Conntrack<W::Addr>,
) -> Result<(), DropReason> {
    let new = Tuple {
        src_be: entry.dialled_ip_be,
        dst_be: with.ip.dst_be,
        src_port_be: entry.dialled_port_be,
        dst_port_be: entry.client_port_be,
    };
    icmp::rewrite(p, flow, with, &new)?;
    t.count(Counter::IcmpTranslated);
    Ok(())
}

/// What the underlay sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_uplink<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(icmp::MOST_BYTES);
    if let Some(outer) = tunnelled(p, host)? {
        return from_tunnel::<W, H, T>(p, t, host, &outer);
    }
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    parse::unfold(p, ETH_BYTES, &mut flow).map_err(|_| Stop::Pass)?;
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    route::from_outside::<W>(t, host.vni, &flow, dst)?;
    // Our own answer to a packet of this host's.
    if p.mark() == TUNNEL_MARK {
        return Err(Stop::Pass);
    }
    // What is not about a published port is the kernel's, right or wrong.
    let Ok(Some(with)) = icmp::error(p, &flow) else { return Err(Stop::Pass) };
    let Some(frontend) = lb::published_here(t, host, &with, dst) else { return Err(Stop::Pass) };
    if guard::is_for_host(t, host.vni, &frontend, &with) {
        return Err(Stop::Pass);
    }
    icmp::floor(p, &flow)?;
    published::error_from_outside(p, t, host, &mut flow, &with, &frontend)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_tunnel<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    outer: &Flow<V4>,
) -> Result<Verdict, Stop> {
    let mut a = tunnel::receive::<W, H, T>(p, t, host, outer)?;
    parse::unfold(p, tunnel::INNER, &mut a.inner)?;
    p.pull(icmp::MOST_BYTES);
    match a.label.kind {
        k if k == Kind::Overlay as u8 => from_peer(p, t, host, a),
        k if k == Kind::Ingress as u8 => {
            let with = icmp::error(p, &a.inner)?.ok_or(DropReason::NoPorts)?;
            icmp::floor(p, &a.inner)?;
            published::error_from_ingress(p, t, host, a, with)
        }
        k if k == Kind::Reply as u8 => from_backend(p, t, host, a),
        _ => Err(DropReason::TunnelKind.into()),
    }
}

/// Kind overlay.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_peer<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    mut a: Arrived<W>,
) -> Result<Verdict, Stop> {
    let local = tunnel::overlay(t, host, &a)?;
    let with = icmp::error(p, &a.inner)?;
    pop(p, t, &mut a)?;
    if let Some(mut with) = with {
        icmp::popped(&mut with);
        if let Some(new) = vip::shown(t, host, local.id, &with) {
            icmp::rewrite(p, &mut a.inner, &with, &new)?;
            t.count(Counter::IcmpTranslated);
        }
    }
    // VERIFIER: no ports, so LLVM leaves out what translates them.
    a.inner.has_ports = false;
    deliver(p, t, host, &local, &mut a.inner, 0)
}

/// Kind reply: out to the client, if it is about a packet to one of this host's frontends.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_backend<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    mut a: Arrived<W>,
) -> Result<Verdict, Stop> {
    let with = icmp::error(p, &a.inner)?.ok_or(DropReason::NoPorts)?;
    if with.ip.src_be != a.inner.ip.src_be {
        return Err(DropReason::TunnelForeignReply.into());
    }
    tunnel::reply(t, host, &a.sender, &with)?;
    let next_hop = W::next_hop(p, a.inner.ip.src_be, a.inner.ip.dst_be)?;
    pop(p, t, &mut a)?;
    t.count(Counter::RepliesOut);
    Ok(Verdict::Leave(next_hop))
}

/// What this host sends about packets to its own host-network backends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn leaves<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
) -> Result<Verdict, Stop> {
    let Ok(Some(with)) = icmp::error(p, flow) else { return Err(Stop::Pass) };
    let key = conntrack::key_of(host.vni, &with, KEY_REPLY);
    let entry = Addresses::<W>::conntrack(t, &key).ok_or(Stop::Pass)?;
    show_client(p, t, flow, &with, &entry)?;
    if entry.ingress_node_id != host.node_id {
        return push_reply(p, t, host, flow, &entry);
    }
    t.count(Counter::RepliesOut);
    Err(Stop::Pass)
}
