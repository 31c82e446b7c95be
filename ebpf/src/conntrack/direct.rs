//! Flows that reach a backend in the host's network directly, with the tuple of an earlier flow through a published port.

use crate::{
    conntrack::{key_of, outbound, state},
    packet::{
        hook::Hook,
        parse::{self, Flow},
        width::Width,
    },
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    flow::{CONNTRACK_UNTRANSLATED, Conntrack, FlowKey, FlowState, KEY_REPLY},
    host::{HOST_HAS_HOST_BACKENDS, Host},
};

/// Ends the translation of the replies to a packet that goes to the host's stack unchanged, unless they belong to an
/// open connection. If the earlier flow continues, it gets another client port.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn reclaim<W: Width, H: Hook, T: TablesOf<W>>(p: &H, t: &T, host: &Host, flow: &Flow<W>) {
    if host.flags & HOST_HAS_HOST_BACKENDS == 0 || !flow.is_plain() || flow.ip.dst_be != W::of_host(host) {
        return;
    }
    let is_tcp = flow.ip.proto == PROTO_TCP;
    if is_tcp && !parse::segment(p, flow).is_ok_and(outbound::opens) {
        return;
    }
    let key = FlowKey {
        src_be: flow.ip.dst_be,
        dst_be: flow.ip.src_be,
        src_port_be: flow.dst_port_be(),
        dst_port_be: flow.src_port_be(),
        ..key_of(host.vni, flow, KEY_REPLY)
    };
    if let Some(entry) = Addresses::<W>::conntrack(t, &key)
        && entry.is_translated()
        && !(is_tcp && state::is(entry.state, FlowState::Established))
    {
        let entry = Conntrack::untranslated(&key, host.node_id, CONNTRACK_UNTRANSLATED, t.tick());
        Addresses::<W>::update_conntrack(t, &key, &entry);
    }
}
