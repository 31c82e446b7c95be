//! What a backend's host remembers of flows from outside.
//!
//! One entry per flow, keyed by the reply as it leaves the backend. An original packet computes that
//! key: it knows the backend, and where the client's port may be ([`crate::conntrack::place`]). When the ring has moved the flow's
//! slot, the packet comes with another backend in mind, or none: then an index from the client's tuple leads to the
//! entry. Where neither proves the flow, the backends' sockets are asked.

pub mod admission;
pub mod client;
pub(crate) mod direct;
#[doc(hidden)]
pub mod eviction;
pub(crate) mod fragment;
pub(crate) mod outbound;
mod outcome;
pub mod place;
pub mod sockets;
pub mod state;
mod target;

pub use target::{NO_ENDPOINT, To};

use crate::{
    conntrack::{
        client::{Client, Sockets},
        place::{Place, place_of},
        sockets::can_be_asked,
    },
    packet::{
        TCP_ACK, TCP_FIN, TCP_RST, TCP_SYN,
        hook::Hook,
        parse::{Flow, Segment},
        width::Width,
    },
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::{Counter, DropReason},
    flow::*,
    frontend::{Frontend, LocalsKey},
    host::Host,
    outcome::Outcome,
    traffic::Failure,
};

/// Who serves a packet.
#[derive(Clone, Copy)]
pub struct Served<W: Width> {
    /// Nobody: the flow is not known here, and others are to be asked, or there is no owner.
    pub to: To<W>,
    /// Only the backends' sockets know; nothing was done yet.
    pub is_open_question: bool,
    /// A new flow, beyond what its frontend may have: not remembered, and nobody's.
    pub is_flood: bool,
    /// A new connection for whose client port there is no place ([`crate::conntrack::place`]): likewise.
    pub is_placeless: bool,
    /// A new UDP flow exceeds the frontend's `client_rate`. It gets no entry and no backend.
    pub is_over_rate: bool,
}
impl<W: Width> Served<W> {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn by(to: To<W>) -> Self {
        Served { to, is_open_question: false, is_flood: false, is_placeless: false, is_over_rate: false }
    }
    /// Errors if the packet ends here.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn let_in(&self) -> Result<(), DropReason> {
        if self.is_flood {
            return Err(DropReason::FrontendFlooded);
        }
        if self.is_placeless {
            return Err(DropReason::PortsTaken);
        }
        if self.is_over_rate {
            return Err(DropReason::ClientRate);
        }
        Ok(())
    }
}

/// What programs leave with a packet for the next one ([`Hook::set_note`]): nobody was asked; a socket has the flow, or none
/// has. Others have written where notes are, so answers are numbers that they do not leave by chance.
pub const UNASKED: u32 = 0;
pub const CONFIRMED: u32 = 0x72d1_0a01;
pub const UNCONFIRMED: u32 = 0x72d1_0a02;
/// Have the backends' sockets been asked about this packet?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn asked<H: Hook>(p: &H) -> Sockets {
    match p.note() {
        CONFIRMED | UNCONFIRMED => Sockets::Asked,
        _ => Sockets::Unasked,
    }
}

/// The backend of this host that serves the packet; `owner` is the slot's, if it is here.
///
/// Remembers the packet. An entry that cannot be written is counted and the packet goes on. A TCP packet of a flow that
/// nobody knows is kept by the owner and counted, too.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn serve<W: Width, H: Hook, T: TablesOf<W>>(
    p: &H,
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    frontend: &Frontend,
    owner: To<W>,
    client: Client,
) -> Served<W> {
    look_up(t, host, &Lookup::new(p, flow, frontend, owner, client))
}

/// What [`serve`] needs to know of a packet.
pub(crate) struct Lookup<W: Width> {
    pub flow: Flow<W>,
    pub client: Client,
    frontend_id: u32,
    client_rate: u32,
    owner: To<W>,
    /// A backend's socket has this flow.
    is_confirmed: bool,
}

