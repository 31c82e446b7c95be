//! VIPs and published ports, packet by packet at the client's veth: for what the socket hooks miss
//! (raw sockets, machines inside containers).
//!
//! Two entries per flow: the original tuple knows the backend, the reply tuple knows what was dialled.
//! Whenever an original packet finds one missing, both are written anew.

pub(crate) mod direct;

use crate::{
    conntrack::{
        self, admission,
        place::{PLACES, port_at},
        state,
    },
    lb::{
        self,
        policy::{self, Dialler},
    },
    packet::{
        Packet, TCP_ACK, TCP_FIN, TCP_RST, TCP_SYN, Tcp,
        hook::Hook,
        nat::{self, Tuple},
        parse::{self, Flow},
        width::Width,
    },
    tables::{Addresses, TablesOf},
};
use core::hint::black_box;
use remuda_abi::{
    addr::{HAIRPIN_IP_BE, PROTO_TCP},
    counter::{Counter, DropReason},
    endpoint::Endpoint,
    flow::*,
    frontend::{Frontend, backend_port_be},
    host::Host,
};

/// Sends an original packet to a backend of `frontend`: rewrites packet and `flow`.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn translate<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    frontend: &Frontend,
    flow: &mut Flow<W>,
) -> Result<(), DropReason> {
    let key = original_key(from.vni, flow);
    // VERIFIER: `to` is always replaced below, but must not start as uninitialised stack.
    let (mut to, mut replies) = (direct::unchanged(&key), TAKEN);
    if let Some(known) = known::<W, T>(t, host, &key) {
        (to, replies) = (known, reply_state::<W, T>(t, host, &key, &known));
    }
    let is_relayed = replies != TAKEN && key.proto != PROTO_TCP && lb::is_relay::<W>(host, key.dst_be);
    if is_relayed && !keeps_relayed::<W, T>(t, host, &key, &to, frontend.host_ip_be) {
        replies = TAKEN;
    }
    if replies == TAKEN {
        to = choose(p, t, host, from, frontend, flow)?;
        t.flow_began(frontend.traffic);
    }
    t.traffic(frontend.traffic, u32::from(flow.ip.len_bytes));
    let state = state::of_client(to.state, flow.ip.proto, parse::segment(p, flow)?.flags);
    remember::<W, T>(t, host, from, &key, &to, state, replies, frontend.host_ip_be);
    let new = tuple::<W>(host, &key, &to);
    if new.src_be != flow.ip.src_be {
        t.count(Counter::Hairpinned);
    }
    nat::rewrite(p, flow, &new)?;
    t.count(Counter::VipTranslated);
    Ok(())
}

/// An original packet as its backend gets it.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn tuple<W: Width>(host: &Host, original: &FlowKey<W::Addr>, to: &VipFlow<W::Addr>) -> Tuple<W> {
    Tuple {
        src_be: client::<W>(host, original, to),
        dst_be: to.ip_be,
        src_port_be: to.client_port_be,
        dst_port_be: to.port_be,
    }
}

/// Whom the backend takes for its client: the client, unless that is the backend itself.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn client<W: Width>(host: &Host, original: &FlowKey<W::Addr>, to: &VipFlow<W::Addr>) -> W::Addr {
    match original.src_be == to.ip_be {
        true => W::of_overlay(host, HAIRPIN_IP_BE),
        false => original.src_be,
    }
}

/// ... of a flow that is known; the flow is an original packet's. For ICMP errors.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn target<W: Width, T: TablesOf<W>>(t: &T, host: &Host, vni: u32, flow: &Flow<W>) -> Option<Tuple<W>> {
    if !flow.has_ports {
        return None;
    }
    let key = original_key(vni, flow);
    let to = Addresses::<W>::vip_flow(t, &key)?;
    // Unlike `known`, this accepts a direct flow, which has no backend that could have gone.
    if to.backend_id != DIRECT_FLOW && !is_alive::<W, T>(t, host, &to) {
        return None;
    }
    Some(tuple(host, &key, &to))
}

