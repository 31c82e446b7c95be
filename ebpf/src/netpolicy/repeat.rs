//! Allows a TCP connection without the rules if they have just allowed one from the same client to the same server and port.

use crate::{
    netpolicy::{
        flow,
        handoff::REPEATABLE,
        judge::{self, Connection},
    },
    packet::{hook::Hook, parse::Flow, width::Width},
    tables::{Addresses, PolicyFlows, PolicyTables, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    host::Host,
    netpolicy::{PROTO_VERDICT, PolicyFlow, PolicyFlowKey},
};

/// Call it for a SYN whose ruling depends only on the identities of both ends and on the port.
///
/// VERIFIER: the stage that evaluates the rules has no room on its stack to write the cache, so the next stage does.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn offer<H: Hook, T: PolicyTables>(p: &mut H, t: &T, epoch: u32, is_client_local: bool) {
    t.leave_verdict([epoch, u32::from(is_client_local)]);
    p.set_note(p.note() | REPEATABLE);
}

/// Caches the verdict of [`offer`], under the epoch in which it was reached.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn remember<W: Width, T: TablesOf<W> + PolicyFlows<W>>(t: &T, syn: &Flow<W>) {
    if let Some([epoch, is_client_local]) = t.left_verdict() {
        PolicyFlows::<W>::cache_flow(t, &key_of(syn), epoch, is_client_local);
    }
}

/// Whether the packet, which opens a flow and is not known to be for a published port, is allowed. If so, the flow is stored.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn allows<W: Width, T: TablesOf<W> + PolicyFlows<W>>(t: &T, host: &Host, syn: &Flow<W>, epoch: u32) -> bool {
    if syn.ip.proto != PROTO_TCP {
        return false;
    }
    let Some(is_client_local) = PolicyFlows::<W>::cached_flow(t, &key_of(syn), epoch) else { return false };
    // If the connection is translated per packet, its client may have dialled a published port, where other rules apply.
    if is_client_local != 0
        && Addresses::<W>::local(t, host.vni, syn.ip.src_be).is_none_or(|client| t.has_vip_flows(client.id))
        && Addresses::<W>::vip_flow(t, &judge::reply_key(host, &Connection::of(syn, false, false))).is_some()
    {
        return false;
    }
    let (key, side) = flow::key_of(syn);
    flow::store::<W, T>(t, &key, &PolicyFlow { epoch, seen_tick: t.policy_tick(), flags: side });
    true
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn key_of<W: Width>(syn: &Flow<W>) -> PolicyFlowKey<W::Addr> {
    let ports_be = u32::from(syn.dst_port_be());
    PolicyFlowKey { first_be: syn.ip.src_be, second_be: syn.ip.dst_be, ports_be, proto: PROTO_VERDICT }
}
