//! One container of a sidekick beside each of its primary's, whatever happens to that one.

mod rollback;

use remuda_api::spec::NetworkMode;
use remuda_api::update::{FailureAction, UpdateSpec};

use crate::reconcile::tests::*;
use crate::rollouts::revisions;
use crate::rollouts::tests::updates::{Play, quick};
use crate::scaling::Action;
use crate::state::Phase;

/// `web` with sidekick `log`, which asks for `GIB` more.
fn pair(replicas: u32, version: &str) -> StackSpec {
    let environment = BTreeMap::from([("VERSION".to_owned(), version.to_owned())]);
    let web = ServiceSpec { sidekicks: vec!["log".into()], environment, ..service(replicas, GIB, None) };
    let log = ServiceSpec { network_mode: NetworkMode::Shared, ..service(7, GIB, None) };
    let services = BTreeMap::from([("web".to_owned(), web), ("log".to_owned(), log)]);
    StackSpec { name: "s".into(), services, ..StackSpec::default() }
}

fn declare_pair(state: &mut State, replicas: u32, version: &str) {
    state.revision += 1;
    declare::stack(state, &pair(replicas, version), false).expect("room");
}

/// Every container of `web` that has a place, with its one companion there.
fn pairs(state: &State) -> usize {
    let wanted = |name: &str| {
        let held = state.containers.values().filter(|c| c.service == name && c.is_wanted() && c.node_id != 0);
        held.cloned().collect::<Vec<_>>()
    };
    let (webs, logs) = (wanted("web"), wanted("log"));
    assert_eq!(webs.len(), logs.len(), "{:#?}", state.containers);
    for log in &logs {
        let primary = &state.containers[&log.beside];
        assert_eq!((primary.node_id, &*primary.service, log.ip), (log.node_id, "web", None));
    }
    let beside: BTreeSet<&String> = logs.iter().map(|log| &log.beside).collect();
    assert_eq!(beside.len(), webs.len(), "one each");
    webs.len()
}

#[test]
fn a_unit_is_placed_where_there_is_room_for_all_of_it() {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    declare_pair(&mut state, 7, "1");
    settle(&mut state);
    check(&state);
    // 4 GiB on each host: two units of 2 GiB; the seventh waits, whole.
    assert_eq!(pairs(&state), 6);
    let waiting: Vec<_> = state.containers.values().filter(|c| c.node_id == 0).map(|c| &*c.pending_reason).collect();
    assert_eq!(waiting.len(), 2);
    assert!(waiting.iter().any(|why| why.contains("too little memory (2 GiB needed")), "{waiting:?}");
    let log = state.service("s", "log").expect("declared");
    assert_eq!((view::service(&state, log).kind, view::service(&state, log).desired), ("sidekick".into(), 7));
}

#[test]
fn sidekicks_go_with_their_primaries_to_other_scales_hosts_and_specs() {
    let mut state = fleet();
    (1..5).for_each(|n| add_host(&mut state, n));
    declare_pair(&mut state, 2, "1");
    settle(&mut state);
    assert_eq!(pairs(&state), 2);
    let id = state.service("s", "web").expect("declared").id;
    declare::scale(&mut state, id, 4);
    settle(&mut state);
    assert_eq!(pairs(&state), 4);
    // A host is lost.
    let lost = first_host(&state);
    lose(&mut state, lost);
    settle(&mut state);
    assert_eq!((pairs(&state), on_host(&state, lost).len()), (4, 0));
    // Another one is drained.
    let drained = *state.nodes.keys().nth(1).expect("hosts");
    Arc::make_mut(state.nodes.get_mut(&drained).expect("known")).availability = Availability::Drain;
    declare::scale(&mut state, id, 3);
    settle(&mut state);
    settle(&mut state);
    assert_eq!((pairs(&state), on_host(&state, drained).len()), (3, 0));
    // The primary is made of something else: none is changed under the program that shares its network.
    declare_pair(&mut state, 3, "2");
    for tick in 1..200 {
        state.revision += 1;
        reconcile(&mut state, tick * 100);
        everyone_reports(&mut state);
    }
    assert_eq!((pairs(&state), state.containers.len()), (3, 6));
    let revision = state.service("s", "web").expect("declared").spec_revision;
    assert!(state.containers_of(id).all(|c| c.spec_revision == revision));
    declare::remove_stack(&mut state, "s");
    settle(&mut state);
    settle(&mut state);
    assert!(state.containers.is_empty() && state.services.is_empty(), "{:#?}", state.containers);
}

