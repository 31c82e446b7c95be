use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const FULL_BYTES: u16 = 1450;
const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs rounds for `seconds` of planned time and returns every state that the path was in.
fn run(path: &mut Path, seconds: u64, mut passes: impl FnMut(u16) -> bool) -> Vec<PathState> {
    let (mut elapsed, mut states) = (Duration::ZERO, Vec::new());
    while elapsed < Duration::from_secs(seconds) {
        let round = path.next_round();
        states.push(path.state());
        round.sizes_bytes.into_iter().filter(|size| passes(*size)).for_each(|size| path.on_reply(size));
        states.push(path.state());
        elapsed += round.wait;
    }
    states.dedup();
    states
}

fn working() -> Path {
    let mut path = Path::new(FULL_BYTES, TIMEOUT);
    run(&mut path, 2, |_| true);
    path
}

#[test]
fn a_working_path_costs_two_probes_per_second() {
    let mut path = working();
    assert_eq!((path.state(), path.mtu_bytes()), (PathState::Works, Some(FULL_BYTES)));
    assert_eq!(path.next_round(), Round { sizes_bytes: vec![SMALL_BYTES, FULL_BYTES], wait: IDLE_WAIT });
}

#[test]
fn a_blocked_path_fails_after_the_timeout_and_recovers_with_one_reply() {
    let mut path = working();
    assert_eq!(run(&mut path, 4, |_| false), [PathState::Works]);
    assert_eq!(run(&mut path, 2, |_| false), [PathState::Works, PathState::Silent]);
    assert_eq!(path.mtu_bytes(), None);
    assert_eq!(run(&mut path, 1, |_| true), [PathState::Silent, PathState::Works]);
}

#[test]
fn a_peer_that_ignores_echo_requests_is_not_silent_while_its_own_probes_arrive() {
    let mut path = Path::new(FULL_BYTES, TIMEOUT);
    for _ in 0..40 {
        path.next_round();
        path.on_request();
    }
    assert_eq!(path.state(), PathState::Unanswered);
}

#[test]
fn every_size_limit_is_found_exactly() {
    for (full_bytes, limits) in [(FULL_BYTES, SMALL_BYTES..FULL_BYTES), (u16::MAX, 65_000..u16::MAX)] {
        for limit in limits {
            let mut path = Path::new(full_bytes, TIMEOUT);
            run(&mut path, 3, |size| size <= limit);
            assert_eq!((path.state(), path.mtu_bytes()), (PathState::Narrow, Some(limit)));
        }
    }
}

#[test]
fn a_narrow_path_is_measured_again_and_recovers() {
    let mut path = working();
    run(&mut path, 4, |size| size <= 1350);
    assert_eq!(run(&mut path, 14, |size| size <= 1000), [PathState::Narrow]);
    assert_eq!(path.mtu_bytes(), Some(1000));
    assert_eq!(run(&mut path, 2, |_| true), [PathState::Narrow, PathState::Works]);
}

#[test]
fn loss_of_30_percent_in_each_direction_changes_nothing() {
    for seed in 0..2_000 {
        let (mut path, mut random) = (working(), StdRng::seed_from_u64(seed));
        assert_eq!(run(&mut path, 10, |_| random.random_bool(0.7 * 0.7)), [PathState::Works], "seed {seed}");
    }
}

#[test]
fn probes_that_cannot_be_sent_are_no_evidence() {
    let mut path = working();
    for _ in 0..100 {
        path.next_round();
        path.reset();
    }
    assert_eq!((path.state(), path.is_failing()), (PathState::Pending, false));
}
