//! Direct flows that would reach a backend with the same ports as a translated flow.
//!
//! Direct flows normally have no entries. One that finds its tuple in use gets another client port, and is tracked like a
//! translated flow with its own destination as the backend.

use super::{TAKEN, free_port, original_key, remember, reply_key, reply_state, tcp_flags, tuple};
use crate::{
    conntrack::{admission, sockets, state},
    packet::{TCP_ACK, TCP_SYN, hook::Hook, nat, parse::Flow, width::Width},
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::DropReason,
    endpoint::Endpoint,
    flow::{DIRECT_FLOW, FlowKey, FlowState, VipFlow},
    host::Host,
};

/// A UDP flow without a connected socket keeps its port for this long after a datagram. Most have been closed, and a
/// client that opens a socket for each request would soon hold all its ports.
const UNCONNECTED_TICKS: i32 = 5;

/// Whether a packet that is not sent to a frontend needs [`resolve_port_conflict`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn has_port_conflict<W: Width, H: Hook, T: TablesOf<W>>(
    p: &H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    flow: &Flow<W>,
) -> bool {
    // A later fragment has no port to rewrite.
    if flow.ip.is_later_fragment || !t.has_vip_flows(from.id) {
        return false;
    }
    let key = original_key(from.vni, flow);
    if Addresses::<W>::vip_flow(t, &key).is_some_and(|to| to.backend_id == DIRECT_FLOW) {
        return true;
    }
    let can_open = key.proto != PROTO_TCP || tcp_flags(p, flow).unwrap_or(0) & (TCP_SYN | TCP_ACK) == TCP_SYN;
    can_open && reply_state::<W, T>(t, host, &key, &unchanged(&key)) == TAKEN
}

/// The entry of a direct flow that keeps its source port.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn unchanged<A: Copy>(key: &FlowKey<A>) -> VipFlow<A> {
    VipFlow {
        ip_be: key.dst_be,
        port_be: key.dst_port_be,
        client_port_be: key.src_port_be,
        backend_id: DIRECT_FLOW,
        last_seen_tick: 0,
        state: 0,
    }
}

/// Rewrites the packet's source port if a translated flow had its tuple first, and still needs it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn resolve_port_conflict<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    flow: &mut Flow<W>,
) -> Result<(), DropReason> {
    let key = original_key(from.vni, flow);
    let (flags, is_tcp) = (tcp_flags(p, flow)?, key.proto == PROTO_TCP);
    let (mut to, mut replies) = (unchanged(&key), TAKEN);
    if let Some(tracked) = Addresses::<W>::vip_flow(t, &key)
        && tracked.backend_id == DIRECT_FLOW
    {
        let is_of_earlier_flow = match is_tcp {
            true => (flags & TCP_SYN != 0) & (tracked.state != FlowState::New as u32),
            false => tracked.is_over(key.proto, t.cached_tick()),
        };
        if !is_of_earlier_flow {
            (to, replies) = (tracked, reply_state::<W, T>(t, host, &key, &tracked));
        }
    } else if let Some(other) = Addresses::<W>::vip_flow(t, &reply_key::<W>(host, &key, &to))
        && has_ended(p, t, from, flow, &other)
    {
        let entry = VipFlow { last_seen_tick: other.last_seen_tick, state: other.state, ..to };
        Addresses::<W>::update_vip_flow(t, &reply_key::<W>(host, &key, &to), &entry);
        return Ok(());
    }
    if replies == TAKEN {
        to = unchanged(&key);
        match admission::from_endpoint(t, host, from.id) {
            Ok(()) => to.client_port_be = free_port(t, host, &key, flow, to, false)?,
            Err(reason) if is_tcp => return Err(reason),
            // Direct datagrams have no rate limit. The other flow gets another port instead.
            Err(_) => (),
        }
    }
    remember::<W, T>(t, host, from, &key, &to, state::of_client(to.state, key.proto, flags), replies, 0);
    nat::rewrite(p, flow, &tuple::<W>(host, &key, &to))
}

/// Whether the flow with the reply entry `other` no longer needs its port.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn has_ended<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    from: &Endpoint,
    flow: &Flow<W>,
    other: &VipFlow<W::Addr>,
) -> bool {
    let now = t.cached_tick();
    if flow.ip.proto == PROTO_TCP {
        return other.state == FlowState::Closed as u32 || other.is_over(PROTO_TCP, now);
    }
    now.wrapping_sub(other.last_seen_tick) as i32 > UNCONNECTED_TICKS && !has_udp_socket(p, t, from, flow, other)
}

/// Whether the sender of `flow` has a UDP socket with the client port of `peer` that is connected to its address and port.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn has_udp_socket<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    from: &Endpoint,
    flow: &Flow<W>,
    peer: &VipFlow<W::Addr>,
) -> bool {
    let Some(client) = Addresses::<W>::local(t, from.vni, flow.ip.src_be) else { return false };
    let socket = sockets::Place::<W> { ip_be: flow.ip.src_be, port_be: peer.client_port_be, netns_id: client.netns_id };
    p.is_udp_connected(&socket.connected_to(peer.ip_be, peer.port_be))
}
