//! Whose is a flow that no entry proves? A program of its own asks the sockets of this host's backends: rare, and long.
//! What it learns becomes an entry; then the packet goes the usual way, in a program of its own again, in which nothing
//! is a question any more.

use crate::{
    conntrack::{
        self, NO_ENDPOINT, To,
        client::{Client, Ingress, Sockets, flags_of},
        place::{PLACES, port_at},
        sockets::{self, Place},
    },
    lb,
    overlay::tunnel::{self, Arrived},
    packet::{
        ETH_BYTES,
        hook::Hook,
        parse::{self, Flow, Segment},
        verdict::{Stop, Verdict},
        width::{V4, Width},
    },
    pipeline::{published, uplink},
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::Counter,
    frontend::{BACKEND_HOST_NETWORK, Frontend, LOCALS_MAX, LocalsKey, Policy, backend_port_be},
    host::Host,
    tunnel::Kind,
};

/// Stage [`UplinkChance`](remuda_abi::stage::Stage::UplinkChance): what `published.rs` found to be a question, read afresh.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn asks<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let [from_client, handed_on] = W::STAGES.asked;
    // VERIFIER: both ways meet before the asking, which is long; where the packet is must be known before they do.
    let (host, flow, frontend, ingress, segment, next) = match packet::<W, H, T>(p, t)? {
        Question::Bare { host, flow, frontend } => {
            let ingress = Ingress { node_id: host.node_id, underlay_ip_be: host.node_underlay_ip_be };
            let segment = parse::segment(p, &flow)?;
            (host, flow, frontend, ingress, segment, from_client)
        }
        Question::Tunnelled { host, arrived } => {
            let frontend = tunnel::ingress::<W, T>(t, host, &arrived.inner)?;
            let ingress = tunnel::ingress_host(t, host, &arrived)?;
            let segment = parse::segment(p, &arrived.inner)?;
            (host, arrived.inner, frontend, ingress, segment, handed_on)
        }
    };
    let client = Client {
        ingress,
        segment,
        has_others: false,
        sockets: Sockets::Unasked,
        traffic: 0,
        flags: flags_of(&frontend),
    };
    match ask(p, t, host, &flow, &frontend, &client) {
        Said::Confirmed => p.set_note(conntrack::CONFIRMED),
        Said::Unconfirmed => p.set_note(conntrack::UNCONFIRMED),
        // VERIFIER: one member each time this runs. A loop over them took it 52,000 steps, and more than Linux 6.1 allows.
        Said::Ask(member) => {
            p.set_note(MEMBER + member);
            return Ok(Verdict::Stage(W::STAGES.chance));
        }
    }
    Ok(Verdict::Stage(next))
}
/// In the packet's note: whom to ask, from this number on.
const MEMBER: u32 = 0x72d1_0b00;

/// Stage [`UplinkAsked`](remuda_abi::stage::Stage::UplinkAsked).
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn asked<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    match packet::<V4, H, T>(p, t)? {
        Question::Bare { host, mut flow, frontend } => {
            let by_source = frontend.policy == Policy::Source as u8;
            published::from_client(p, t, host, &mut flow, &frontend, Sockets::Asked, by_source)
        }
        Question::Tunnelled { host, arrived } => published::from_ingress(p, t, host, arrived, Sockets::Asked),
    }
}

enum Question<'t, W: Width> {
    Bare { host: &'t Host, flow: Flow<W>, frontend: Frontend },
    Tunnelled { host: &'t Host, arrived: Arrived<W> },
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn packet<'t, W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &'t T) -> Result<Question<'t, W>, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    if let Some(outer) = uplink::tunnelled(p, host)? {
        let arrived = tunnel::receive::<W, H, T>(p, t, host, &outer)?;
        if arrived.label.kind != Kind::Ingress as u8 {
            return Err(Stop::Pass);
        }
        return Ok(Question::Tunnelled { host, arrived });
    }
    p.pull(W::HEADERS_BYTES);
    let flow = parse::flow::<W, H>(p, ETH_BYTES).map_err(|_| Stop::Pass)?;
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    let frontend = lb::published_here(t, host, &flow, dst).ok_or(Stop::Pass)?;
    Ok(Question::Bare { host, flow, frontend })
}

enum Said {
    Confirmed,
    Unconfirmed,
    /// The frontend's next backend here, from 0.
    Ask(u32),
}

/// The backend the index names, then all the frontend has here: each in a run of its own. What a socket confirms is
/// remembered.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn ask<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    frontend: &Frontend,
    client: &Client,
) -> Said {
    let member = p.note().wrapping_sub(MEMBER);
    if member >= LOCALS_MAX {
        t.count(Counter::SocketsAsked);
        let named = conntrack::indexed(t, host, flow);
        let at = Place { ip_be: named.ip_be, port_be: named.port_be, netns_id: named.local.netns_id };
        let is_askable = named.ip_be != W::NONE && sockets::can_be_asked(&named.local);
        if is_askable && sockets::confirms(p, flow, &at, named.client_port_be, client.segment) {
            remember(t, host, flow, &at, named.client_port_be, client);
            return Said::Confirmed;
        }
        return Said::Ask(0);
    }
    let Some(id) = t.local_member(&LocalsKey { frontend_id: frontend.id, place: member }) else {
        return Said::Unconfirmed;
    };
    if let Some(at) = backend(t, host, flow, frontend, id) {
        let client_port_be = place_at(p, flow, &at, client.segment);
        if client_port_be != 0 {
            remember(t, host, flow, &at, client_port_be, client);
            return Said::Confirmed;
        }
    }
    if member + 1 < LOCALS_MAX { Said::Ask(member + 1) } else { Said::Unconfirmed }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn remember<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    at: &Place<W>,
    client_port_be: u16,
    client: &Client,
) {
    t.count(Counter::SocketConfirmed);
    let to = To { ip_be: at.ip_be, port_be: at.port_be, client_port_be, local: NO_ENDPOINT };
    conntrack::confirm(t, host, flow, &to, client);
}

/// Where this backend's sockets are; `None` if that is not known.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn backend<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    frontend: &Frontend,
    id: u32,
) -> Option<Place<W>> {
    let b = t.backend(id)?;
    let port_be = backend_port_be(frontend, &b, flow.dst_port_be());
    if b.flags & BACKEND_HOST_NETWORK != 0 {
        return Some(Place { ip_be: W::of_host(host), port_be, netns_id: 0 });
    }
    let netns_id = Addresses::<V4>::local(t, host.vni, b.ip_be)?.netns_id;
    let ip_be = W::of_backend(host, &b).ok()?;
    (netns_id != 0).then_some(Place { ip_be, port_be, netns_id })
}

/// The client port under which this backend's socket knows the flow: the client's own or, for TCP, where it may have
/// been moved to; 0 = it does not.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn place_at<W: Width, H: Hook>(p: &mut H, flow: &Flow<W>, at: &Place<W>, segment: Segment) -> u16 {
    if flow.ip.proto != PROTO_TCP {
        return if sockets::confirms(p, flow, at, flow.src_port_be(), segment) { flow.src_port_be() } else { 0 };
    }
    let mut place = 0;
    // VERIFIER: a fixed count.
    while place < PLACES {
        let client_port_be = port_at(flow, place);
        if sockets::confirms(p, flow, at, client_port_be, segment) {
            return client_port_be;
        }
        place += 1;
    }
    0
}
