//! Of what must not run twice another one starts only when the one before has ended for certain.

use remuda_api::spec::OnPartition;

use crate::reconcile::tests::*;
use crate::reconcile::{go_back, next_deadline_ms};
use crate::rollouts::revisions;
use crate::rollouts::tests::updates::{Play, quick};
use crate::state::Copies;

/// After 10 s its host stops it, in 10 s at most; a hundredth of both and 2 s are for clocks and agents.
const ENDS_AFTER_MS: u64 = 22_200;
const PERMITTED_MS: u64 = 1_000;

fn database(replicas: u32) -> ServiceSpec {
    ServiceSpec { on_partition: OnPartition::StopAfter { ms: 10_000 }, ..service(replicas, 0, None) }
}

fn at(state: &mut State, now_ms: u64) {
    state.revision += 1;
    reconcile(state, now_ms);
}

/// The fleet and the host of the first container, which is lost.
fn cut_off(replicas: u32, copies: Copies) -> (State, u32) {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "db", database(replicas));
    settle(&mut state);
    let host = state.containers["s-db-1"].node_id;
    lose(&mut state, host);
    state.live.get_mut(&host).expect("known").copies = copies;
    (state, host)
}

const PERMITTED: Copies = Copies::Permitted { at_ms: PERMITTED_MS, seen_ms: PERMITTED_MS };

#[test]
fn another_one_starts_when_a_cut_off_host_must_have_stopped_its_own() {
    let (mut state, host) = cut_off(1, PERMITTED);
    let ends_ms = PERMITTED_MS + ENDS_AFTER_MS;
    at(&mut state, ends_ms - 1);
    let held = &state.containers["s-db-1"];
    assert_eq!((held.node_id, next_deadline_ms(&state)), (host, Some(ends_ms)));
    assert!(held.pending_reason.contains("may still be running s-db-1"), "{}", held.pending_reason);
    at(&mut state, ends_ms);
    assert_ne!(state.containers["s-db-1"].node_id, host);
    assert_eq!(next_deadline_ms(&state), None);
}

#[test]
fn a_host_that_somebody_calls_dead_holds_up_nobody() {
    let (mut state, host) = cut_off(1, Copies::Unwatched);
    at(&mut state, u64::MAX / 2);
    assert_eq!(state.containers["s-db-1"].node_id, host, "without its agent nobody stops it there");
    state.nodes.remove(&host);
    state.live.remove(&host);
    at(&mut state, 0);
    assert!(![0, host].contains(&state.containers["s-db-1"].node_id));
}

#[test]
fn a_service_that_is_declared_anew_meanwhile_waits_for_the_copy_of_the_old_one() {
    let (mut state, _) = cut_off(1, PERMITTED);
    declare::remove_stack(&mut state, "s");
    at(&mut state, PERMITTED_MS);
    assert!(state.services.is_empty());
    declare_service(&mut state, "db", database(1));
    at(&mut state, PERMITTED_MS + ENDS_AFTER_MS - 1);
    assert_eq!(state.containers["s-db-1"].node_id, 0);
    at(&mut state, PERMITTED_MS + ENDS_AFTER_MS);
    assert_ne!(state.containers["s-db-1"].node_id, 0);
}

#[test]
fn a_drained_host_stops_it_before_another_one_does_its_work() {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "db", database(1));
    settle(&mut state);
    let host = state.containers["s-db-1"].node_id;
    Arc::make_mut(state.nodes.get_mut(&host).expect("known")).availability = Availability::Drain;
    for _ in 0..6 {
        step(&mut state);
        assert!(state.containers.values().filter(|held| held.node_id != 0).count() <= 1);
        everyone_reports(&mut state);
    }
    let hosts: Vec<u32> = state.containers.values().map(|held| held.node_id).collect();
    assert!(hosts.len() == 1 && ![0, host].contains(&hosts[0]), "{hosts:?}");
}

#[test]
fn neither_an_upgrade_nor_its_way_back_runs_one_more_than_wanted() {
    let spec = || ServiceSpec { update: quick(), ..database(2) };
    let mut play = Play::new(quick(), 2);
    play.declare_spec(spec(), "1");
    play.pass(5_000);
    let watch = |play: &mut Play| {
        for _ in 0..100 {
            play.pass(100);
            let running = play.state.containers.values().filter(|held| held.is_alive()).count();
            assert!(running <= 2, "{running} run");
        }
    };
    let before = play.state.clone();
    play.declare_spec(spec(), "2");
    revisions::keep_old(&before, &mut play.state, "s", true);
    watch(&mut play);
    assert_eq!(play.versions(), ["2", "2"]);
    let service = play.web();
    let revision = revisions::wanted(&service, None).expect("one before").clone();
    play.state.revision += 1;
    go_back(&mut play.state, &service, &revision, "admin", "undone", play.now_ms).expect("it may");
    watch(&mut play);
    assert_eq!((play.versions(), play.state.containers.len()), (vec!["1".to_owned(); 2], 2));
}
