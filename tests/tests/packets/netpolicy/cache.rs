//! The cache of flows and verdicts. The library has none, so each packet also shows that the cache changes no result.

use super::*;
use crate::frame6::{inside, tcp6};
use aya::programs::{SchedClassifier, TestRun as _, TestRunOptions};
use remuda_abi::{
    counter::Counter,
    names::program,
    netpolicy::{CACHE_SETS_MIN, CACHE_WAYS},
};

/// A set of map POLICY_CACHE4.
type Set = [[u64; 2]; CACHE_WAYS];
/// The lowest bit of the stamp in each word of an entry.
const STAMP_UNITS: [u64; 2] = [1 << 32, 1 << 56];

fn sets(d: &mut Datapath) -> Array<&mut aya::maps::MapData, Set> {
    d.ebpf.map_mut(map::POLICY_CACHE4).unwrap().try_into().unwrap()
}

/// Whether the loaded programs forward a frame of C1 or C2.
fn passes_in_kernel(d: &Datapath, from: Ip, frame: &[u8]) -> bool {
    let context = cost::context(if from == C1 { d.at.c1 } else { d.at.c2 });
    let program: &SchedClassifier = d.ebpf.program(program::ENDPOINT).unwrap().try_into().unwrap();
    let options = TestRunOptions { data_in: Some(frame), ctx_in: Some(&context), ..TestRunOptions::new() };
    program.test_run(options).unwrap().return_value as i32 == REDIRECTED
}

/// Caches the verdict and the flow of a connection from C1 to C2 in both families. The maps behind the cache are then
/// emptied without a new epoch, so only the cache can allow a packet.
fn leave_only_the_cache(d: &mut Datapath) {
    enforce(d, assignment(vec![only(ONE, true, vec![allow(&[TWO], 80)]), only(TWO, true, Vec::new())]));
    assert_eq!([syn(C1, 40_000, C2, 80), tcp(C2, 80, C1, 40_000)].map(|frame| sent(d, frame)), [PASSES; 2]);
    assert_eq!(fate(&send(d, C1, tcp6(inside(C1), 40_000, inside(C2), 80).flags(SYN).bytes())), PASSES);
    assert_eq!(fate(&send(d, C2, tcp6(inside(C2), 80, inside(C1), 40_000).bytes())), PASSES);
    for name in [map::POLICY_RULES, map::POLICY_FLOWS4, map::POLICY_FLOWS6] {
        raw::clear(d.ebpf.map(name).unwrap());
    }
}

/// Each series varies the low twelve bits of a port, which leads to every set once.
#[test]
fn a_cached_verdict_or_flow_allows_no_other_key() {
    let mut d = Datapath::load();
    let elsewhere = {
        let mut address = inside(C2);
        address[5] ^= 1;
        address
    };
    type Nth<'a> = &'a dyn Fn(u16) -> Vec<u8>;
    let series: [(&str, Nth); 8] = [
        ("the server's port", &|bits| tcp(C1, 40_000, C2, 80 ^ bits.max(1)).bytes()),
        ("the client's port", &|bits| tcp(C1, 40_000 ^ bits.max(1), C2, 80).bytes()),
        ("high bits of a port", &|bits| tcp(C1, 40_000, C2, 0x1000 | bits).bytes()),
        ("the protocol", &|bits| udp(C1, 40_000, C2, bits).bytes()),
        ("the server", &|bits| tcp(C1, 40_000, ON_H2, bits).bytes()),
        ("the port of a SYN", &|bits| syn(C1, 40_000, C2, 80 ^ bits.max(1)).bytes()),
        ("the IPv6 port", &|bits| tcp6(inside(C1), 40_000, inside(C2), 80 ^ bits.max(1)).bytes()),
        ("the IPv6 prefix", &|bits| tcp6(inside(C1), 40_000, elsewhere, bits).bytes()),
    ];
    for (difference, frame) in series {
        leave_only_the_cache(&mut d);
        let passed = (0..CACHE_SETS_MIN as u16).find(|bits| passes_in_kernel(&d, C1, &frame(*bits)));
        assert_eq!(passed, None, "{difference} differs");
    }
    assert!(!passes_in_kernel(&d, C2, &syn(C2, 40_000, C1, 80).bytes()), "the other direction");
}