#[test]
fn a_sidekick_joins_its_primary_on_a_paused_host() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_service(&mut state, "web", service(1, GIB, None));
    settle(&mut state);
    Arc::make_mut(state.nodes.get_mut(&1).expect("known")).availability = Availability::Pause;
    let web = ServiceSpec { sidekicks: vec!["log".into()], ..service(2, GIB, None) };
    let services = BTreeMap::from([("web".to_owned(), web), ("log".to_owned(), service(1, 0, None))]);
    state.revision += 1;
    declare::stack(&mut state, &StackSpec { name: "s".into(), services, ..StackSpec::default() }, false).expect("room");
    settle(&mut state);
    let serving: Vec<_> = state.containers.values().filter(|one| one.is_serving()).map(|one| &one.name).collect();
    assert_eq!(serving, ["s-log-1", "s-web-1"]);
}

#[test]
fn a_sidekick_lives_until_its_primary_has_ended() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_pair(&mut state, 1, "1");
    settle(&mut state);
    let id = state.service("s", "web").expect("declared").id;
    declare::scale(&mut state, id, 0);
    step(&mut state);
    step(&mut state);
    assert_eq!(state.containers["s-web-1"].stage, Stage::Stopping);
    assert!(state.containers["s-log-1"].is_wanted(), "what drains may need it");
    settle(&mut state);
    assert!(state.containers.is_empty());
}

#[test]
fn a_stack_that_is_deployed_again_during_its_removal_has_its_sidekicks_at_once() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_pair(&mut state, 1, "1");
    settle(&mut state);
    declare::remove_stack(&mut state, "s");
    step(&mut state);
    declare_pair(&mut state, 1, "1");
    let [web, log] = ["web", "log"].map(|name| state.service("s", name).expect("declared"));
    assert_eq!(log.sidekick_of, web.id);
    settle(&mut state);
    assert_eq!(pairs(&state), 1);
}

#[test]
fn who_was_alone_and_becomes_a_sidekick_moves_beside_its_primary_and_back() {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "log", service(3, 0, None));
    settle(&mut state);
    declare_pair(&mut state, 2, "1");
    settle(&mut state);
    settle(&mut state);
    assert_eq!(pairs(&state), 2);
    let mut apart = pair(2, "1");
    apart.services.get_mut("web").expect("web").sidekicks.clear();
    apart.services.insert("log".into(), service(3, GIB, None));
    state.revision += 1;
    declare::stack(&mut state, &apart, false).expect("room");
    settle(&mut state);
    settle(&mut state);
    let logs: Vec<_> = state.containers.values().filter(|c| c.service == "log").collect();
    assert!(logs.len() == 3 && logs.iter().all(|log| log.beside.is_empty() && log.ip.is_some()), "{logs:#?}");
}

#[test]
fn a_broken_sidekick_of_a_sleeping_service_is_rolled_back() {
    let deploy = |play: &mut Play, version: &str| {
        let web = ServiceSpec { sidekicks: vec!["log".into()], idle_ms: Some(60_000), ..service(2, 0, None) };
        let environment = BTreeMap::from([("VERSION".to_owned(), version.to_owned())]);
        let update = UpdateSpec { failure_action: FailureAction::Rollback, ..quick() };
        let log = ServiceSpec { environment, update, ..service(1, 0, None) };
        let services = BTreeMap::from([("web".to_owned(), web), ("log".to_owned(), log)]);
        let stack = StackSpec { name: "s".into(), services, ..StackSpec::default() };
        play.state.revision += 1;
        let before = play.state.clone();
        declare::stack(&mut play.state, &stack, false).expect("room");
        revisions::remember(&before, &mut play.state, "s", "admin", "", play.now_ms);
        play.pass(15_000);
    };
    let mut play = Play::new(quick(), 0);
    deploy(&mut play, "1");
    let (service_id, revision) = (play.web().id, play.state.revision);
    for action in [Action::Hold { service_id }, Action::Sleep { service_id, revision }] {
        crate::scaling::apply(&mut play.state, &action, play.now_ms);
    }
    play.pass(3_000);
    assert!(play.web().is_asleep() && play.state.containers.is_empty(), "{:#?}", play.state.containers);

    deploy(&mut play, "bad");
    let log = play.state.service("s", "log").expect("declared");
    assert_eq!((log.spec.environment["VERSION"].as_str(), log.rollout.phase), ("1", Phase::Settled));
    assert!(log.rollout.reason.contains("exited with code 3"), "{:?}", log.rollout);
    assert_eq!(serving(&play.state), 4);
}