impl<W: Width> Lookup<W> {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(crate) fn new<H: Hook>(p: &H, flow: &Flow<W>, frontend: &Frontend, owner: To<W>, client: Client) -> Self {
        let is_confirmed = client.sockets == Sockets::Asked && p.note() == CONFIRMED;
        let client = Client { has_others: client.has_others && !client.opens(flow), ..client };
        Lookup {
            flow: Flow { ..*flow },
            client,
            frontend_id: frontend.id,
            client_rate: frontend.client_rate,
            owner,
            is_confirmed,
        }
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn look_up<W: Width, T: TablesOf<W>>(t: &T, host: &Host, lookup: &Lookup<W>) -> Served<W> {
    let Lookup { flow, client, frontend_id, client_rate, owner, is_confirmed } = lookup;
    let now = t.cached_tick();
    if *is_confirmed {
        // Whatever has become of the entry meanwhile: a reply may have written back what it read before.
        let found = remembered(t, host, flow, client, now, true);
        if found.ip_be != W::NONE {
            if found.ip_be != owner.ip_be {
                t.count(Counter::SecondChance);
            }
            return Served::by(found);
        }
    }
    let mut place = Place::NONE;
    if owner.ip_be != W::NONE {
        place = place_of(t, host, flow, owner, client, now);
        if place.is_known {
            return Served::by(To { client_port_be: place.port_be, ..*owner });
        }
    }
    let found = remembered(t, host, flow, client, now, false);
    if found.ip_be != W::NONE {
        t.count(Counter::SecondChance);
        return Served::by(found);
    }
    // VERIFIER: if `opens` is computed at the top, `track_flow_v6` exceeds the stack limit on Linux 6.1.
    let opens = client.opens(flow);
    if !opens && client.sockets == Sockets::Unasked && is_question(t, flow, *frontend_id, owner, client) {
        return Served { is_open_question: true, ..Served::by(To::NOBODY) };
    }
    if client.has_others || owner.ip_be == W::NONE {
        return Served::by(To::NOBODY);
    }
    // The ingress host limits TCP, but cannot tell which datagram begins a flow.
    if flow.ip.proto != PROTO_TCP && admission::exceeds_rate::<W, T>(t, flow.ip.src_be, *frontend_id, *client_rate) {
        return Served { is_over_rate: true, ..Served::by(To::NOBODY) };
    }
    if admission::exceeds_budget::<W, T>(t, host, flow.ip.src_be, *frontend_id) {
        return Served { is_flood: true, ..Served::by(To::NOBODY) };
    }
    if !place.is_free {
        // Two flows with the same ports at one backend would end each other; this client asks again in a second.
        return Served { is_placeless: true, ..Served::by(To::NOBODY) };
    }
    if place.port_be != flow.src_port_be() {
        t.count(Counter::PortMoved);
    }
    let is_kept = flow.ip.proto == PROTO_TCP && !opens;
    if is_kept {
        t.count(Counter::UnknownFlowKept);
    }
    // A reply to the last segment of a connection must not make it an open one.
    let kept = if client.segment.flags & (TCP_FIN | TCP_RST) == 0 { FlowState::Kept } else { FlowState::Closed };
    let state = if is_kept { kept } else { FlowState::New };
    let key = key_at(host, flow, owner, place.port_be);
    create(t, host, &key, flow, client, state, now);
    t.flow_began(client.traffic);
    // A SYN-ACK answers the backend's own connection, and says nothing about its health.
    outcome::began::<W, T>(t, &key, outbound::opens(client.segment));
    Served::by(To { client_port_be: place.port_be, ..*owner })
}

/// Remembers a flow that a backend's socket has confirmed.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn confirm<W: Width, T: TablesOf<W>>(t: &T, host: &Host, flow: &Flow<W>, to: &To<W>, client: &Client) {
    let key = key_at(host, flow, to, to.client_port_be);
    create(t, host, &key, flow, client, FlowState::Established, t.tick());
}

/// Can a socket say more than the entries? Where all UDP goes to one backend it need not: it will get the packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_question<W: Width, T: TablesOf<W>>(
    t: &T,
    flow: &Flow<W>,
    frontend_id: u32,
    owner: &To<W>,
    client: &Client,
) -> bool {
    flow.ip.proto == PROTO_TCP
        || client.has_others
        || owner.ip_be == W::NONE
        || t.local_member(&LocalsKey { frontend_id, place: 1 }).is_some()
}

/// The flow at whichever backend of this host it was begun with; `is_confirmed`: a socket has just said so.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn remembered<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    client: &Client,
    now: u32,
    is_confirmed: bool,
) -> To<W> {
    let to = indexed(t, host, flow);
    if to.ip_be == W::NONE {
        return to;
    }
    let key = key_at(host, flow, &to, to.client_port_be);
    match Addresses::<W>::conntrack(t, &key) {
        Some(entry)
            if is_same(&entry, flow)
                && (is_confirmed
                    || !is_expired(flow.ip.proto, entry.state, entry.last_seen_tick, now)
                        && proves(&entry, host, flow, &to, client, now)) =>
        {
            refresh::<W, T>(t, host, &key, &entry, client, now);
            to
        }
        _ if is_confirmed => to,
        _ => To::NOBODY,
    }
}

