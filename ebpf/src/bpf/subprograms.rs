//! The programs that parse, decide and forward in three global functions; see [`remuda_ebpf::parsed`].
//!
//! The kernel verifies a global function once, without the state of its caller. The stacks of a caller and its callee must
//! fit into 512 bytes together, so the main function only calls the three in turn and makes the tail calls.

use crate::bpf::{
    fib::TC_ACT_SHOT,
    log,
    maps::Maps,
    scratch::{self, Deferral},
    skb::Skb,
};
use aya_ebpf::bindings::__sk_buff;
use remuda_abi::{counter::DropReason, stage::Stage};
use remuda_ebpf::{
    Arrival, Undecided, hook::Hook, ipv6::V6, parsed::Parsed, stages, tables::Tables, verdict::Verdict, width::V4,
};

/// A function returns a kernel code, this if it has left a packet for the next function, or [`FIRST_STAGE`] plus an index.
const PARSED: i32 = 0x80;
const FIRST_STAGE: i32 = 0x100;

macro_rules! subprograms {
    ($($parsed:ty: $decide:ident, $forward:ident { $($stage:ident: $parse:ident = $function:ident,)* })*) => {
        $(
            $(
                #[unsafe(no_mangle)]
                #[inline(never)]
                extern "C" fn $parse(skb: *mut __sk_buff) -> i32 {
                    if const { !Stage::$stage.is_policy() } {
                        clear_registers();
                    }
                    let mut p = Skb(skb, Some(Deferral::of::<$parsed>()));
                    let verdict = stages::$function(&mut p, &Maps);
                    if p.1.as_ref().is_some_and(|deferral| deferral.has_packet) { PARSED } else { encode(&mut p, verdict) }
                }
            )*

            #[unsafe(no_mangle)]
            #[inline(never)]
            extern "C" fn $decide() -> i32 {
                decide::<$parsed>()
            }

            #[unsafe(no_mangle)]
            #[inline(never)]
            extern "C" fn $forward(skb: *mut __sk_buff) -> i32 {
                forward::<$parsed>(skb)
            }
        )*

        /// Whether [`run`] runs this stage. The others are one function.
        #[inline(always)]
        pub const fn has(stage: Stage) -> bool {
            matches!(stage, $($(Stage::$stage)|*)|*)
        }

        #[inline(always)]
        fn call(stage: Stage, skb: *mut __sk_buff) -> i32 {
            match stage {
                $($(Stage::$stage => {
                    let mut code = $parse(skb);
                    if code == PARSED {
                        code = $decide();
                    }
                    if code == PARSED { $forward(skb) } else { code }
                })*)*
                _ => TC_ACT_SHOT,
            }
        }
    };
}

subprograms! {
    Arrival<V4>: track_flow, serve_flow {
        UplinkIngress: parse_ingress = uplink_ingress,
        UplinkRare: parse_rare = uplink_rare,
        UplinkAsked: parse_asked = uplink_asked,
        UplinkSource: parse_source = uplink_source,
        UplinkGuarded: parse_guarded = uplink_guarded,
    }
    Arrival<V6>: track_flow_v6, serve_flow_v6 {
        UplinkIngressV6: parse_ingress_v6 = uplink_ingress_v6,
        OutsideRareV6: parse_outside_rare_v6 = outside_rare_v6,
        HandedV6: parse_handed_v6 = handed_v6,
        HandedRareV6: parse_handed_rare_v6 = handed_rare_v6,
    }
    Undecided<V4>: evaluate_policy, enforce_policy {
        PolicyDecide: parse_policy = policy_decide,
    }
    Undecided<V6>: evaluate_policy_v6, enforce_policy_v6 {
        PolicyDecideV6: parse_policy_v6 = policy_decide_v6,
    }
}

/// VERIFIER: LLVM may copy the unused payload of an enum from a register that was never written, which the kernel rejects.
#[inline(always)]
fn clear_registers() {
    // SAFETY: it writes only the registers that it declares.
    unsafe {
        core::arch::asm!("r6 = 0", "r7 = 0", "r8 = 0", "r9 = 0", out("r6") _, out("r7") _, out("r8") _, out("r9") _, options(nomem, nostack))
    }
}

/// The main function of a stage that [`has`] global functions.
#[inline(always)]
pub fn run(p: &mut Skb, stage: Stage) -> i32 {
    let mut code = call(stage, p.0);
    if code >= FIRST_STAGE {
        let index = (code - FIRST_STAGE) as u32;
        jump_to::<{ Stage::PolicyCheck.index() }>(p, index);
        jump_to::<{ Stage::NativeReceive.index() }>(p, index);
        jump_to::<{ Stage::SendOverV6.index() }>(p, index);
        jump_to::<{ Stage::PolicyCheckV6.index() }>(p, index);
        jump_to::<{ Stage::NativeReceiveV6.index() }>(p, index);
        // SAFETY: `encode` made the code from a stage.
        code = p.hand_to(unsafe { core::mem::transmute::<u32, Stage>(index) });
    }
    log::end_tc(p.0, code)
}

/// Most packets of a host with policy, native routing or an IPv6 tunnel take one of these stages, and a direct jump is faster.
#[inline(always)]
fn jump_to<const STAGE: u32>(p: &mut Skb, index: u32) {
    if index == STAGE {
        p.jump::<STAGE>();
    }
}

#[inline(always)]
fn decide<P: Parsed<Maps>>() -> i32 {
    let (Some(cell), Some(host)) = (scratch::cell::<P, P::Decision>(), Maps.host()) else { return TC_ACT_SHOT };
    // SAFETY: this CPU's cell, in which the previous function has left a `P`.
    unsafe { (*cell).decision.write((*cell).parsed.decide(&Maps, host)) };
    PARSED
}

#[inline(always)]
fn forward<P: Parsed<Maps>>(skb: *mut __sk_buff) -> i32 {
    let (Some(cell), Some(host)) = (scratch::cell::<P, P::Decision>(), Maps.host()) else { return TC_ACT_SHOT };
    // SAFETY: this CPU's cell, in which the previous functions have left both values.
    let (parsed, decision) = unsafe { (&(*cell).parsed, (*cell).decision.assume_init_ref()) };
    let mut p = Skb(skb, Some(Deferral::of::<()>()));
    match stages::forward(parsed, decision, &mut p, &Maps, host) {
        // The sample of a denied packet names the rule.
        Verdict::Drop(reason @ (DropReason::PolicyIngress | DropReason::PolicyEgress)) => {
            p.drop_by_rule(reason, p.target())
        }
        verdict => encode(&mut p, verdict),
    }
}

/// A tail call from a global function would return to the main function, so that makes it instead.
#[inline(always)]
fn encode(p: &mut Skb, verdict: Verdict) -> i32 {
    match verdict {
        Verdict::Stage(stage) => FIRST_STAGE + stage.index() as i32,
        Verdict::Leave(next_hop) if next_hop.is_over_ipv6() => FIRST_STAGE + Stage::SendOverV6.index() as i32,
        verdict => p.apply(verdict),
    }
}
