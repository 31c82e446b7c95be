//! Ejection, rollout analysis and canary steps, with hosts that report simulated traffic.

mod evidence;

use remuda_api::traffic::{BackendCounts, BackendFault, CanaryStep, TrafficSpec};
use remuda_api::update::{FailureAction, UpdateSpec};

use crate::publish;
use crate::reconcile::tests::*;
use crate::rollouts::tests::updates::Play;
use crate::state::Phase;
use crate::traffic::{Record, analysis, ejection};

const ROLLBACK: FailureAction = FailureAction::Rollback;
const REJECTED: (Phase, usize) = (Phase::Settled, 1);
const ACCEPTED: (Phase, usize) = (Phase::Settled, 4);

fn spec(replicas: u32, failure_action: FailureAction, traffic: TrafficSpec) -> ServiceSpec {
    let ports = vec![PortSpec { target: 80, published: Some(8080), ..PortSpec::default() }];
    ServiceSpec {
        traffic,
        ports,
        update: UpdateSpec { failure_action, ..UpdateSpec::default() },
        ..service(replicas, 0, None)
    }
}

fn running(spec: &ServiceSpec) -> Play {
    let mut play = Play::new(UpdateSpec::default(), 0);
    play.declare_spec(spec.clone(), "1");
    play.pass(6_000);
    play
}

fn endpoints(play: &Play) -> Vec<remuda_api::assignment::Endpoint> {
    publish::assignment(&play.state, &publish::Shared::of(&play.state), 1).endpoints
}

fn blame(play: &mut Play, record: &Record, replica: u32, is_refused: bool) {
    let container = &play.state.containers[&format!("s-web-{replica}")];
    let (endpoint_id, service_id, fault) =
        (container.endpoint_id, container.service_id, Some(BackendFault { port: 80, is_refused }));
    let counts = BackendCounts { endpoint_id, service_id, fault, ..BackendCounts::default() };
    ejection::eject(&mut play.state, record, 1, &counts, play.now_ms);
    play.pass(100);
}

fn ejected(play: &Play) -> Vec<String> {
    let out = endpoints(play).into_iter().filter(|endpoint| !endpoint.serving && endpoint.draining);
    out.filter(|endpoint| endpoint.is_ejected).map(|endpoint| endpoint.name).collect()
}

#[test]
fn only_a_declared_port_causes_an_ejection_unless_there_is_none() {
    let ejected_with = |targets: &[u16], routed: &[u16]| {
        let ports = targets.iter().map(|target| PortSpec { target: *target, ..PortSpec::default() }).collect();
        let traffic = TrafficSpec { eject: true, ..TrafficSpec::default() };
        let mut play = running(&ServiceSpec { ports, ..spec(3, ROLLBACK, traffic) });
        let id = play.state.containers["s-web-2"].service_id;
        std::sync::Arc::make_mut(&mut play.state.ingress).targets.insert(id, routed.iter().copied().collect());
        blame(&mut play, &Record::default(), 2, true);
        ejected(&play).len()
    };
    assert_eq!([ejected_with(&[81], &[]), ejected_with(&[], &[81])], [0, 0]);
    assert_eq!([ejected_with(&[80, 81], &[]), ejected_with(&[81], &[80]), ejected_with(&[], &[])], [1, 1, 1]);
}

#[test]
fn an_ejected_container_leaves_the_ring_and_returns_after_a_growing_back_off() {
    let mut play = running(&spec(3, ROLLBACK, TrafficSpec { eject: true, ..TrafficSpec::default() }));
    for back_off_ms in [5_000, 10_000, 20_000] {
        blame(&mut play, &Record::default(), 2, true);
        assert_eq!(crate::reconcile::next_deadline_ms(&play.state), Some(play.now_ms - 100 + back_off_ms));
        let weights: Vec<u32> = play.state.rings.values().flat_map(|ring| &ring.members).map(|m| m.1).collect();
        play.pass(back_off_ms - 200);
        assert_eq!((ejected(&play), weights), (vec!["s-web-2".to_owned()], vec![1, 0, 1]));
        play.pass(100);
        assert_eq!(ejected(&play), [""; 0]);
    }
}