/// The backend of this host that the index names, with the client port it sees.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn indexed<W: Width, T: TablesOf<W>>(t: &T, host: &Host, flow: &Flow<W>) -> To<W> {
    let Some(original) = Addresses::<W>::original(t, &key_of(host.vni, flow, KEY_ORIGINAL)) else {
        return To::NOBODY;
    };
    let mut to = To {
        ip_be: original.backend_ip_be,
        port_be: original.backend_port_be,
        client_port_be: original.client_port_be,
        local: NO_ENDPOINT,
    };
    if !crate::lb::outside::is_behind_stack::<W, T>(t, host, to.ip_be) {
        let Some(local) = Addresses::<W>::local(t, host.vni, to.ip_be) else { return To::NOBODY };
        to.local = local;
    }
    to
}

/// The backend of this host that has the flow, if it is known here; nothing is remembered of the packet. For ICMP errors.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn find<W: Width, T: TablesOf<W>>(t: &T, host: &Host, flow: &Flow<W>) -> To<W> {
    let to = indexed(t, host, flow);
    if to.ip_be == W::NONE {
        return to;
    }
    match Addresses::<W>::conntrack(t, &key_at(host, flow, &to, to.client_port_be)) {
        Some(entry) if is_same(&entry, flow) => to,
        _ => To::NOBODY,
    }
}

/// Does the entry prove that the flow lives here, whatever other hosts may know of it?
///
/// TCP: it must be younger than the last change of a ring, or have been confirmed since, for the client may have used
/// its port again, with another host; and a handshake is this backend's only if it is its SYN-ACK that is acknowledged.
/// Where the sockets cannot be asked, an open connection is believed. UDP: while it is young.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn proves<W: Width>(
    entry: &Conntrack<W::Addr>,
    host: &Host,
    flow: &Flow<W>,
    to: &To<W>,
    client: &Client,
    now: u32,
) -> bool {
    if flow.ip.proto != PROTO_TCP {
        return now.wrapping_sub(entry.last_seen_tick) as i32 <= PROVES_TICKS as i32;
    }
    if client.opens(flow) {
        // A second local backend would take the index, and reset the connection if the client chose this one.
        return state::has_just_answered(entry, now);
    }
    if state::is(entry.state, FlowState::New) {
        return state::acknowledges(entry, client.segment);
    }
    let can_be_asked = client.sockets != Sockets::Unasking && can_be_asked(&to.local);
    !can_be_asked || entry.generation.wrapping_sub(host.ring_generation) as i32 >= 0
}

/// The entry's key: the reply, to this client port.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn key_at<W: Width>(host: &Host, flow: &Flow<W>, to: &To<W>, client_port_be: u16) -> FlowKey<W::Addr> {
    FlowKey {
        vni: host.vni,
        src_be: to.ip_be,
        dst_be: flow.ip.src_be,
        src_port_be: to.port_be,
        dst_port_be: client_port_be,
        proto: flow.ip.proto,
        direction: KEY_REPLY,
        pad: 0,
    }
}

/// A packet's own tuple as a key: of a client's packet [`KEY_ORIGINAL`], of a backend's [`KEY_REPLY`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn key_of<W: Width>(vni: u32, flow: &Flow<W>, direction: u8) -> FlowKey<W::Addr> {
    FlowKey {
        vni,
        src_be: flow.ip.src_be,
        dst_be: flow.ip.dst_be,
        src_port_be: flow.src_port_be(),
        dst_port_be: flow.dst_port_be(),
        proto: flow.ip.proto,
        direction,
        pad: 0,
    }
}

