//! The flow of a packet, as policy tracks it.

use crate::{
    conntrack::fragment,
    packet::{
        ETH_BYTES, IcmpHeader, Packet, TCP_ACK, TCP_FIN, TCP_RST, TCP_SYN,
        hook::Hook,
        parse::{self, Flow},
        width::Width,
    },
    tables::{PolicyFlows, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::{Counter, DropReason},
    netpolicy::{
        FLOW_CLOSED, FLOW_ESTABLISHED, FLOW_FIN, FLOW_IDLE_TICKS, FLOW_SECOND_IS_CLIENT, PolicyFlow, PolicyFlowKey,
    },
};

/// Parses a packet that an earlier program has validated. A later fragment gets the ports of the first.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn read<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T, vni: u32) -> Result<Flow<W>, DropReason> {
    p.pull(W::HEADERS_BYTES);
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    if !flow.is_plain() {
        parse::unfold(p, ETH_BYTES, &mut flow)?;
        fragment::follow(t, vni, &mut flow)?;
    }
    Ok(flow)
}

/// The key of a flow, and [`FLOW_SECOND_IS_CLIENT`] if the packet's source is the key's second end.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn key_of<W: Width>(flow: &Flow<W>) -> (PolicyFlowKey<W::Addr>, u32) {
    let end = |ip_be, port_be: u16| u64::from(W::fold(ip_be)) << 16 | u64::from(port_be);
    let (src_be, dst_be, proto) = (flow.ip.src_be, flow.ip.dst_be, u32::from(flow.ip.proto));
    if end(src_be, flow.src_port_be()) <= end(dst_be, flow.dst_port_be()) {
        return (PolicyFlowKey { first_be: src_be, second_be: dst_be, ports_be: flow.ports_be, proto }, 0);
    }
    let ports_be = flow.ports_be.rotate_left(16);
    (PolicyFlowKey { first_be: dst_be, second_be: src_be, ports_be, proto }, FLOW_SECOND_IS_CLIENT)
}

/// Whether the packet is evaluated even if its flow is known: a SYN, or any ICMP message but an echo reply.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn is_opening<W: Width, H: Hook>(p: &H, flow: &Flow<W>) -> Result<bool, DropReason> {
    if flow.ip.proto == W::ICMP && !flow.ip.is_later_fragment {
        return Ok(p.at::<IcmpHeader>(flow.l4)?.kind != W::MESSAGES.echo_reply);
    }
    Ok(parse::segment(p, flow)?.flags & (TCP_SYN | TCP_ACK) == TCP_SYN)
}

/// The flags that a packet adds to the entry of its flow. `side` is that of [`key_of`].
///
/// VERIFIER: arithmetic, because each branch would repeat the rest of the program.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn progress(tcp_flags: u8, side: u32) -> u32 {
    let flags = u32::from(tcp_flags & (TCP_FIN | TCP_SYN | TCP_RST));
    let (fin, reset, plain) = (flags & u32::from(TCP_FIN), flags / u32::from(TCP_RST), flags.wrapping_sub(1) >> 31);
    (fin * FLOW_FIN) << side | (reset * FLOW_CLOSED) | (plain * FLOW_ESTABLISHED)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn store<W: Width, T: TablesOf<W> + PolicyFlows<W>>(
    t: &T,
    key: &PolicyFlowKey<W::Addr>,
    entry: &PolicyFlow,
) {
    if !PolicyFlows::<W>::set_policy_flow(t, key, entry) {
        t.count(Counter::FlowInsertFailed);
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn is_alive(entry: &PolicyFlow, proto: u8, now_tick: u32) -> bool {
    // Another CPU may have stored a later tick, so the difference is signed.
    proto == PROTO_TCP || now_tick.wrapping_sub(entry.seen_tick) as i32 <= FLOW_IDLE_TICKS as i32
}