#[test]
fn never_more_than_half_is_ejected_and_nothing_without_the_setting_or_under_overload() {
    let ejects = |replicas| spec(replicas, ROLLBACK, TrafficSpec { eject: true, ..TrafficSpec::default() });
    let (mut play, mut record) = (running(&ejects(4)), Record::default());
    (1..=4).for_each(|replica| blame(&mut play, &record, replica, true));
    assert_eq!(ejected(&play), ["s-web-1", "s-web-2"]);
    play.declare_spec(ejects(2), "1");
    play.pass(100);
    assert!(ejected(&play).len() <= 1 && endpoints(&play).iter().any(|endpoint| endpoint.serving));

    let mut play = running(&spec(3, ROLLBACK, TrafficSpec::default()));
    blame(&mut play, &record, 1, true);
    assert_eq!(ejected(&play), [""; 0]);

    let mut play = running(&ejects(3));
    report(&play, &mut record, &|_, _| BackendCounts { connections: 9, unanswered: 9, ..Default::default() });
    blame(&mut play, &record, 1, false);
    assert_eq!(ejected(&play), [""; 0]);
}

/// The counts of one container in 100 ms, from whether it is new and for how long it has served.
type Traffic<'a> = &'a dyn Fn(bool, u64) -> BackendCounts;

fn report(play: &Play, record: &mut Record, traffic: Traffic) {
    let service = play.web();
    for container in play.state.containers.values().filter(|container| container.is_serving()) {
        let is_new = service.spec_as_of(container.spec_revision).environment["VERSION"] == "2";
        let counts = traffic(is_new, play.now_ms - container.verdict.since_ms);
        let counts = BackendCounts { endpoint_id: container.endpoint_id, service_id: service.id, ..counts };
        record.report(&play.state, &[counts], play.now_ms);
    }
}

/// Updates to version 2 under `traffic`, and returns the most containers of that version that there were.
fn update(play: &mut Play, spec: &ServiceSpec, traffic: Traffic) -> (Phase, usize) {
    let (mut record, mut most) = (Record::default(), 0);
    for tick in 0..400 {
        if tick == 10 {
            play.declare_spec(spec.clone(), "2");
            analysis::mark(&mut play.state, &record, play.now_ms);
        }
        report(play, &mut record, traffic);
        let findings = analysis::judge(&play.state, &mut record, play.now_ms);
        analysis::apply(&mut play.state, &findings);
        play.pass(100);
        most = most.max(play.versions().iter().filter(|version| *version == "2").count());
    }
    (play.web().rollout.phase, most)
}

#[test]
fn an_update_stops_after_its_first_batch_only_if_the_new_containers_are_worse() {
    let good = BackendCounts { connections: 5, accepted: 5, requests: 5, ..BackendCounts::default() };
    let refusing = BackendCounts { connections: 5, refused: 5, ..BackendCounts::default() };
    let (resetting, erring) =
        (BackendCounts { reset: 5, requests: 0, ..good }, BackendCounts { server_errors: 1, ..good });
    let cases: [(Traffic, &str); 7] = [
        (&|is_new, _| if is_new { resetting } else { good }, "the new containers failed "),
        (&|is_new, _| if is_new { erring } else { good }, "the new containers returned 5xx for "),
        (&|is_new, _| if is_new { refusing } else { good }, "accepted none of "),
        (&|is_new, age_ms| if is_new && age_ms < 2_000 { refusing } else { good }, ""),
        (&|_, _| erring, ""),
        (&|_, _| refusing, ""),
        (&|_, _| BackendCounts::default(), ""),
    ];
    for (index, (traffic, reason)) in cases.into_iter().enumerate() {
        let spec = spec(4, ROLLBACK, TrafficSpec::default());
        let mut play = running(&spec);
        let (outcome, found) = (update(&mut play, &spec, traffic), play.web().rollout.reason.clone());
        let (expected, version) = if reason.is_empty() { (ACCEPTED, "2") } else { (REJECTED, "1") };
        assert!(outcome == expected && found.contains(reason), "case {index}: {outcome:?} {found}");
        assert_eq!(play.versions(), [version; 4], "case {index}");
        assert!(!publish::service(&play.state, &play.web()).is_watched);
    }
}

