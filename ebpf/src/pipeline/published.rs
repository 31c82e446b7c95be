//! A client's packet for a published port, wherever it is: at its ingress, with the owner of its slot, with a previous
//! owner.
//!
//! The owner keeps what it knows and what begins. Everything else may have begun with a previous owner, so these are
//! asked in turn; the last one that does not know it either hands it back for good. Every step raises the label's hops,
//! so there are at most four.

use crate::{
    conntrack::{
        self, Lookup, NO_ENDPOINT, Served, To, admission,
        client::{Client, Ingress, Sockets, flags_of},
        outbound,
    },
    icmp,
    lb::{self, block, outside, source},
    netpolicy::handoff,
    overlay::{
        delivery::to_endpoint,
        mss, route,
        tunnel::{self, Arrived, Outer},
    },
    packet::{
        TCP_SYN,
        hook::Hook,
        nat::{self, Tuple},
        parse::{self, Flow, Segment},
        verdict::{Stop, Verdict},
        width::{V4, Width},
    },
    parsed::{self, Parsed},
    pipeline::uplink::pop,
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::{Counter, DropReason},
    endpoint::ENDPOINT_HOST,
    frontend::{
        BACKEND_HOST_NETWORK, BACKEND_LOCAL, Backend, FRONTEND_RANGES, Frontend, LOCALS_BY_ENDPOINT, LocalsKey, Policy,
        backend_port_be,
    },
    host::Host,
    tunnel::{HOPS_MAX, Kind, Label, previous_mac, previous_nodes},
};

/// At the ingress: the slot's owner is here, or on the host the packet is handed to untouched. `by_source` is a
/// constant for IPv4: frontends that tell clients by their address have a program of their own.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_client<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
    frontend: &Frontend,
    sockets: Sockets,
    by_source: bool,
) -> Result<Verdict, Stop> {
    if route::is_no_client::<W>(t, host.vni, flow.ip.src_be) {
        return Err(DropReason::OutsideForgedSource.into());
    }
    if block::drops::<W, T>(t, host, flow.ip.src_be) {
        return Err(DropReason::Blocked.into());
    }
    if !flow.is_translatable() {
        return Err(DropReason::NoPorts.into());
    }
    if frontend.flags & FRONTEND_RANGES != 0 && !Addresses::<W>::is_in_range(t, frontend.id, flow.ip.src_be) {
        return Err(DropReason::SourceNotAllowed.into());
    }
    if frontend.client_rate != 0
        && flow.ip.proto == PROTO_TCP
        && outbound::opens(parse::segment(p, flow)?)
        && admission::exceeds_rate::<W, T>(t, flow.ip.src_be, frontend.id, frontend.client_rate)
    {
        return Err(DropReason::ClientRate.into());
    }
    let hash = flow.hash(host.hash_seed);
    let (slot, backend) = match by_source {
        false => lb::from_ring(t, frontend, hash)?,
        true => source::backend(t, host, frontend, flow, begins(flow, parse::segment(p, flow)?))?,
    };
    if sockets != Sockets::Asked {
        t.traffic(frontend.traffic, u32::from(flow.ip.len_bytes));
    }
    let outer = Outer {
        dst_underlay_ip_be: backend.node_underlay_ip_be,
        ingress_node_id: host.node_id,
        label: Label::new(Kind::Ingress, backend.endpoint_id),
        previous: previous_mac(slot.previous_node_ids()),
        entropy: hash,
    };
    if backend.node_id == 0 || backend.flags & BACKEND_LOCAL != 0 {
        let owner = match backend.ip_be {
            0 => To::NOBODY,
            _ => local_backend(t, host, flow, frontend, &backend)?,
        };
        // The tunnel cannot name a backend outside the fleet, so a datagram that was handed on would not come back.
        let is_final = backend.ip_be != 0 && outside::is_backend::<W>(&backend) && flow.ip.proto != PROTO_TCP;
        let next = if is_final { Next::NOBODY } else { next_owner(t, host, slot.previous_node_ids(), 0) };
        let ingress = Ingress { node_id: host.node_id, underlay_ip_be: host.node_underlay_ip_be };
        let (segment, has_others) = (parse::segment(p, flow)?, next.underlay_ip_be != 0);
        let (traffic, flags) = (frontend.traffic, flags_of(frontend));
        let client = Client { ingress, segment, has_others, sockets, traffic, flags };
        let (lookup, unserved) = (Lookup::new(p, flow, frontend, owner, client), lb::unserved(frontend));
        return parsed::finish(p, t, host, Arrival { lookup, next, outer, unserved, is_tunnelled: false });
    }
    let next_hop = tunnel::push::<W, H, T>(p, t, host, &outer)?;
    t.count(Counter::PublishedPushed);
    Ok(Verdict::Leave(next_hop))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn local_backend<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    frontend: &Frontend,
    backend: &Backend,
) -> Result<To<W>, DropReason> {
    let (ip_be, local) = match backend.flags & BACKEND_HOST_NETWORK {
        0 if outside::is_backend::<W>(backend) => (W::of_backend(host, backend)?, NO_ENDPOINT),
        0 => (
            W::of_backend(host, backend)?,
            Addresses::<V4>::local(t, host.vni, backend.ip_be).ok_or(DropReason::BrokenFrontend)?,
        ),
        _ => (W::of_host(host), NO_ENDPOINT),
    };
    let port_be = backend_port_be(frontend, backend, flow.dst_port_be());
    Ok(To { ip_be, port_be, client_port_be: 0, local })
}

