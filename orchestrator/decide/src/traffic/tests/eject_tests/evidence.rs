//! A canary step or a batch passes only on evidence.

use remuda_api::update::UpdateOrder;

use super::*;

const GOOD: BackendCounts = BackendCounts { connections: 5, accepted: 5, ..NONE };
const REFUSED: BackendCounts = BackendCounts { connections: 1, refused: 1, ..NONE };
const NONE: BackendCounts = BackendCounts {
    endpoint_id: 0,
    service_id: 0,
    connections: 0,
    refused: 0,
    unanswered: 0,
    reset: 0,
    accepted: 0,
    timed: 0,
    connect_us: 0,
    requests: 0,
    server_errors: 0,
    fault: None,
};

type ByAge<'a> = &'a dyn Fn(u64) -> BackendCounts;
type Fault = fn(&mut Play, &Container);

fn with_step(pause_ms: u64) -> ServiceSpec {
    let canary = vec![CanaryStep { weight: 10, pause_ms }];
    spec(4, ROLLBACK, TrafficSpec { canary, eject: true, ..TrafficSpec::default() })
}

fn count(play: &Play, version: &str) -> usize {
    play.versions().iter().filter(|one| *one == version).count()
}

/// Updates to version 2 until the update ends. `new` gives the counts of a new container from its age, and `meddle` runs
/// in every tick. Returns the fewest old containers that there were.
fn release(
    play: &mut Play,
    spec: &ServiceSpec,
    new: impl Fn(u64) -> BackendCounts,
    meddle: impl Fn(&mut Play),
) -> usize {
    let (mut record, mut least) = (Record::default(), usize::MAX);
    let traffic = |is_new, age_ms| if is_new { new(age_ms) } else { GOOD };
    report(play, &mut record, &traffic);
    play.declare_spec(spec.clone(), "2");
    analysis::mark(&mut play.state, &record, play.now_ms);
    for _ in 0..1_500 {
        report(play, &mut record, &traffic);
        meddle(play);
        let findings = analysis::judge(&play.state, &mut record, play.now_ms);
        analysis::apply(&mut play.state, &findings);
        play.pass(100);
        least = least.min(count(play, "1"));
        if !play.web().rollout.is_under_way() {
            play.pass(1_000);
            return least.min(count(play, "1"));
        }
    }
    panic!("the update does not end: {:?}", play.web().rollout);
}

fn canary(play: &Play) -> Option<Arc<Container>> {
    let web = play.web();
    let is_canary = |c: &&Arc<Container>| c.is_current(&web) && c.is_serving() && web.rollout.phase == Phase::Updating;
    play.state.containers.values().find(is_canary).cloned()
}

#[test]
fn a_canary_that_sees_few_connections_passes_only_if_it_accepts_them() {
    let error = BackendCounts { connections: 1, accepted: 1, requests: 1, server_errors: 1, ..NONE };
    let at = |times_ms: &[u64], age_ms, counts| if times_ms.contains(&age_ms) { counts } else { NONE };
    let cases: [(ByAge, &str); 7] = [
        (&|age_ms| at(&[1_000, 9_000, 17_000], age_ms, REFUSED), "accepted none of 3 connections"),
        (&|age_ms| at(&[1_000], age_ms, REFUSED), "accepted none of 1 connections"),
        (&|age_ms| at(&[20_000], age_ms, REFUSED), "accepted none of 1 connections"),
        (&|age_ms| at(&[9_000, 17_000], age_ms, error), "returned 5xx for 2 of 2 requests"),
        (&|age_ms| if age_ms < 9_000 { GOOD } else { at(&[20_000, 24_000, 28_000], age_ms, REFUSED) }, "has stopped"),
        (&|age_ms| if age_ms < 8_000 { at(&[1_000], age_ms, REFUSED) } else { GOOD }, ""),
        (&|_| NONE, ""),
    ];
    for (index, (new, reason)) in cases.into_iter().enumerate() {
        let mut play = running(&with_step(30_000));
        let least = release(&mut play, &with_step(30_000), new, |_| ());
        let found = play.web().rollout.reason.clone();
        let expected = if reason.is_empty() { (0, 0) } else { (3, 4) };
        assert!((least, count(&play, "1")) == expected && found.contains(reason), "case {index}: {least} {found}");
    }
}