#[test]
fn a_batch_is_observed_again_once_all_hosts_have_reconnected_to_a_new_server() {
    let spec = spec(4, ROLLBACK, TrafficSpec::default());
    let (mut play, mut record, wait_ms) = (running(&spec), Record::default(), spec.update.monitor_ms.max(2_000));
    report(&play, &mut record, &|_, _| BackendCounts { connections: 9, accepted: 9, ..Default::default() });
    play.declare_spec(spec, "2");
    analysis::mark(&mut play.state, &record, play.now_ms);
    play.pass(3_000);

    let (started_ms, node_id) = (play.now_ms + 60_000, first_host(&play.state));
    crate::resume::resume(&mut play.state, started_ms);
    assert!(analysis::judge(&play.state, &mut Record::default(), started_ms).is_empty());

    let (mut record, mut awaiting) = (Record::default(), play.state.clone());
    awaiting.live.insert(node_id, Live { state: HostState::Suspect, ..Live::default() });
    let reconnected_ms = started_ms + wait_ms;
    assert!(analysis::judge(&awaiting, &mut record, started_ms).is_empty());
    assert!(analysis::judge(&awaiting, &mut record, reconnected_ms).is_empty());
    assert!(analysis::judge(&play.state, &mut record, reconnected_ms + wait_ms - 1).is_empty());
    let findings = analysis::judge(&play.state, &mut record, reconnected_ms + wait_ms);
    assert!(matches!(findings[..], [(_, _, analysis::Verdict::Pass(_))]), "{findings:?}");
}

#[test]
fn a_paused_update_can_be_resumed_and_the_analysis_can_be_switched_off() {
    let bad = |is_new: bool, _| BackendCounts {
        connections: 5,
        accepted: 5,
        reset: 5 * u64::from(is_new),
        ..Default::default()
    };
    let pausing = spec(4, FailureAction::Pause, TrafficSpec::default());
    let mut play = running(&pausing);
    assert_eq!(update(&mut play, &pausing, &bad), (Phase::Paused, 1));
    let service_id = play.web().id;
    assert!(crate::reconcile::resume(&mut play.state, service_id));
    assert_eq!(update(&mut play, &pausing, &bad), ACCEPTED);

    let skipping = spec(4, ROLLBACK, TrafficSpec { skip_rollout_analysis: true, ..TrafficSpec::default() });
    assert_eq!(update(&mut running(&skipping), &skipping, &bad), ACCEPTED);
}

#[test]
fn canary_steps_weight_the_endpoints_and_the_ring_and_then_the_update_finishes() {
    let canary = [10, 50].map(|weight| CanaryStep { weight, pause_ms: 10_000 }).to_vec();
    let spec = spec(4, ROLLBACK, TrafficSpec { canary, ..TrafficSpec::default() });
    let mut play = running(&spec);
    play.declare_spec(spec, "2");
    for (pass_ms, new, expected, mode) in
        [(5_000, 1, [40, 120, 120, 120], "vip"), (10_000, 2, [100; 4], "vip"), (20_000, 4, [0; 4], "list")]
    {
        play.pass(pass_ms);
        let mut weights: Vec<u32> = endpoints(&play).iter().map(|endpoint| endpoint.weight).collect();
        let mut ring: Vec<u32> = play.state.rings.values().flat_map(|ring| &ring.members).map(|m| m.1).collect();
        weights.sort_unstable();
        ring.sort_unstable();
        assert_eq!(
            (weights, play.versions().iter().filter(|version| *version == "2").count()),
            (expected.to_vec(), new)
        );
        assert_eq!(ring, if new == 1 { expected } else { [1; 4] });
        assert_eq!(publish::service(&play.state, &play.web()).endpoint_mode, mode);
        let deadline_ms = crate::reconcile::next_deadline_ms(&play.state);
        assert_eq!(deadline_ms.map(|due_ms| due_ms > play.now_ms), (new < 4).then_some(true));
    }
    assert_eq!(play.web().rollout.phase, Phase::Settled);
}