/// Kind ingress: at the owner's host or a previous owner's.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_ingress<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    a: Arrived<W>,
    sockets: Sockets,
) -> Result<Verdict, Stop> {
    let frontend = tunnel::ingress::<W, T>(t, host, &a.inner)?;
    let is_owner = is_owner(host, &a);
    let owner = match is_owner {
        true => named_backend(t, host, &a, &frontend)?,
        false => To::NOBODY,
    };
    let ingress = tunnel::ingress_host(t, host, &a)?;
    let previous = previous_nodes(a.previous);
    let next = if a.label.is_final { Next::NOBODY } else { next_owner(t, host, previous, a.label.hops) };
    let (segment, has_others) = (parse::segment(p, &a.inner)?, next.underlay_ip_be != 0);
    let (traffic, flags) = (frontend.traffic, flags_of(&frontend));
    let client = Client { ingress, segment, has_others, sockets, traffic, flags };
    // The owner is where a connection begins: nobody else is asked about a SYN.
    if a.label.hops > HOPS_MAX || (!is_owner && (client.opens(&a.inner) || a.label.hops == HOPS_MAX)) {
        return Err(DropReason::TunnelAstray.into());
    }
    let (lookup, outer) = (Lookup::new(p, &a.inner, &frontend, owner, client), onward(&a));
    parsed::finish(p, t, host, Arrival { lookup, next, outer, unserved: DropReason::NoBackend, is_tunnelled: true })
}

/// A client's packet that a backend of this host may serve.
pub struct Arrival<W: Width> {
    lookup: Lookup<W>,
    /// The host to try, and the tunnel header to start from, if none does.
    next: Next,
    outer: Outer,
    /// Why it is dropped if it came from outside and there is no such host.
    unserved: DropReason,
    is_tunnelled: bool,
}

impl<W: Width, T: TablesOf<W>> Parsed<T> for Arrival<W> {
    type Width = W;
    type Decision = Served<W>;

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn decide(&self, t: &T, host: &Host) -> Served<W> {
        conntrack::look_up(t, host, &self.lookup)
    }

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn forward<H: Hook>(&self, served: &Served<W>, p: &mut H, t: &T, host: &Host) -> Result<Verdict, Stop> {
        if served.is_open_question {
            p.set_note(conntrack::UNASKED);
            return Ok(Verdict::Stage(W::STAGES.chance));
        }
        served.let_in()?;
        if served.to.ip_be != W::NONE {
            if self.is_tunnelled {
                W::pop_room(p)?;
                t.count(Counter::Popped);
            }
            return serve(p, t, host, &mut Flow { ..self.lookup.flow }, &served.to);
        }
        let mut outer = Outer { ..self.outer };
        if self.is_tunnelled {
            return hand_on::<W, H, T>(p, t, host, outer, &self.next);
        }
        // Nobody owns the slot, and what begins now is not for those who drain.
        if self.next.underlay_ip_be == 0 || self.lookup.client.opens(&self.lookup.flow) {
            return Err(self.unserved.into());
        }
        hand_to(&mut outer, host, &self.next);
        t.count(Counter::HandedOn);
        let next_hop = tunnel::push::<W, H, T>(p, t, host, &outer)?;
        t.count(Counter::PublishedPushed);
        Ok(Verdict::Leave(next_hop))
    }
}

