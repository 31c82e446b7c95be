//! Which containers run the `pre_start` hooks, and which wait.

use remuda_api::engine::{PRE_START_FEATURE, PreStartHook};
use remuda_api::update::UpdateSpec;

use crate::publish;
use crate::reconcile::tests::*;
use crate::rollouts::tests::updates::{Play, quick};
use crate::state::Phase;

fn with_hooks(replicas: u32, per_replica: &[bool]) -> ServiceSpec {
    let mut spec = service(replicas, 0, None);
    let hook = |per_replica: &bool| PreStartHook {
        command: vec!["x".into()],
        per_replica: *per_replica,
        ..Default::default()
    };
    spec.engine.pre_start = per_replica.iter().map(hook).collect();
    spec
}

fn add_feature(state: &mut State) {
    for node in state.nodes.values_mut() {
        Arc::make_mut(node).facts.features.push(PRE_START_FEATURE.into());
    }
}

fn deployed(spec: ServiceSpec) -> State {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    add_feature(&mut state);
    declare_service(&mut state, "web", spec);
    step(&mut state);
    state
}

/// The number of hooks in the assignment of each placed container, sorted.
fn hooks(state: &State) -> Vec<usize> {
    let assigned =
        state.nodes.keys().flat_map(|id| publish::assignment(state, &publish::Shared::of(state), *id).containers);
    let mut counts: Vec<_> = assigned.map(|one| one.engine.map_or(0, |engine| engine.pre_start.len())).collect();
    counts.sort_unstable();
    counts
}

fn first(state: &State) -> Arc<Container> {
    state.containers.values().find(|one| one.runs_pre_start && !state.is_lost(one.node_id)).expect("one").clone()
}

#[test]
fn one_container_runs_the_hooks_and_the_others_wait_until_it_has_started() {
    let mut state = deployed(with_hooks(3, &[false, true]));
    assert_eq!(hooks(&state), [2]);
    let Container { name, node_id, spec_revision, .. } = (*first(&state)).clone();
    let waiting = state.containers.values().find(|one| one.node_id == 0).expect("two wait");
    assert_eq!(waiting.pending_reason, format!("waiting for the pre_start hooks of {name}"));
    for (shown, started, expected) in [("failed", "", &[2][..]), ("running", "2026-01-01T00:00:00Z", &[1, 1, 2])] {
        let (name, started) = (name.clone(), started.into());
        let status = ContainerStatus { name, state: shown.into(), started, spec_revision, ..Default::default() };
        report::apply(&mut state, node_id, &Report { generation: 1, containers: vec![status], ..Report::default() }, 0);
        step(&mut state);
        assert_eq!(hooks(&state), expected);
    }
    declare_service(&mut state, "web", with_hooks(4, &[false, true]));
    step(&mut state);
    assert_eq!(hooks(&state), [1, 1, 1, 2], "scaling does not run them again");
}

#[test]
fn hooks_for_each_replica_hold_nothing_back() {
    assert_eq!(hooks(&deployed(with_hooks(3, &[true]))), [1, 1, 1]);
}

#[test]
fn the_hooks_run_elsewhere_if_their_host_is_lost() {
    let mut state = deployed(with_hooks(2, &[false]));
    let lost = first(&state).node_id;
    lose(&mut state, lost);
    step(&mut state);
    assert_ne!(first(&state).node_id, lost);
    assert_eq!(state.containers.values().filter(|one| one.node_id != 0 && one.node_id != lost).count(), 1);
}

#[test]
fn an_update_in_place_runs_the_hooks_that_it_adds() {
    for mode in [ServiceMode::Replicated { replicas: Some(1) }, ServiceMode::Global] {
        let mut state = deployed(ServiceSpec { mode, ..with_hooks(1, &[]) });
        settle(&mut state);
        declare_service(&mut state, "web", ServiceSpec { mode, ..with_hooks(1, &[false]) });
        step(&mut state);
        assert_eq!(hooks(&state).iter().sum::<usize>(), 1, "{mode:?}");
    }
}

#[test]
fn a_host_whose_agent_would_skip_the_hooks_gets_no_container() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_service(&mut state, "web", with_hooks(1, &[false]));
    step(&mut state);
    let waiting = state.containers.values().next().expect("a container");
    assert!(waiting.node_id == 0 && waiting.pending_reason.contains("too old"), "{waiting:?}");
}

/// Three replicas of version 1, which has no hooks, on hosts that can run hooks.
fn playing(update: UpdateSpec) -> Play {
    let mut play = Play::new(update, 3);
    add_feature(&mut play.state);
    play
}

fn pass_until_one_waits(play: &mut Play) {
    let waits = |_| {
        play.pass(100);
        play.state.containers.values().any(|one| one.pending_reason.contains("pre_start hooks"))
    };
    assert!((0..30).any(waits), "{:#?}", play.state.containers);
}

#[test]
fn an_update_after_a_failed_hook_keeps_the_last_serving_replica_until_the_others_serve() {
    let update = UpdateSpec { parallelism: 2, ..quick() };
    let mut play = playing(update);
    play.declare_spec(ServiceSpec { update, ..with_hooks(3, &[false]) }, "bad");
    pass_until_one_waits(&mut play);
    play.declare_spec(ServiceSpec { update, ..with_hooks(3, &[false]) }, "3");
    play.pass(10_000);
    assert_eq!((play.web().rollout.phase, play.versions(), play.least), (Phase::Settled, vec!["3".to_owned(); 3], 1));
}

#[test]
fn an_update_finishes_although_a_container_that_waited_for_hooks_has_no_room() {
    let update = UpdateSpec { parallelism: 0, ..quick() };
    let spec = || ServiceSpec { update, max_replicas_per_node: 1, ..with_hooks(4, &[false]) };
    let mut play = playing(update);
    play.declare_spec(ServiceSpec { engine: Default::default(), ..spec() }, "1");
    play.pass(3_000);
    play.declare_spec(spec(), "bad");
    pass_until_one_waits(&mut play);
    play.declare_spec(spec(), "3");
    play.pass(10_000);
    assert_eq!((play.web().rollout.phase, serving(&play.state)), (Phase::Settled, 3));
}