fn with_one_step() -> ServiceSpec {
    let canary = vec![CanaryStep { weight: 10, pause_ms: 10_000 }];
    spec(4, ROLLBACK, TrafficSpec { canary, ..TrafficSpec::default() })
}

fn is_weighted(play: &Play) -> bool {
    endpoints(play).iter().any(|endpoint| endpoint.weight != 0)
}

#[test]
fn a_canary_step_does_not_pass_while_no_server_runs() {
    let mut play = running(&with_one_step());
    play.declare_spec(with_one_step(), "2");
    play.pass(5_000);
    play.now_ms += 60_000;
    crate::resume::resume(&mut play.state, play.now_ms);
    play.pass(9_000);
    assert!(is_weighted(&play));
    assert_eq!(play.versions().iter().filter(|version| *version == "2").count(), 1);
    play.pass(30_000);
    assert_eq!(play.versions(), ["2"; 4]);
}

#[test]
fn deploying_the_previous_file_removes_the_canary_without_steps_or_analysis() {
    let (mut play, mut record) = (running(&with_one_step()), Record::default());
    play.declare_spec(with_one_step(), "2");
    play.pass(3_000);
    assert!(is_weighted(&play));
    report(&play, &mut record, &|_, _| BackendCounts { connections: 9, accepted: 9, ..Default::default() });
    play.declare_spec(with_one_step(), "1");
    analysis::mark(&mut play.state, &record, play.now_ms);
    assert!(!is_weighted(&play) && !analysis::is_judged(&play.web()));
    play.pass(3_000);
    assert_eq!(play.versions(), ["1"; 4]);
}

/// Six replicas, with steps of ten seconds.
fn with_steps(weights: &[u32]) -> ServiceSpec {
    let canary = weights.iter().map(|weight| CanaryStep { weight: *weight, pause_ms: 10_000 }).collect();
    spec(6, ROLLBACK, TrafficSpec { canary, ..TrafficSpec::default() })
}

fn share(play: &Play) -> Option<u32> {
    crate::traffic::canary::share_percent(&play.web())
}

fn pass_until(play: &mut Play, is_reached: impl Fn(&Play) -> bool) {
    let limit_ms = play.now_ms + 60_000;
    while !is_reached(play) {
        assert!(play.now_ms < limit_ms, "{:?}", play.web().rollout);
        play.pass(100);
    }
}

#[test]
fn canary_steps_that_are_added_late_skip_those_that_the_update_has_passed() {
    for (weights, expected) in [(&[5, 80][..], vec![80]), (&[5, 50][..], vec![])] {
        let mut play = running(&with_steps(&[]));
        play.declare_spec(with_steps(&[]), "2");
        pass_until(&mut play, |play| play.versions().iter().filter(|version| *version == "1").count() == 2);
        play.declare_spec(with_steps(weights), "2");
        let mut shares = BTreeSet::new();
        for _ in 0..300 {
            shares.extend(share(&play));
            play.pass(100);
        }
        assert_eq!(Vec::from_iter(shares), expected);
        assert_eq!(play.web().rollout.phase, Phase::Settled);
        assert_eq!(play.versions(), ["2"; 6]);
    }
}