/// Does the packet come to us as its slot's owner?
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_owner<W: Width>(host: &Host, a: &Arrived<W>) -> bool {
    let [first, ..] = previous_nodes(a.previous);
    a.label.hops == 0 || a.label.is_final || first == host.node_id
}

/// May it be the first packet of a flow? Any but TCP's may.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn begins<W: Width>(flow: &Flow<W>, segment: Segment) -> bool {
    flow.ip.proto != PROTO_TCP || segment.flags & TCP_SYN != 0
}

/// The endpoint the packet names; the host's own stands for its host-network backends.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn named_backend<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    a: &Arrived<W>,
    frontend: &Frontend,
) -> Result<To<W>, Stop> {
    let port_be = match frontend.target_port_be {
        0 => {
            let place = LocalsKey { frontend_id: frontend.id, place: LOCALS_BY_ENDPOINT | a.label.endpoint_id };
            let own_be = t.local_member(&place).and_then(|id| t.backend(id)).map_or(0, |backend| backend.port_be);
            if own_be == 0 { a.inner.dst_port_be() } else { own_be }
        }
        port_be => port_be,
    };
    let (key, local) = tunnel::named(t, a)?;
    Ok(match local.flags & ENDPOINT_HOST {
        0 => To { ip_be: W::of_overlay(host, key.ip_be), port_be, client_port_be: 0, local },
        _ => To { ip_be: W::of_host(host), port_be, client_port_be: 0, local: NO_ENDPOINT },
    })
}

/// The tunnel header of a packet that goes on to another host, before that host is chosen.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn onward<W: Width>(a: &Arrived<W>) -> Outer {
    Outer {
        dst_underlay_ip_be: 0,
        ingress_node_id: a.ingress_node_id,
        label: a.label,
        previous: a.previous,
        entropy: u32::from(a.source_port),
    }
}

/// To the next previous owner, or from the last one back to the present one.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn hand_on<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    mut outer: Outer,
    next: &Next,
) -> Result<Verdict, Stop> {
    let is_back = next.underlay_ip_be == 0;
    if is_back {
        let [owner, ..] = previous_nodes(outer.previous);
        outer.dst_underlay_ip_be = t.node_address(owner).ok_or(DropReason::TunnelAstray)?;
        outer.label.is_final = true;
        outer.label.hops = outer.label.hops.wrapping_add(1);
    } else {
        hand_to(&mut outer, host, next);
    }
    let next_hop = tunnel::send_on::<W, H, T>(p, t, host, &outer)?;
    t.count(if is_back { Counter::HandedBack } else { Counter::HandedOn });
    Ok(Verdict::Leave(next_hop))
}

/// Who is asked next.
struct Next {
    /// 0 = nobody.
    underlay_ip_be: u32,
    /// The label's, on the way there.
    hops: u8,
}
impl Next {
    const NOBODY: Next = Next { underlay_ip_be: 0, hops: 0 };
}

/// The first of the previous owners, from place `hops` on, that is a host of the fleet and not this one.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn next_owner<T: Tables>(t: &T, host: &Host, previous: [u16; 3], hops: u8) -> Next {
    let [a, b, c] = previous;
    let mut next = Next::NOBODY;
    // VERIFIER: three places in a row, no index.
    consider(t, host, &mut next, a, hops < 1, 1);
    consider(t, host, &mut next, b, hops < 2, 2);
    consider(t, host, &mut next, c, hops < 3, 3);
    next
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn consider<T: Tables>(t: &T, host: &Host, next: &mut Next, node_id: u16, is_ahead: bool, hops: u8) {
    if next.underlay_ip_be == 0 && is_ahead && node_id != 0 && node_id != host.node_id {
        *next = Next { underlay_ip_be: t.node_address(node_id).unwrap_or(0), hops };
    }
}

/// The first to hand a packet on is its owner, and says so in the place nobody needs any more.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn hand_to(outer: &mut Outer, host: &Host, next: &Next) {
    let [_, b, c] = previous_nodes(outer.previous);
    if outer.label.hops == 0 {
        outer.previous = previous_mac([host.node_id, b, c]);
    }
    outer.dst_underlay_ip_be = next.underlay_ip_be;
    outer.label.hops = next.hops;
}