/// A reply as the client shall see it, if its flow is one to a VIP.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn shown<W: Width, T: TablesOf<W>>(t: &T, host: &Host, endpoint_id: u32, flow: &Flow<W>) -> Option<Tuple<W>> {
    reply_entry(t, host, endpoint_id, flow).map(|entry| reply_tuple(host, flow, &entry))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn reply_entry<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    endpoint_id: u32,
    flow: &Flow<W>,
) -> Option<VipFlow<W::Addr>> {
    if !flow.is_translatable() || !t.has_vip_flows(endpoint_id) {
        return None;
    }
    Addresses::<W>::vip_flow(t, &conntrack::key_of(host.vni, flow, KEY_REPLY))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn reply_tuple<W: Width>(host: &Host, flow: &Flow<W>, shown: &VipFlow<W::Addr>) -> Tuple<W> {
    let is_hairpin = flow.ip.dst_be == W::of_overlay(host, HAIRPIN_IP_BE);
    Tuple {
        src_be: shown.ip_be,
        dst_be: if is_hairpin { flow.ip.src_be } else { flow.ip.dst_be },
        src_port_be: shown.port_be,
        dst_port_be: shown.client_port_be,
    }
}

/// Shows the client what it dialled: rewrites a packet on its way to an endpoint, if it is a reply to a
/// translated flow.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn untranslate<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    endpoint_id: u32,
    flow: &mut Flow<W>,
) -> Result<(), DropReason> {
    let Some(mut entry) = reply_entry(t, host, endpoint_id, flow) else { return Ok(()) };
    let new = reply_tuple(host, flow, &entry);
    let flags = tcp_flags(p, flow)?;
    let is_new = entry.state == FlowState::New as u32;
    if is_new | (flags & (TCP_SYN | TCP_FIN | TCP_RST) != 0) {
        let has_ended = (entry.state == FlowState::ClientDone as u32) | (entry.state == FlowState::Closed as u32);
        let is_reverse_syn = has_ended & (flags & (TCP_SYN | TCP_ACK) == TCP_SYN);
        // The backend has not answered the SYN with its own, so it has a direct connection with these ports. The client
        // gets this one segment, and repeats its SYN at once. That SYN finds the tuple taken, and gets another port.
        let is_in_use = is_new & (flags & (TCP_SYN | TCP_ACK | TCP_RST) == TCP_ACK);
        entry.state = state::after_vip_reply(entry.state, flags);
        if is_reverse_syn | is_in_use {
            (entry.ip_be, entry.port_be) = (flow.ip.src_be, flow.src_port_be());
            (entry.client_port_be, entry.state) = (flow.dst_port_be(), FlowState::Closed as u32);
        }
        Addresses::<W>::update_vip_flow(t, &conntrack::key_of(host.vni, flow, KEY_REPLY), &entry);
        if is_reverse_syn {
            return Ok(());
        }
    }
    nat::rewrite(p, flow, &new)?;
    t.count(Counter::VipReplies);
    Ok(())
}

