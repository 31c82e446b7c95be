//! VIPs and published ports, packet by packet at the client's veth: for what the socket hooks miss
//! (raw sockets, machines inside containers).
//!
//! Two entries per flow: the original tuple knows the backend, the reply tuple knows what was dialled.
//! Whenever an original packet finds one missing, both are written anew.

use crate::{
    conntrack::{
        self, admission,
        place::{PLACES, port_at},
        state,
    },
    lb::policy::{self, Dialler},
    packet::{
        Packet, TCP_FIN, TCP_RST, TCP_SYN, Tcp,
        hook::Hook,
        nat::{self, Tuple},
        parse::{self, Flow},
        width::Width,
    },
    tables::{Addresses, TablesOf},
};
use core::hint::black_box;
use remuda_abi::{
    addr::{HAIRPIN_IP_BE, PROTO_TCP, PROTO_UDP},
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
    let to = match known::<W, T>(t, host, &key) {
        Some(to) => to,
        None => {
            let to = choose(t, host, from, frontend, flow)?;
            t.flow_began(frontend.traffic);
            to
        }
    };
    t.traffic(frontend.traffic, u32::from(flow.ip.len_bytes));
    let state = state::of_client(to.state, flow.ip.proto, parse::segment(p, flow)?.flags);
    remember::<W, T>(t, host, from, &key, &to, state);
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
    let to = known::<W, T>(t, host, &key)?;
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
    // A translated SYN would have reopened the entry, so this handshake is a direct connection that reuses the ports.
    // The entry then maps the tuple to itself.
    let has_ended = (entry.state == FlowState::ClientDone as u32) | (entry.state == FlowState::Closed as u32);
    let flags = tcp_flags(p, flow)?;
    let is_direct = has_ended & (flags & TCP_SYN != 0);
    if is_direct | (flags & (TCP_FIN | TCP_RST) != 0) {
        if is_direct {
            (entry.ip_be, entry.port_be) = (flow.ip.src_be, flow.src_port_be());
            entry.client_port_be = flow.dst_port_be();
        } else {
            entry.state = state::after_vip_backend_ends(entry.state, flags);
        }
        Addresses::<W>::update_vip_flow(t, &conntrack::key_of(host.vni, flow, KEY_REPLY), &entry);
        if is_direct {
            return Ok(());
        }
    }
    let new = reply_tuple(host, flow, &entry);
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
        entry.state = state::after_vip_backend_ends(entry.state, flags);
        Addresses::<W>::update_vip_flow(t, &conntrack::key_of(host.vni, flow, KEY_REPLY), &entry);
    }
    Some(reply_tuple(host, flow, &entry))
}

/// If a datagram goes directly to a backend with the ports of an earlier translated flow,
/// it ends the translation of replies, as a TCP handshake does. The next datagram of that flow restores it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn reclaim<W: Width, T: TablesOf<W>>(t: &T, from: &Endpoint, flow: &Flow<W>) {
    if flow.ip.proto != PROTO_UDP || !flow.has_ports || !t.has_vip_flows(from.id) {
        return;
    }
    let (own_port_be, port_be) = (flow.src_port_be(), flow.dst_port_be());
    let key = FlowKey {
        src_be: flow.ip.dst_be,
        dst_be: flow.ip.src_be,
        src_port_be: port_be,
        dst_port_be: own_port_be,
        ..conntrack::key_of(from.vni, flow, KEY_REPLY)
    };
    if let Some(entry) = Addresses::<W>::vip_flow(t, &key)
        && (entry.ip_be != key.src_be || entry.port_be != port_be)
    {
        let direct = VipFlow { ip_be: key.src_be, port_be, client_port_be: own_port_be, ..entry };
        Addresses::<W>::update_vip_flow(t, &key, &direct);
    }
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
    let is_alive = t.backend(to.backend_id).is_some_and(|b| W::of_backend(host, &b) == Ok(to.ip_be));
    is_alive.then_some(to)
}

/// A backend from the list, and a client port under which its replies are told apart.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn choose<W: Width, T: TablesOf<W>>(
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
    let mut to = VipFlow {
        ip_be: W::of_backend(host, &backend)?,
        port_be: backend_port_be(frontend, &backend, flow.dst_port_be()),
        client_port_be: flow.src_port_be(),
        backend_id: id,
        last_seen_tick: 0,
        state: 0,
    };
    let key = original_key(from.vni, flow);
    let mut place = 0;
    // VERIFIER: a fixed count; the first place is free for all but collisions.
    while place < PLACES {
        to.client_port_be = port_at(flow, place);
        if is_free::<W, T>(t, host, &key, &to) {
            if place > 0 {
                t.count(Counter::PortMoved);
            }
            return Ok(to);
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

/// Writes both entries if either is missing, or a second old, or says another state.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn remember<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    from: &Endpoint,
    key: &FlowKey<W::Addr>,
    to: &VipFlow<W::Addr>,
    state: u32,
) {
    let now = t.cached_tick();
    let reply = reply_key::<W>(host, key, to);
    // VERIFIER: a number, because LLVM would compare the unwritten contents of a `None`.
    const MISSING: u32 = u32::MAX;
    let of_reply =
        Addresses::<W>::vip_flow(t, &reply).map_or(MISSING, |e| if shows::<W>(&e, key) { e.state } else { MISSING });
    let state = state::with_vip_backend(state, of_reply);
    if of_reply == state && to.last_seen_tick == now && to.state == state {
        return;
    }
    let shown = VipFlow {
        ip_be: key.dst_be,
        port_be: key.dst_port_be,
        client_port_be: key.src_port_be,
        backend_id: to.backend_id,
        last_seen_tick: now,
        state,
    };
    t.set_has_vip_flows(from.id);
    let original = VipFlow { last_seen_tick: now, state, ..*to };
    if !Addresses::<W>::set_vip_flow(t, &reply, &shown) || !Addresses::<W>::set_vip_flow(t, key, &original) {
        t.count(Counter::FlowInsertFailed);
    }
}