/// To the backend on this host: rewritten, delivered. A process of the host itself gets it up the stack.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn serve<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
    to: &To<W>,
) -> Result<Verdict, Stop> {
    let new =
        Tuple { src_be: flow.ip.src_be, dst_be: to.ip_be, src_port_be: to.client_port_be, dst_port_be: to.port_be };
    nat::rewrite(p, flow, &new)?;
    t.count(Counter::PublishedLocal);
    if to.local.ifindex == 0 {
        mss::clamp(p, host, flow)?;
        outside::mark::<W, H, T>(p, t, to.ip_be);
        return Ok(Verdict::Next);
    }
    if t.host().is_some_and(handoff::restricts_outside) {
        return handoff::from_outside::<W, H>(p, &to.local);
    }
    to_endpoint(p, t, &to.local)
}

/// An ICMP error about what a published port answered, from whoever could not pass it on: to the backend that sent it, or
/// the host that may know it, as the client's own packets would go. `with` is their flow.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn error_from_outside<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
    with: &Flow<W>,
    frontend: &Frontend,
) -> Result<Verdict, Stop> {
    if route::is_no_client::<W>(t, host.vni, with.ip.src_be) {
        return Err(DropReason::OutsideForgedSource.into());
    }
    let hash = with.hash(host.hash_seed);
    let found = match frontend.policy == Policy::Source as u8 {
        false => lb::from_ring(t, frontend, hash),
        true => source::backend(t, host, frontend, with, false),
    };
    let (slot, backend) = found.map_err(|_| DropReason::IcmpUnknownFlow)?;
    let mut outer = Outer {
        dst_underlay_ip_be: backend.node_underlay_ip_be,
        ingress_node_id: host.node_id,
        label: Label::new(Kind::Ingress, backend.endpoint_id),
        previous: previous_mac(slot.previous_node_ids()),
        entropy: hash,
    };
    if backend.node_id == 0 || backend.flags & BACKEND_LOCAL != 0 {
        let to = conntrack::find(t, host, with);
        if to.ip_be != W::NONE {
            return serve_error(p, t, flow, with, &to);
        }
        let next = next_owner(t, host, slot.previous_node_ids(), 0);
        if next.underlay_ip_be == 0 {
            // Until its first reply, only netfilter knows an outbound flow that has kept this port.
            let may_be_outbound = frontend.list_count == 1 && frontend.target_port_be == with.dst_port_be();
            return Err(if may_be_outbound { Stop::Pass } else { DropReason::IcmpUnknownFlow.into() });
        }
        hand_to(&mut outer, host, &next);
        t.count(Counter::HandedOn);
    }
    let next_hop = tunnel::push::<W, H, T>(p, t, host, &outer)?;
    t.count(Counter::PublishedPushed);
    Ok(Verdict::Leave(next_hop))
}

/// ... in the tunnel, kind ingress: whoever of the slot's owners knows the flow has it; known to none, it is dropped.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn error_from_ingress<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    mut a: Arrived<W>,
    mut with: Flow<W>,
) -> Result<Verdict, Stop> {
    tunnel::ingress::<W, T>(t, host, &with)?;
    tunnel::ingress_host(t, host, &a)?;
    if route::is_inside(Addresses::<W>::route(t, host.vni, a.inner.ip.src_be)) {
        return Err(DropReason::TunnelInsideSource.into());
    }
    let to = conntrack::find(t, host, &with);
    if to.ip_be == W::NONE {
        let next = next_owner(t, host, previous_nodes(a.previous), a.label.hops);
        if next.underlay_ip_be == 0 || a.label.is_final {
            return Err(DropReason::IcmpUnknownFlow.into());
        }
        return hand_on::<W, H, T>(p, t, host, onward(&a), &next);
    }
    pop(p, t, &mut a)?;
    icmp::popped(&mut with);
    serve_error(p, t, &mut a.inner, &with, &to)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn serve_error<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    flow: &mut Flow<W>,
    with: &Flow<W>,
    to: &To<W>,
) -> Result<Verdict, Stop> {
    let new =
        Tuple { src_be: with.ip.src_be, dst_be: to.ip_be, src_port_be: to.client_port_be, dst_port_be: to.port_be };
    icmp::rewrite(p, flow, with, &new)?;
    t.count(Counter::IcmpTranslated);
    if to.local.ifindex == 0 {
        return Ok(Verdict::Next);
    }
    to_endpoint(p, t, &to.local)
}