#[test]
fn a_change_of_a_rule_or_an_identity_ends_a_cached_verdict() {
    let policies = |port| vec![only(TWO, false, vec![allow(&[REMOTE], port)])];
    let mut other_identity = assignment(policies(80));
    other_identity.endpoints[2].identity = OTHER;
    let mut d = Datapath::load();
    for changed in [assignment(policies(81)), other_identity] {
        enforce(&mut d, assignment(policies(80)));
        assert_eq!([40_000, 40_001].map(|port| sent(&mut d, syn(ON_H2, port, C2, 80))), [PASSES; 2]);
        assert_eq!(sent(&mut d, tcp(C2, 80, ON_H2, 40_001)), PASSES);
        enforce(&mut d, changed);
        assert_eq!(sent(&mut d, syn(ON_H2, 40_002, C2, 80)), INGRESS);
        assert_eq!(sent(&mut d, tcp(C2, 80, ON_H2, 40_001)), INGRESS);
    }
}

#[test]
fn each_audited_connection_is_counted_also_at_the_published_port_of_an_allowed_server() {
    let outside = PolicyRule { any_outside: true, ..allow(&[], 80) };
    let mut d =
        with_policies(vec![only(ONE, false, vec![outside]), Policy { is_audit: true, ..only(TWO, false, Vec::new()) }]);
    for port in 40_000..40_003 {
        for frame in [syn(C1, port, C2, 80), syn(C2, port, H1, AT_C1)] {
            assert!(send(&mut d, frame.src, frame).outcome.counters.contains_key(Counter::PolicyAudited.name()));
        }
        assert_eq!(sent(&mut d, syn(C2, port + 100, C1, 80)), INGRESS);
    }
}

#[test]
fn a_cached_verdict_does_not_hide_that_a_published_port_was_dialled() {
    let mut d = with_policies(vec![only(TWO, true, vec![allow(&[REMOTE], 80)])]);
    let label = |d: &mut Datapath, frame: Frame| send(d, C2, frame).bytes()[50..56].to_vec();
    let direct = label(&mut d, syn(C2, 40_000, ON_H2, 80));
    assert_ne!(label(&mut d, syn(C2, 40_001, H1, AT_H2)), direct);
    assert_eq!(label(&mut d, syn(C2, 40_002, ON_H2, 80)), direct);
}

#[test]
fn an_entry_counts_only_if_all_its_words_have_the_current_stamp() {
    let mut d = Datapath::load();
    let passed = |d: &Datapath| {
        [syn(C1, 40_001, C2, 80), tcp(C2, 80, C1, 40_000)].map(|frame| passes_in_kernel(d, frame.src, &frame.bytes()))
    };
    // The period of a set can end at any time, which invalidates its entries.
    let is_cached = (0..10).any(|_| {
        leave_only_the_cache(&mut d);
        let all: Vec<Set> = sets(&mut d).iter().map(Result::unwrap).collect();
        let write = |d: &mut Datapath, change: &dyn Fn(&mut [u64; 2])| {
            for (index, mut set) in (0..).zip(all.iter().copied()).filter(|(_, set)| *set != Set::default()) {
                set.iter_mut().filter(|entry| entry[0] != 0).for_each(change);
                sets(d).set(index, set, 0).unwrap();
            }
        };
        for (word, unit) in STAMP_UNITS.into_iter().enumerate() {
            write(&mut d, &|entry| entry[word] = entry[word].wrapping_sub(unit));
            assert_eq!(passed(&d), [false; 2], "word {word} is older");
        }
        write(&mut d, &|_| ());
        passed(&d) == [true; 2]
    });
    assert!(is_cached);
}
