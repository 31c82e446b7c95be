//! What policy adds to a packet, by `BPF_PROG_TEST_RUN`. `cargo xtask bench policy` collects the figures.

use super::*;
use aya::programs::{SchedClassifier, TestRun as _, TestRunOptions};
use remuda_abi::{addr::GATEWAY_MAC, counter::Counter, names::program};
use remuda_tests::figure::figure;

const REPEATS: u32 = 5000;
const CALLS: u32 = 20;
/// The kernel encapsulates a packet only once, so those packets are run one at a time.
const SINGLE_RUNS: usize = 3001;
/// In `struct __sk_buff`.
const IFINDEX_AT: usize = 40;

/// C1 may reach C2 and ON_H2 on port 80. Each further rule has its own peer and port.
pub(super) fn with_rules(count: u32) -> Assignment {
    let rules = |peers: &[u32]| (1..count).map(|n| allow(&[100 + n], 1000 + n)).chain([allow(peers, 80)]).collect();
    assignment(vec![only(ONE, true, rules(&[TWO, REMOTE])), only(TWO, false, rules(&[ONE, REMOTE]))])
}

pub(super) fn context(ifindex: u32) -> [u8; IFINDEX_AT + 4] {
    let mut context = [0; IFINDEX_AT + 4];
    context[IFINDEX_AT..].copy_from_slice(&ifindex.to_ne_bytes());
    context
}

/// The mean duration of `repeat` runs, in nanoseconds.
fn run(d: &Datapath, hook: (&str, u32), packet: &[u8], repeat: u32) -> f64 {
    run_in(&d.ebpf, hook, packet, repeat, REDIRECTED)
}

/// The same for a program of any object, which must return `code`.
pub(super) fn run_in(object: &aya::Ebpf, (name, ifindex): (&str, u32), packet: &[u8], repeat: u32, code: i32) -> f64 {
    let context = context(ifindex);
    let program: &SchedClassifier = object.program(name).unwrap().try_into().unwrap();
    let options = TestRunOptions { data_in: Some(packet), ctx_in: Some(&context), repeat, ..TestRunOptions::new() };
    let result = program.test_run(options).unwrap();
    assert_eq!(result.return_value as i32, code);
    result.duration.as_nanos() as f64
}

/// The fastest of several calls, which the other processes of the machine have disturbed least.
fn repeated(d: &Datapath, hook: (&str, u32), packet: &[u8]) -> f64 {
    (0..CALLS).map(|_| run(d, hook, packet, REPEATS)).fold(f64::MAX, f64::min)
}

/// The mean of the middle half of single runs, which is finer than the clock. `packet` gets the client's port.
fn single(d: &Datapath, hook: (&str, u32), flows: u16, packet: impl Fn(u16) -> Vec<u8>) -> f64 {
    let packets: Vec<_> = (40_000..40_000 + flows).map(packet).collect();
    let all = packets.iter().cycle().take(packets.len() + SINGLE_RUNS).map(|packet| run(d, hook, packet, 1));
    // The first packet of each flow is evaluated against the rules.
    let mut runs = all.collect::<Vec<_>>().split_off(packets.len());
    runs.sort_by(f64::total_cmp);
    let middle = &runs[SINGLE_RUNS / 4..SINGLE_RUNS * 3 / 4];
    middle.iter().sum::<f64>() / middle.len() as f64
}

fn measure(d: &Datapath) -> [(&'static str, f64); 5] {
    let (endpoint, uplink) = ((program::ENDPOINT, d.at.c1), (program::UPLINK_INGRESS, d.at.uplink));
    let from_c1 = |frame: Frame| frame.source_mac(GATEWAY_MAC).bytes();
    let leaving = |port| from_c1(tcp(C1, port, ON_H2, 80));
    let arriving = |port| tunnel(H2, H1, Kind::Overlay, tcp(ON_H2, port, C2, 80).ip()).bytes();
    let before = d.counters().unwrap()[Counter::Delivered.name()];
    let first = repeated(d, endpoint, &from_c1(syn(C1, 40_000, C2, 80)));
    let local = repeated(d, endpoint, &from_c1(tcp(C1, 40_000, C2, 80)));
    assert_eq!(d.counters().unwrap()[Counter::Delivered.name()] - before, u64::from(2 * CALLS * REPEATS));
    [
        ("packet", local),
        ("SYN", first),
        ("single run into the tunnel", single(d, endpoint, 1, leaving)),
        ("single run out of the tunnel", single(d, uplink, 1, arriving)),
        ("single run out of the tunnel, 600 flows", single(d, uplink, 600, arriving)),
    ]
}

#[test]
fn packets_pass_under_one_rule_and_under_ten_thousand() {
    let rounds = std::env::var("REMUDA_POLICY_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    let mut d = Datapath::load();
    // Delivery writes the gateway's MAC as the source, and the next repeat starts from that packet.
    d.model.endpoints.get_mut(&d.at.c1).unwrap().mac = GATEWAY_MAC;
    d.write_tables().unwrap();
    for _ in 0..rounds {
        for (rules, count) in [("1 rule", 1), ("10,000 rules", 10_000)] {
            enforce(&mut d, with_rules(count));
            let with = measure(&d);
            d.model.host.flags &= !(HOST_POLICY | HOST_POLICY_OUTSIDE);
            d.write_tables().unwrap();
            for ((what, with_ns), (_, without_ns)) in with.into_iter().zip(measure(&d)) {
                figure(&format!("{what}, no policy"), without_ns, "ns");
                figure(&format!("{what}, remuda: added by {rules}"), with_ns - without_ns, "ns");
            }
        }
    }
    drop(d);
    many_flows::measure(rounds);
}