/// [`shown`] for the reply of an endpoint that is its own client. It also records how the backend ends the connection.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn hairpin_reply<W: Width, H: Hook, T: TablesOf<W>>(
    p: &H,
    t: &T,
    host: &Host,
    endpoint_id: u32,
    flow: &Flow<W>,
) -> Option<Tuple<W>> {
    let mut entry = reply_entry(t, host, endpoint_id, flow)?;
    let flags = tcp_flags(p, flow).unwrap_or(0);
    if flags & (TCP_FIN | TCP_RST) != 0 {
        entry.state = state::after_vip_reply(entry.state, flags);
        Addresses::<W>::update_vip_flow(t, &conntrack::key_of(host.vni, flow, KEY_REPLY), &entry);
    }
    Some(reply_tuple(host, flow, &entry))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn tcp_flags<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> Result<u8, DropReason> {
    if flow.ip.proto != PROTO_TCP || flow.ip.is_later_fragment {
        return Ok(0);
    }
    // VERIFIER: Linux 6.12 loses the bounds of the offset when it is loaded from the stack here.
    Ok(p.at::<Tcp>(black_box(flow.l4) & parse::OFFSET_MASK)?.flags)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn original_key<W: Width>(vni: u32, flow: &Flow<W>) -> FlowKey<W::Addr> {
    conntrack::key_of(vni, flow, KEY_ORIGINAL)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn reply_key<W: Width>(host: &Host, original: &FlowKey<W::Addr>, to: &VipFlow<W::Addr>) -> FlowKey<W::Addr> {
    FlowKey {
        vni: original.vni,
        src_be: to.ip_be,
        dst_be: client::<W>(host, original, to),
        src_port_be: to.port_be,
        dst_port_be: to.client_port_be,
        proto: original.proto,
        direction: KEY_REPLY,
        pad: 0,
    }
}

/// Where this flow went before, if its backend still is who it was.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn known<W: Width, T: TablesOf<W>>(t: &T, host: &Host, key: &FlowKey<W::Addr>) -> Option<VipFlow<W::Addr>> {
    let to = Addresses::<W>::vip_flow(t, key)?;
    is_alive::<W, T>(t, host, &to).then_some(to)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_alive<W: Width, T: TablesOf<W>>(t: &T, host: &Host, to: &VipFlow<W::Addr>) -> bool {
    t.backend(to.backend_id).is_some_and(|b| W::of_backend(host, &b) == Ok(to.ip_be))
}

/// In place of the state of a reply entry: there is none, or it belongs to another flow.
///
/// VERIFIER: numbers, because LLVM would compare the unwritten contents of a `None`.
const MISSING: u32 = u32::MAX;
const TAKEN: u32 = u32::MAX - 1;

#[cfg_attr(target_arch = "bpf", inline(always))]
fn reply_state<W: Width, T: TablesOf<W>>(t: &T, host: &Host, key: &FlowKey<W::Addr>, to: &VipFlow<W::Addr>) -> u32 {
    let entry = Addresses::<W>::vip_flow(t, &reply_key::<W>(host, key, to));
    entry.map_or(MISSING, |e| if shows::<W>(&e, key) { e.state } else { TAKEN })
}

/// Returns whether a known UDP flow to the relay address belongs to the frontend at `bound_ip_be`. The key lacks that
/// address, so the reply entry stores it. Returns false if that entry is missing. If it has another address, it is
/// overwritten, so that late replies are not translated.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn keeps_relayed<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    key: &FlowKey<W::Addr>,
    to: &VipFlow<W::Addr>,
    bound_ip_be: u32,
) -> bool {
    let reply = reply_key::<W>(host, key, to);
    let Some(entry) = Addresses::<W>::vip_flow(t, &reply) else { return false };
    // Before map ABI 19, the field holds the backend's id.
    let is_same_frontend = entry.backend_id == bound_ip_be || entry.backend_id == to.backend_id;
    if !is_same_frontend {
        // This entry translates a reply to itself. It has expired, so that the client port is free again.
        let last_seen_tick = to.last_seen_tick.wrapping_sub(timeout_ticks(key.proto, to.flow_state()) + 1);
        Addresses::<W>::update_vip_flow(t, &reply, &VipFlow { last_seen_tick, ..*to });
    }
    is_same_frontend
}

/// A backend from the list, and a client port under which its replies are told apart.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn choose<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    frontend: &Frontend,
    flow: &Flow<W>,
) -> Result<VipFlow<W::Addr>, DropReason> {
    admission::from_endpoint(t, host, from.id)?;
    let dialler = Dialler {
        any: flow.hash(host.hash_seed),
        endpoint_id: from.id,
        port_be: flow.dst_port_be(),
        proto: flow.ip.proto,
        is_counted: false,
    };
    let (id, backend) = policy::inside(t, frontend, &dialler)?;
    let to = VipFlow {
        ip_be: W::of_backend(host, &backend)?,
        port_be: backend_port_be(frontend, &backend, flow.dst_port_be()),
        client_port_be: flow.src_port_be(),
        backend_id: id,
        last_seen_tick: 0,
        state: 0,
    };
    // A backend in a host's network can have the address that was dialled. The socket would then be the flow's own.
    let is_dialled = to.ip_be == flow.ip.dst_be && to.port_be == flow.dst_port_be();
    let is_port_used = flow.ip.proto != PROTO_TCP && !is_dialled && direct::has_udp_socket(p, t, from, flow, &to);
    Ok(VipFlow { client_port_be: free_port(t, host, &original_key(from.vni, flow), flow, to, is_port_used)?, ..to })
}

/// The first client port that no other flow has at the backend `to`. `skips_own` rules out the flow's own port.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn free_port<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    key: &FlowKey<W::Addr>,
    flow: &Flow<W>,
    mut to: VipFlow<W::Addr>,
    skips_own: bool,
) -> Result<u16, DropReason> {
    let mut place = 0;
    // VERIFIER: a fixed count; the first place is free for all but collisions.
    while place < PLACES {
        to.client_port_be = port_at(flow, place);
        if (place > 0 || !skips_own) && is_free::<W, T>(t, host, key, &to) {
            if place > 0 {
                t.count(Counter::PortMoved);
            }
            return Ok(to.client_port_be);
        }
        place += 1;
    }
    // One of two flows with the same ports at one backend would get the other's replies.
    Err(DropReason::PortsTaken)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_free<W: Width, T: TablesOf<W>>(t: &T, host: &Host, key: &FlowKey<W::Addr>, to: &VipFlow<W::Addr>) -> bool {
    let held = Addresses::<W>::vip_flow(t, &reply_key::<W>(host, key, to));
    held.is_none_or(|e| shows::<W>(&e, key) || e.is_over(key.proto, t.tick()))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn shows<W: Width>(entry: &VipFlow<W::Addr>, key: &FlowKey<W::Addr>) -> bool {
    entry.ip_be == key.dst_be && entry.port_be == key.dst_port_be && entry.client_port_be == key.src_port_be
}

/// Writes both entries if either is missing, or a second old, or says another state. `replies` is the [`reply_state`].
#[expect(
    clippy::too_many_arguments,
    reason = "inlined into each program; a struct of them would be built on the stack"
)]
#[cfg_attr(target_arch = "bpf", inline(always))]
fn remember<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    from: &Endpoint,
    key: &FlowKey<W::Addr>,
    to: &VipFlow<W::Addr>,
    state: u32,
    replies: u32,
    bound_ip_be: u32,
) {
    let now = t.cached_tick();
    let state = state::with_vip_backend(state, replies);
    if replies == state && to.last_seen_tick == now && to.state == state {
        return;
    }
    let shown = VipFlow {
        ip_be: key.dst_be,
        port_be: key.dst_port_be,
        client_port_be: key.src_port_be,
        backend_id: bound_ip_be,
        last_seen_tick: now,
        state,
    };
    t.set_has_vip_flows(from.id);
    let reply = reply_key::<W>(host, key, to);
    let original = VipFlow { last_seen_tick: now, state, ..*to };
    if !Addresses::<W>::set_vip_flow(t, &reply, &shown) || !Addresses::<W>::set_vip_flow(t, key, &original) {
        t.count(Counter::FlowInsertFailed);
    }
}
