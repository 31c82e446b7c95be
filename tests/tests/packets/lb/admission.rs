//! Floods are held to their budget; what has begun goes on.

use crate::{datapath::*, frame::*, frame6::*, world::*};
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
fn a_connection_that_reuses_the_ports_of_a_closed_one_counts_against_the_budget() {
    let mut d = Datapath::load();
    stay_on_this_cpu();
    d.change(|m| m.host.frontend_flow_cost_ns = DEAR_NS);
    let segment = |flags| tcp(OUTSIDE, 50_000, H1, AT_C1).flags(flags).bytes();
    // A SYN, its retransmission, and a reset.
    for flags in [0x02, 0x02, 0x04] {
        d.arrives(segment(flags)).verdict(REDIRECTED);
    }
    d.arrives(segment(0x02)).dropped(DropReason::FrontendFlooded);
    d.change(|m| m.host.frontend_flow_cost_ns = 0);
    d.arrives(segment(0x02)).verdict(REDIRECTED);
}

/// Repeats `attempt` in the kernel until it is dropped, which a slow machine only delays. Returns the number of admitted ones.
fn exhaust(d: &mut Datapath, reason: DropReason, attempt: impl Fn(u16) -> Vec<u8>) -> u16 {
    (0..10_000).find(|n| is_dropped(d, &attempt(50_000 + n), reason)).expect("the limit applies")
}

/// The library's clock is too coarse for these limits, so only the kernel runs.
fn is_dropped(d: &mut Datapath, packet: &[u8], reason: DropReason) -> bool {
    let outcome = d
        .in_kernel(remuda_abi::names::program::UPLINK_INGRESS, packet, Entry { ifindex: d.at.uplink, mark: 0 })
        .unwrap();
    assert_eq!(outcome.code == DROPPED, outcome.counters.contains_key(reason.name()), "{:?}", outcome.counters);
    outcome.code == DROPPED
}

#[test]
fn a_client_that_has_used_up_a_ports_budget_leaves_room_for_others() {
    let mut d = Datapath::load();
    stay_on_this_cpu();
    d.change(|m| m.host.frontend_flow_cost_ns = remuda_abi::admission::cost_ns(40));
    let syn = |last, port| tcp([198, 51, 100, last], port, H1, AT_C1).flags(0x02).bytes();
    exhaust(&mut d, DropReason::FrontendFlooded, |port| syn(7, port));
    assert!(!is_dropped(&mut d, &syn(8, 50_000), DropReason::FrontendFlooded));
}

#[test]
fn client_rate_limits_each_address_and_ipv6_subnet_but_no_open_flow() {
    let mut d = Datapath::load();
    d.change(|m| m.frontends.values_mut().for_each(|frontend| frontend.client_rate = 3));
    let limited = DropReason::ClientRate;
    let to_remote = |client, port, flags| tcp(client, port, H1, AT_H2).flags(flags).bytes();
    assert!(exhaust(&mut d, limited, |port| to_remote(OUTSIDE, port, 0x02)) >= 3);
    assert!(!is_dropped(&mut d, &to_remote(STRANGER, 50_000, 0x02), limited));
    d.arrives(to_remote(OUTSIDE, 50_000, 0x10)).verdict(REDIRECTED);
    d.meets_xdp(to_remote(OUTSIDE, 50_000, 0x10)).verdict(XDP_TRANSMITTED);
    d.meets_xdp(to_remote(OUTSIDE, 50_000, 0x02)).verdict(XDP_PASSED).untouched();

    let datagram = |port| udp(OUTSIDE, port, H1, AT_C1).bytes();
    assert!(exhaust(&mut d, limited, datagram) >= 3);
    assert!(!is_dropped(&mut d, &datagram(50_000), limited));

    let from = |byte: usize, n: u16| {
        let mut client = OUTSIDE6;
        client[byte..byte + 2].copy_from_slice(&n.to_be_bytes());
        tcp6(client, 50_000, H1_6, AT_H2).flags(0x02).bytes()
    };
    assert!(exhaust(&mut d, limited, |n| from(14, n)) >= 3);
    assert!((1..20).all(|subnet| !is_dropped(&mut d, &from(6, subnet), limited)));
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
