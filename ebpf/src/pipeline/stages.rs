//! Programs that others hand a packet to by tail call, one function each, and the end that all programs have.

use crate::{
    dns,
    icmp::refuse,
    netpolicy::{check, decide},
    overlay::tunnel6,
    packet::{
        ETH_IPV4,
        hook::Hook,
        ipv6::V6,
        verdict::{Stop, Verdict},
        width::{V4, Width},
    },
    parsed::Parsed,
    pipeline::{self, chance, control, guarded, l3, native_stages, rare, split, uplink},
    tables::Tables,
};
use remuda_abi::{counter::DropReason, host::Host, stage::Stage, tunnel::NAT_REPLY_MARK};

pub use pipeline::uplink_ingress;

macro_rules! define {
    ($($(#[$doc:meta])* $stage:ident = $index:literal, $program:ident, $constant:ident, $flags:tt;)*) => {
        /// The program a packet is handed to by [`Verdict::Stage`]; it reads the packet afresh.
        #[cfg_attr(target_arch = "bpf", inline(always))]
        pub fn stage<H: Hook, T: Tables>(stage: Stage, p: &mut H, t: &T) -> Verdict {
            match stage {
                $(Stage::$stage => $program(p, t),)*
            }
        }
    };
}
remuda_abi::stage_table!(define);

/// Gives a tunnel packet an outer IPv6 header.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn send_over_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = tunnel6::send(p, t);
    conclude6(p, t, outcome)
}

/// Gives a tunnel packet that arrived over IPv6 an outer IPv4 header.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn receive_over_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = tunnel6::receive(p, t);
    conclude6(p, t, outcome)
}

/// Forwards a packet whose flow network policy has allowed.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn policy_check<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = check::run::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn policy_check_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = check::run::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// Evaluates network policy. After a denial, [`Hook::target`] is the deciding rule.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn policy_decide<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = decide::run::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn policy_decide_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = decide::run::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// Sends an endpoint's packet to another host, without the tunnel if that path is verified.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn native_send<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = native_stages::send::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn native_send_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = native_stages::send::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// Checks and delivers a packet that arrived without the tunnel.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn native_receive<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = native_stages::receive::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn native_receive_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = native_stages::receive::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// What an endpoint seldom sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn endpoint_rare<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::from_endpoint::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
/// ... of IPv6.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn endpoint_rare_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::from_endpoint::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// Sends an endpoint's direct packet that has the ports of a translated flow.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn port_conflict<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::port_conflict::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn port_conflict_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::port_conflict::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// What the underlay seldom sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_rare<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::from_uplink::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
/// ... of IPv6, as it is or in a tunnel packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_rare_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::from_uplink::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}
/// The part of [`uplink_rare_v6`] for packets that are not in the tunnel.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn outside_rare_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let Some(host) = t.host() else { return Verdict::Next };
    let outcome = rare::from_outside::<V6, H, T>(p, t, host);
    conclude6(p, t, outcome)
}

/// Puts fragments from outside in order.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn reorder<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    // The next stage finds the same error.
    let _ = rare::reorder::<V4, H, T>(p, t);
    Verdict::Stage(Stage::UplinkRare)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn reorder_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let _ = rare::reorder::<V6, H, T>(p, t);
    Verdict::Stage(Stage::OutsideRareV6)
}

/// What this host seldom sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_egress_rare<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::leaves::<V4, H, T>(p, t);
    let verdict = conclude_leaving(p, t, outcome);
    l3::finish_leaving(p, verdict)
}

/// ICMP from an endpoint.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn endpoint_icmp<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = control::from_endpoint::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
/// ICMPv6 and neighbour discovery.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn endpoint_icmp_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = control::from_endpoint6(p, t);
    conclude6(p, t, outcome)
}

/// ICMP from the underlay.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_icmp<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = control::from_uplink::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
/// ICMPv6 from the underlay.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_icmp_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = control::from_uplink::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// Fragments an IPv4 packet that does not fit the tunnel, or else rejects it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn oversized<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    match split::datagram(p, t, p.note() & refuse::LEAVING != 0) {
        Ok(verdict) => verdict,
        Err(_) => {
            t.count_drop(DropReason::TooBig);
            Verdict::Stage(Stage::Refuse)
        }
    }
}

/// What the packet that is to be refused was dropped for.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn refused_for<H: Hook>(p: &H) -> DropReason {
    refuse::reason(p)
}

