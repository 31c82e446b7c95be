//! Flows that a container starts from a port on which it also serves outside clients.
//!
//! They leave through the host's stack like any other outbound flow. A TCP connection gets an untranslated entry, which
//! distinguishes its segments from the replies of a flow whose entry was lost.

use crate::{
    conntrack::{admission, state},
    lb,
    packet::{TCP_ACK, TCP_SYN, hook::Hook, parse::Segment, width::Width},
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    connection::EPHEMERAL_PORT_FIRST,
    counter::{Counter, DropReason},
    endpoint::{ENDPOINT_HOST, Endpoint},
    flow::{CONNTRACK_KEEPS_PORT, CONNTRACK_UNTRANSLATED, Conntrack, FlowKey, FlowState},
    frontend::*,
    host::Host,
    netpolicy::HOST_POLICY_OUTSIDE,
    tunnel::KEEP_PORT_MARK,
};

/// With one of these flags, the frontend may drop a reply or give it to another program.
const FILTERING: u16 = FRONTEND_BY_PORT | FRONTEND_RANGES | FRONTEND_FIREWALL | FRONTEND_HANDOVER;

/// Whether the segment is the first of a connection.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn opens(segment: Segment) -> bool {
    segment.flags & (TCP_SYN | TCP_ACK) == TCP_SYN
}

/// Whether a container's packet answers the outside client of `entry`. A SYN does so only in a simultaneous open.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_reply<A>(entry: &Conntrack<A>, segment: Segment) -> bool {
    entry.is_translated() & (!opens(segment) | state::is(entry.state, FlowState::New))
}

/// Admits a container's packet that belongs to no tracked flow. `is_outside`: its destination is not in the fleet.
///
/// Fails with [`DropReason::ReplyOfNoFlow`] for a later TCP segment from a served port. It would reach the client from
/// another port, and the client would reset the connection.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn admit<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    key: &FlowKey<W::Addr>,
    segment: Segment,
    is_outside: bool,
) -> Result<(), DropReason> {
    let at = ServedKey { endpoint_id: from.id, port_be: key.src_port_be, proto: key.proto, pad: 0 };
    let is_tcp = key.proto == PROTO_TCP;
    if is_tcp && !opens(segment) {
        return if t.is_served(&at) { Err(DropReason::ReplyOfNoFlow) } else { Ok(()) };
    }
    let port = u16::from_be(key.src_port_be);
    let is_published = t.is_published(key.proto, port);
    let mut flags = CONNTRACK_UNTRANSLATED;
    if is_published && is_outside && !W::is_martian(key.dst_be) && replies_return(t, host, &at) {
        p.set_mark(KEEP_PORT_MARK);
        flags |= CONNTRACK_KEEPS_PORT;
    }
    // A container often dials before it is healthy, so a port that may be served later needs an entry too.
    if !is_tcp || from.flags & ENDPOINT_HOST != 0 || !(is_published || port < EPHEMERAL_PORT_FIRST || t.is_served(&at))
    {
        return Ok(());
    }
    if let Err(reason) = admission::from_endpoint(t, host, from.id) {
        return if t.is_served(&at) { Err(reason) } else { Ok(()) };
    }
    if !Addresses::<W>::set_conntrack(t, key, &Conntrack::untranslated(key, host.node_id, flags, t.tick())) {
        t.count(Counter::FlowInsertFailed);
    }
    Ok(())
}

/// Whether every outside packet for this port number reaches the same port of this endpoint. The first reply then
/// turns the flow into an ordinary one of the published port.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn replies_return<T: Tables>(t: &T, host: &Host, at: &ServedKey) -> bool {
    let Some(frontend) = t.frontend(&FrontendKey::published(host.vni, at.port_be, at.proto)) else { return false };
    if frontend.list_count != 1 || frontend.flags & FILTERING != 0 || host.flags & HOST_POLICY_OUTSIDE != 0 {
        return false;
    }
    let Ok((_, backend)) = lb::from_list(t, &frontend, 0) else { return false };
    backend.endpoint_id == at.endpoint_id && backend_port_be(&frontend, &backend, at.port_be) == at.port_be
}

/// Records a later segment of an outbound connection. The peer's segments pass through netfilter and are not seen.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn refresh<W: Width, T: TablesOf<W>>(
    t: &T,
    key: &FlowKey<W::Addr>,
    entry: &Conntrack<W::Addr>,
    segment: Segment,
) {
    let (state, now) = (state::after_reply(entry, key.proto, segment), t.cached_tick());
    if state != entry.state || now != entry.last_seen_tick {
        Addresses::<W>::update_conntrack(t, key, &Conntrack { state, last_seen_tick: now, ..*entry });
    }
}

/// Whether the entry waits for a reply that arrives at the published port.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn awaits_reply<A>(entry: &Conntrack<A>) -> bool {
    (entry.flags & CONNTRACK_KEEPS_PORT != 0) & state::is(entry.state, FlowState::New)
}
