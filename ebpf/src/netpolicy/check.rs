//! The stage that forwards the packets of allowed flows. Its cost does not depend on the number of rules.

use crate::{
    icmp,
    lb::vip,
    netpolicy::{
        flow,
        handoff::{self, ACTION_MASK, PASSED, PUBLISHED, REPEATABLE},
        repeat,
    },
    overlay::{
        delivery::to_host_stack,
        native,
        tunnel::{self, Outer},
    },
    packet::{
        hook::Hook,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::Width,
    },
    tables::{PolicyFlows, TablesOf},
};
use remuda_abi::{
    addr::Mac,
    counter::{Counter, DropReason},
    host::Host,
    netpolicy::{FLOW_ESTABLISHED, FLOW_PUBLISHED, FLOW_SECOND_IS_CLIENT, PolicyFlow, PolicyFlowKey},
    tunnel::{Kind, Label},
};

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn run<W: Width, H: Hook, T: TablesOf<W> + PolicyFlows<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let mut flow = flow::read::<W, H, T>(p, t, host.vni)?;
    let mut note = p.note();
    if note & PASSED == 0 {
        let decide = Stop::Stage(handoff::decide_stage::<W>());
        let epoch = t.policy_epoch();
        if flow::is_opening(p, &flow)? {
            if note & PUBLISHED != 0 || !repeat::allows(t, host, &flow, epoch) {
                return Err(decide);
            }
        } else {
            let (key, side) = flow::key_of(&flow);
            let progress = flow::progress(parse::segment(p, &flow)?.flags, side);
            // A segment that opens or closes a connection must reach its entry.
            let cached =
                if progress == FLOW_ESTABLISHED { PolicyFlows::<W>::cached_flow(t, &key, epoch) } else { None };
            let flags = match cached {
                Some(flags) => flags,
                None => stored::<W, T>(t, &key, epoch, progress).ok_or(decide)?,
            };
            if flags & (FLOW_PUBLISHED | FLOW_SECOND_IS_CLIENT) == FLOW_PUBLISHED | side {
                note |= PUBLISHED;
            }
        }
    } else if note & REPEATABLE != 0 {
        repeat::remember(t, &flow);
    }
    forward(p, t, host, &mut flow, note)
}

/// The flags of a flow that is allowed in this epoch and has not expired. The flow is marked as used, and cached.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn stored<W: Width, T: TablesOf<W> + PolicyFlows<W>>(
    t: &T,
    key: &PolicyFlowKey<W::Addr>,
    epoch: u32,
    progress: u32,
) -> Option<u32> {
    let entry = PolicyFlows::<W>::policy_flow(t, key).filter(|entry| entry.epoch == epoch)?;
    let (seen_tick, flags) = (t.policy_tick(), entry.flags | progress);
    if (entry.seen_tick != seen_tick) | (entry.flags != flags) {
        if !flow::is_alive(&entry, key.proto as u8, seen_tick) {
            return None;
        }
        PolicyFlows::<W>::update_policy_flow(t, key, &PolicyFlow { epoch, seen_tick, flags });
    }
    if progress == FLOW_ESTABLISHED {
        PolicyFlows::<W>::cache_flow(t, key, epoch, flags);
    }
    Some(flags)
}

/// Does what the main program would have done without policy.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn forward<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
    note: u32,
) -> Result<Verdict, Stop> {
    let action = note & ACTION_MASK;
    if action == handoff::TO_NODE {
        // Only the tunnel's label can tell the receiver that the client dialled a published port.
        if native::is_on(host) && note & PUBLISHED == 0 {
            return Ok(native::to_sender::<W, H>(p, p.target()));
        }
        let outer = Outer {
            dst_underlay_ip_be: p.target(),
            ingress_node_id: 0,
            label: Label::new(Kind::Overlay, note & PUBLISHED),
            previous: Mac { hi: 0, lo: 0, pad: 0 },
            entropy: flow.hash(host.hash_seed),
        };
        return Ok(Verdict::Leave(tunnel::push::<W, H, T>(p, t, host, &outer)?));
    }
    if action == handoff::ANSWER_PING {
        icmp::echo(p, flow)?;
        t.count(Counter::PingAnswered);
        return Ok(Verdict::Answer);
    }
    if action <= handoff::TO_HOST_ENDPOINT {
        vip::untranslate(p, t, host, note >> handoff::ENDPOINT_ID_SHIFT, flow)?;
    }
    if action != handoff::TO_ENDPOINT {
        return to_host_stack(p, t, host);
    }
    t.count(Counter::Delivered);
    Ok(Verdict::Endpoint { ifindex: p.target() })
}