/// The flow's index for those who do not know its backend, from the entry's key and what the client dialled.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn index<W: Width, T: TablesOf<W>>(t: &T, key: &FlowKey<W::Addr>, entry: &Conntrack<W::Addr>) {
    let original = FlowKey {
        vni: key.vni,
        src_be: key.dst_be,
        dst_be: entry.dialled_ip_be,
        src_port_be: entry.client_port_be,
        dst_port_be: entry.dialled_port_be,
        proto: key.proto,
        direction: KEY_ORIGINAL,
        pad: 0,
    };
    let at = Original { backend_ip_be: key.src_be, backend_port_be: key.src_port_be, client_port_be: key.dst_port_be };
    if !Addresses::<W>::set_original(t, &original, &at) {
        t.count(Counter::FlowInsertFailed);
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_same<W: Width>(entry: &Conntrack<W::Addr>, flow: &Flow<W>) -> bool {
    entry.dialled_ip_be == flow.ip.dst_be
        && entry.dialled_port_be == flow.dst_port_be()
        && entry.client_port_be == flow.src_port_be()
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn create<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    key: &FlowKey<W::Addr>,
    flow: &Flow<W>,
    client: &Client,
    state: FlowState,
    now: u32,
) {
    let ingress = client.ingress;
    let entry = Conntrack {
        dialled_ip_be: flow.ip.dst_be,
        dialled_port_be: flow.dst_port_be(),
        client_port_be: flow.src_port_be(),
        ingress_underlay_ip_be: ingress.underlay_ip_be,
        ingress_node_id: ingress.node_id,
        state: state as u8,
        flags: client.flags,
        generation: host.ring_generation,
        syn_ack: 0,
        created_tick: now,
        last_seen_tick: now,
    };
    let written = Addresses::<W>::set_conntrack(t, key, &entry);
    t.count(if written { Counter::FlowsCreated } else { Counter::FlowInsertFailed });
    if written {
        index::<W, T>(t, key, &entry);
    }
}

/// Writes only when there is news: another second, ingress or state.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn refresh<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    key: &FlowKey<W::Addr>,
    entry: &Conntrack<W::Addr>,
    client: &Client,
    now: u32,
) {
    let (ingress, flags) = (client.ingress, client.flags | (client.segment.flags & CONNTRACK_RESET));
    let state = state::after_original(entry, key.proto, client.segment);
    let is_news = state != entry.state
        || ingress.node_id != entry.ingress_node_id
        || ingress.underlay_ip_be != entry.ingress_underlay_ip_be
        || flags != entry.flags
        || now != entry.last_seen_tick;
    if is_news {
        // Who acknowledged the SYN-ACK has confirmed the flow; another look at an old one has not.
        let is_begun = state != entry.state && state == FlowState::Established as u8;
        if state::waits_in_vain(entry, client.segment, now) {
            t.flow_failed(client.traffic, Failure::Unanswered);
            outcome::note::<W, T>(t, key, Outcome::Unanswered);
        }
        // Another backend can have taken the index only after a change of the ring, or for an earlier connection.
        let has_moved = is_begun & (entry.generation != host.ring_generation);
        let needs_index = has_moved | (now != entry.last_seen_tick);
        let entry = Conntrack {
            state,
            flags,
            ingress_node_id: ingress.node_id,
            ingress_underlay_ip_be: ingress.underlay_ip_be,
            generation: if is_begun { host.ring_generation } else { entry.generation },
            last_seen_tick: now,
            ..*entry
        };
        Addresses::<W>::update_conntrack(t, key, &entry);
        if needs_index {
            index::<W, T>(t, key, &entry);
        }
    }
}

/// Remembers a reply.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn reply<W: Width, T: TablesOf<W>>(t: &T, key: &FlowKey<W::Addr>, entry: &Conntrack<W::Addr>, segment: Segment) {
    if let Some(why) = state::failure(entry, key.proto, segment)
        && let Some(dialled) = crate::lb::of_entry::<W, T>(t, key, entry)
    {
        t.flow_failed(dialled.traffic, why);
        outcome::failed::<W, T>(t, key, entry.state, why);
    }
    let now = t.cached_tick();
    let state = state::after_reply(entry, key.proto, segment);
    let is_syn_ack = segment.flags & (TCP_SYN | TCP_ACK) == TCP_SYN | TCP_ACK;
    let syn_ack = if is_syn_ack { state::syn_ack(segment) } else { entry.syn_ack };
    if state != entry.state || syn_ack != entry.syn_ack || now != entry.last_seen_tick {
        let flags = state::flags_after_reply(entry, key.proto, now);
        Addresses::<W>::update_conntrack(t, key, &Conntrack { state, flags, syn_ack, last_seen_tick: now, ..*entry });
        if syn_ack != entry.syn_ack {
            outcome::note::<W, T>(t, key, Outcome::Accepted);
        }
    }
}