/// The answer to what was dropped, and counted.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn refuse<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    refuse::answer::<V4, H, T>(p, t)
}
/// ... of IPv6.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn refuse_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    refuse::answer::<V6, H, T>(p, t)
}

/// What the underlay sends of flows that are not known for sure.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_chance<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = chance::asks::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
/// ... of IPv6.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_chance_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = chance::asks::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// ... after the backends' sockets have been asked.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_asked<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = chance::asked(p, t);
    conclude(p, t, outcome)
}

/// To a published port whose clients are told by their address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_source<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = uplink::arrives_by_source(p, t);
    conclude(p, t, outcome)
}

/// To a published port that does not take every packet addressed to it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_guarded<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = guarded::arrives::<V4, H, T>(p, t);
    conclude(p, t, outcome)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_guarded_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = guarded::arrives::<V6, H, T>(p, t);
    conclude6(p, t, outcome)
}

/// A query to the name server.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn endpoint_dns<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = dns::asked(p, t);
    conclude(p, t, outcome)
}

/// IPv6 from an endpoint.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn endpoint_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = pipeline::from_endpoint6(p, t);
    conclude6(p, t, outcome)
}

/// IPv6 from the underlay.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_ingress_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = uplink::arrives6(p, t);
    conclude6(p, t, outcome)
}

/// IPv6 on its way out of a host with host-network backends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_egress_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = rare::leaves::<V6, H, T>(p, t);
    let verdict = conclude_with::<V6, H, T>(p, t, outcome, refuse::LEAVING);
    l3::finish_leaving(p, verdict)
}

/// IPv6 in a tunnel packet: kinds overlay and reply.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn tunnel_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = uplink::tunnel6(p, t);
    conclude6(p, t, outcome)
}

/// ... and kind ingress.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn handed_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = uplink::handed6(p, t);
    conclude6(p, t, outcome)
}
/// ... with extension headers, or a part of one.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn handed_rare_v6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = uplink::handed_rare6(p, t);
    conclude6(p, t, outcome)
}

/// The last part of a program whose hook has deferred a packet.
#[doc(hidden)]
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn forward<P: Parsed<T>, H: Hook, T: Tables>(
    parsed: &P,
    decision: &P::Decision,
    p: &mut H,
    t: &T,
    host: &Host,
) -> Verdict {
    let outcome = parsed.forward(decision, p, t, host);
    conclude_with::<P::Width, H, T>(p, t, outcome, 0)
}

/// The one place where drops are counted. Who should hear of one is answered by another stage.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn conclude<H: Hook, T: Tables>(p: &mut H, t: &T, outcome: Result<Verdict, Stop>) -> Verdict {
    conclude_with::<V4, H, T>(p, t, outcome, 0)
}
/// ... for what this host itself sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn conclude_leaving<H: Hook, T: Tables>(p: &mut H, t: &T, outcome: Result<Verdict, Stop>) -> Verdict {
    conclude_with::<V4, H, T>(p, t, outcome, refuse::LEAVING)
}
/// ... for IPv6.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn conclude6<H: Hook, T: Tables>(p: &mut H, t: &T, outcome: Result<Verdict, Stop>) -> Verdict {
    conclude_with::<V6, H, T>(p, t, outcome, 0)
}
#[cfg_attr(target_arch = "bpf", inline(always))]
fn conclude_with<W: Width, H: Hook, T: Tables>(p: &mut H, t: &T, outcome: Result<Verdict, Stop>, note: u32) -> Verdict {
    match outcome {
        Ok(v) => v,
        Err(Stop::Pass) => Verdict::Next,
        Err(Stop::Stage(stage)) => Verdict::Stage(stage),
        // On a bridge, br_netfilter translates the reply to a container's outbound flow before the hook sees it.
        Err(Stop::Drop(DropReason::OutsideToOverlay)) if p.mark() == NAT_REPLY_MARK => Verdict::Next,
        Err(Stop::Drop(DropReason::TooBig)) if W::ETHER_TYPE == ETH_IPV4 => {
            p.set_note(note | DropReason::TooBig as u32);
            Verdict::Stage(Stage::Oversized)
        }
        Err(Stop::Drop(r)) => {
            t.count_drop(r);
            if refuse::is_answered(r) {
                p.set_note(note | r as u32);
                return Verdict::Stage(W::STAGES.refuse);
            }
            Verdict::Drop(r)
        }
    }
}