#[test]
fn a_step_does_not_pass_while_its_canary_is_ejected_or_after_it_has_crashed() {
    let eject = |play: &mut Play, canary: &Container| {
        let (endpoint_id, service_id) = (canary.endpoint_id, canary.service_id);
        let fault = Some(BackendFault { port: 80, is_refused: true });
        let counts = BackendCounts { endpoint_id, service_id, fault, ..NONE };
        ejection::eject(&mut play.state, &Record::default(), 1, &counts, play.now_ms);
    };
    let crash = |play: &mut Play, canary: &Container| {
        play.state.edit_container(&canary.name, |c| c.status.iter_mut().for_each(|status| status.restarts = 1));
    };
    let cases: [(Fault, &str); 2] = [(eject, "has stopped accepting"), (crash, "process exited")];
    for (fail, reason) in cases {
        let meddle = |play: &mut Play| {
            if let Some(canary) = canary(play).filter(|canary| play.now_ms == canary.verdict.since_ms + 9_000) {
                fail(play, &canary);
            }
        };
        let mut play = running(&with_step(10_000));
        let least = release(&mut play, &with_step(10_000), |age_ms| if age_ms < 8_000 { GOOD } else { NONE }, meddle);
        let found = play.web().rollout.reason.clone();
        assert!((least, count(&play, "1")) == (3, 4) && found.contains(reason), "{least} {found}");
    }
}

#[test]
fn with_start_first_the_only_replica_serves_until_its_replacement_has_passed() {
    for (action, counts, expected) in [
        (ROLLBACK, REFUSED, (1, Phase::Settled, 0)),
        (FailureAction::Pause, REFUSED, (1, Phase::Paused, 1)),
        (ROLLBACK, GOOD, (0, Phase::Settled, 1)),
    ] {
        let mut spec = spec(1, action, TrafficSpec::default());
        spec.update.order = UpdateOrder::StartFirst;
        let mut play = running(&spec);
        play.least = usize::MAX;
        let least = release(&mut play, &spec, |_| counts, |_| ());
        assert_eq!(((least, play.web().rollout.phase, count(&play, "2")), play.least), (expected, 1));
    }
}

#[test]
fn a_step_does_not_pass_if_its_only_canary_is_a_tolerated_failure() {
    let mut spec = with_step(1_000);
    spec.update.max_failure_permille = 500;
    let mut play = running(&spec);
    play.least = usize::MAX;
    play.declare_spec(spec, "bad");
    play.pass(15_000);
    assert_eq!((count(&play, "1"), play.least), (4, 3));
}

#[test]
fn a_container_that_was_replaced_in_place_gets_no_credit_for_the_connections_of_its_predecessor() {
    let mut spec = spec(1, ROLLBACK, TrafficSpec::default());
    (spec.update.order, spec.update.monitor_ms) = (UpdateOrder::StopFirst, 8_000);
    let (mut play, mut record) = (running(&spec), Record::default());
    report(&play, &mut record, &|_, _| GOOD);
    // The service is quiet when the update begins, so the analysis starts only with the first refused connections.
    play.pass(20_000);
    play.declare_spec(spec, "2");
    let traffic = |is_new, age_ms| match (is_new, age_ms) {
        (true, 2_000) => BackendCounts { connections: 5, refused: 5, ..NONE },
        _ => NONE,
    };
    for _ in 0..900 {
        report(&play, &mut record, &traffic);
        let findings = analysis::judge(&play.state, &mut record, play.now_ms);
        analysis::apply(&mut play.state, &findings);
        play.pass(100);
    }
    assert_eq!(play.versions(), ["1"], "{:?}", play.web().rollout);
    assert!(play.web().rollout.reason.contains("accepted none of 5 connections"), "{:?}", play.web().rollout);
}
