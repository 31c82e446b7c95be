//! Divides the connections to a published port between its frontend and another program of the host.
//!
//! The ingress host does not track flows, so it cannot tell whose connection a segment belongs to. During a handover it
//! therefore records the owner of each connection that it sees.

use crate::{
    packet::{TCP_FIN, TCP_RST, TCP_SYN, parse::Flow, width::Width},
    tables::Tables,
};
use remuda_abi::{
    addr::PROTO_TCP,
    frontend::{FRONTEND_HANDOVER, FRONTEND_NEW_TO_HOST, FRONTEND_UNKNOWN_TO_HOST, Frontend},
    handover::HandoverKey,
};

#[cfg_attr(target_arch = "bpf", inline(always))]
fn key<W: Width>(flow: &Flow<W>) -> HandoverKey {
    let addresses = W::fold(flow.ip.src_be) ^ W::fold(flow.ip.dst_be).wrapping_mul(0x9e37_79b9).rotate_left(16);
    HandoverKey { addresses, src_port_be: flow.src_port_be(), dst_port_be: flow.dst_port_be() }
}

/// Whether [`record`] must see this packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_recorded<W: Width>(frontend: &Frontend, flow: &Flow<W>) -> bool {
    frontend.flags & FRONTEND_HANDOVER != 0 && flow.ip.proto == PROTO_TCP
}

/// Records the owner of a segment's connection. An older connection is recorded too, so it keeps its owner if the
/// handover is reversed.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn record<W: Width, T: Tables>(t: &T, frontend: &Frontend, flow: &Flow<W>, tcp_flags: u8) {
    let key = key(flow);
    let is_syn = tcp_flags & TCP_SYN != 0;
    let known = if is_syn { None } else { t.is_of_host(&key) };
    let flag = if is_syn { FRONTEND_NEW_TO_HOST } else { FRONTEND_UNKNOWN_TO_HOST };
    let is_of_host = known.unwrap_or(frontend.flags & flag != 0);
    if tcp_flags & (TCP_FIN | TCP_RST) != 0 {
        t.set_closed(&key, is_of_host);
    } else if known.is_some() {
        t.keep_open(&key);
    } else {
        t.set_of_host(&key, is_of_host);
    }
}

/// Whether the flow belongs to the other program.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_for_host<W: Width, T: Tables>(t: &T, frontend: &Frontend, flow: &Flow<W>) -> bool {
    if !is_recorded(frontend, flow) {
        return frontend.flags & FRONTEND_NEW_TO_HOST != 0;
    }
    t.is_of_host(&key(flow)).unwrap_or(frontend.flags & FRONTEND_UNKNOWN_TO_HOST != 0)
}