#[test]
fn old_containers_are_not_overloaded_between_two_distant_steps() {
    let mut play = running(&with_steps(&[5, 80]));
    play.declare_spec(with_steps(&[5, 80]), "2");
    let is_half_done = |play: &Play| {
        let serving = endpoints(play).iter().filter(|endpoint| endpoint.serving).count();
        serving == 6 && play.versions().iter().filter(|version| *version == "2").count() == 3
    };
    pass_until(&mut play, is_half_done);
    let weights: Vec<u32> = endpoints(&play).iter().filter(|one| one.serving).map(|one| one.weight).collect();
    assert_eq!((share(&play), weights), (Some(5), vec![100; 6]));
}

#[test]
fn editing_a_paused_update_repeats_its_canary_step_and_not_the_first() {
    let mut play = running(&with_steps(&[5, 80]));
    play.declare_spec(with_steps(&[5, 80]), "2");
    pass_until(&mut play, |play| share(play) == Some(80));
    let id = play.web().id;
    assert!(crate::reconcile::pause(&mut play.state, id, "by hand".into()));
    play.pass(20_000);
    let mut edited = with_steps(&[5, 80]);
    edited.update.monitor_ms += 1_000;
    play.declare_spec(edited, "2");
    for pass_ms in [0, 5_000] {
        play.pass(pass_ms);
        assert_eq!((play.web().rollout.phase, share(&play)), (Phase::Updating, Some(80)));
    }
    pass_until(&mut play, |play| play.web().rollout.phase == Phase::Settled);
}

#[test]
fn a_container_that_missed_the_update_is_replaced_without_steps() {
    let spec = ServiceSpec { mode: ServiceMode::Global, ..with_one_step() };
    let mut play = running(&spec);
    let node_id = *play.state.nodes.keys().next_back().expect("a host");
    play.state.live.get_mut(&node_id).expect("known").state = HostState::Dead;
    play.declare_spec(spec, "2");
    play.pass(25_000);
    assert_eq!((play.web().rollout.phase, play.versions().contains(&"1".to_owned())), (Phase::Settled, true));
    play.state.live.get_mut(&node_id).expect("known").state = HostState::Ready;
    play.pass(3_000);
    assert!(!is_weighted(&play));
    assert_eq!(play.versions(), ["2"; 3]);
}

#[test]
fn settings_that_cannot_work_are_rejected() {
    let steps = |weights: &[u32]| weights.iter().map(|weight| CanaryStep { weight: *weight, pause_ms: 0 }).collect();
    let canary = |replicas, weights: &[u32]| {
        spec(replicas, ROLLBACK, TrafficSpec { canary: steps(weights), ..Default::default() })
    };
    let job = ServiceSpec { job: true, ..spec(2, ROLLBACK, TrafficSpec { eject: true, ..TrafficSpec::default() }) };
    for (spec, count) in
        [(canary(2, &[1, 99]), 0), (canary(1, &[10]), 1), (canary(2, &[50, 10]), 1), (canary(2, &[100]), 1), (job, 1)]
    {
        let stack = StackSpec {
            name: "s".into(),
            services: BTreeMap::from([("web".to_owned(), spec)]),
            ..StackSpec::default()
        };
        let errors = crate::accept::stack(&fleet(), "s", &stack, false);
        assert_eq!(errors.iter().filter(|error| error.field.contains(".traffic.")).count(), count, "{errors:?}");
    }
}

#[test]
fn a_service_with_canary_steps_that_was_scaled_to_one_replica_does_not_block_its_stack() {
    let is_rejected = |play: &Play| {
        let mut stack = crate::view::stack_spec(&play.state, "s").unwrap();
        stack.services.get_mut("web").unwrap().mode = ServiceMode::Replicated { replicas: Some(1) };
        crate::accept::stack(&play.state, "s", &stack, false).iter().any(|fault| fault.field.ends_with("canary"))
    };
    let mut play = running(&with_steps(&[10]));
    assert!(is_rejected(&play), "a file cannot ask for canary steps with one replica");
    let id = play.web().id;
    Arc::make_mut(play.state.services.get_mut(&id).unwrap()).scale = 1;
    assert!(!is_rejected(&play));
}
