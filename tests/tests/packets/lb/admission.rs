//! Floods are held to their budget; what has begun goes on.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::counter::{Counter, DropReason};

/// A flow costs four seconds, a burst is a quarter of one: the first is admitted, no other in this test.
const DEAR_NS: u32 = 4_000_000_000;

/// Budgets are per CPU, so a test that moves to another one would get a fresh budget.
pub(super) fn stay_on_this_cpu() {
    let mut cpus = nix::sched::CpuSet::new();
    cpus.set(nix::sched::sched_getcpu().unwrap()).unwrap();
    nix::sched::sched_setaffinity(nix::unistd::Pid::from_raw(0), &cpus).unwrap();
}

#[test]
fn an_endpoint_over_its_budget_begins_no_flow_and_keeps_those_it_has() {
    let mut d = Datapath::load();
    stay_on_this_cpu();
    d.change(|m| m.host.endpoint_flow_cost_ns = DEAR_NS);
    let (c1, c2) = (d.at.c1, d.at.c2);
    let first = || tcp(C1, 40_000, VIP_C2, 80).flags(0x02).bytes();
    d.from(c1, first()).verdict(REDIRECTED);
    for port in 40_001..40_005 {
        d.from(c1, tcp(C1, port, VIP_C2, 80).flags(0x02).bytes()).dropped(DropReason::EndpointFloods);
    }
    d.from(c1, tcp(C1, 40_000, VIP_C2, 80).flags(0x10).bytes()).verdict(REDIRECTED);
    // Its neighbour has a budget of its own.
    d.from(c2, tcp(C2, 40_000, VIP_C1, 80).flags(0x02).bytes()).verdict(REDIRECTED);
}

#[test]
fn a_flooded_frontend_begins_no_flow_keeps_those_it_has_and_harms_no_other() {
    let mut d = Datapath::load();
    stay_on_this_cpu();
    d.change(|m| m.host.frontend_flow_cost_ns = DEAR_NS);
    let syn = |port, at| tcp(OUTSIDE, port, H1, at).flags(0x02).bytes();
    d.arrives(syn(50_000, AT_C1)).verdict(REDIRECTED);
    for port in 50_001..50_005 {
        d.arrives(syn(port, AT_C1)).dropped(DropReason::FrontendFlooded);
    }
    d.arrives(tcp(OUTSIDE, 50_000, H1, AT_C1).flags(0x10).bytes()).verdict(REDIRECTED);
    d.arrives(udp(OUTSIDE, 50_000, H1, AT_C1).bytes()).verdict(REDIRECTED);
    d.arrives(udp(OUTSIDE, 50_001, H1, AT_C1).bytes()).dropped(DropReason::FrontendFlooded);
}

#[test]
fn without_a_limit_nobody_is_refused() {
    let mut d = Datapath::load();
    for port in 50_000..50_100 {
        d.arrives(tcp(OUTSIDE, port, H1, AT_C1).flags(0x02).bytes()).counters([
            Counter::FlowsCreated,
            Counter::PublishedLocal,
            Counter::Delivered,
        ]);
    }
}
