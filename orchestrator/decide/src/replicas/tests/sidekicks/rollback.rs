//! A rollback ends at the last working state of a primary and its sidekick.

use super::*;
use crate::reconcile::go_back;
use crate::rollouts::{members, rollout};
use crate::state::Service;

const ROLLBACK: FailureAction = FailureAction::Rollback;
const PAUSE: FailureAction = FailureAction::Pause;

struct Group {
    play: Play,
    replicas: u32,
    /// Of the primary and of the sidekick.
    actions: [FailureAction; 2],
    delay_ms: u64,
}

impl Group {
    fn new(replicas: u32, actions: [FailureAction; 2]) -> Group {
        let mut group = Group { play: Play::new(quick(), 0), replicas, actions, delay_ms: 0 };
        group.deploy(["1", "1"]);
        group
    }

    /// Versions that end with `bad` fail. An empty one leaves the sidekick out.
    fn deploy(&mut self, versions: [&str; 2]) {
        let spec = |at: usize| ServiceSpec {
            environment: BTreeMap::from([("VERSION".to_owned(), versions[at].to_owned())]),
            update: UpdateSpec { failure_action: self.actions[at], delay_ms: self.delay_ms, ..quick() },
            rollback: quick(),
            ..service(self.replicas, 0, None)
        };
        let mut services = BTreeMap::from([("web".to_owned(), spec(0))]);
        if !versions[1].is_empty() {
            services.insert("web".into(), ServiceSpec { sidekicks: vec!["log".into()], ..spec(0) });
            services.insert("log".into(), spec(1));
        }
        let play = &mut self.play;
        play.state.revision += 1;
        let (before, stack) = (play.state.clone(), StackSpec { name: "s".into(), services, ..StackSpec::default() });
        declare::stack(&mut play.state, &stack, true).expect("room");
        revisions::remember(&before, &mut play.state, "s", "admin", "", play.now_ms);
        play.pass(6_000);
    }

    fn undo(&mut self, name: &str) -> Result<(), String> {
        let play = &mut self.play;
        play.state.revision += 1;
        let service = revisions::leader(&play.state, play.state.service("s", name).expect("declared")).clone();
        go_back(&mut play.state, &service, revisions::wanted(&service, None)?, "admin", "undone", play.now_ms).unwrap();
        play.pass(6_000);
        Ok(())
    }

    #[track_caller]
    fn assert_runs(&self, versions: [&str; 2]) {
        let state = &self.play.state;
        for (name, version) in ["web", "log"].into_iter().zip(versions).filter(|(_, version)| !version.is_empty()) {
            let service = state.service("s", name).expect("declared");
            let serving = state.containers_of(service.id).filter(|c| c.is_serving() && c.is_current(service)).count();
            let found = (service.spec.environment["VERSION"].as_str(), service.rollout.phase, serving);
            assert_eq!(found, (version, Phase::Settled, self.replicas as usize), "{name}: {:?}", service.rollout);
        }
        assert_eq!(state.services.len(), versions.iter().filter(|version| !version.is_empty()).count());
    }
}

#[test]
fn an_automatic_rollback_restores_both_whichever_fails_and_is_not_undone() {
    for replicas in [1, 2] {
        for (actions, versions) in
            [([ROLLBACK, PAUSE], ["2", "bad"]), ([ROLLBACK, PAUSE], ["bad", "2"]), ([PAUSE, ROLLBACK], ["2", "bad"])]
        {
            let mut group = Group::new(replicas, actions);
            group.deploy(versions);
            group.assert_runs(["1", "1"]);
            for name in ["web", "log"] {
                assert!(group.undo(name).unwrap_err().contains("already back at its last working revision"));
            }
        }
    }
}

#[test]
fn undoing_either_member_of_a_paused_update_restores_both() {
    for replicas in [1, 2] {
        for (versions, name) in [(["2", "bad"], "web"), (["2", "bad"], "log"), (["bad", "2"], "web")] {
            let mut group = Group::new(replicas, [PAUSE; 2]);
            group.deploy(versions);
            group.undo(name).unwrap();
            group.assert_runs(["1", "1"]);
        }
    }
}

#[test]
fn a_sidekick_that_was_updated_by_itself_stays_and_one_that_came_with_the_release_goes() {
    let mut group = Group::new(2, [ROLLBACK; 2]);
    group.deploy(["2", "1"]);
    group.deploy(["2", "2"]);
    group.undo("web").unwrap();
    group.assert_runs(["1", "2"]);
    group.deploy(["1", ""]);
    group.deploy(["bad", "1"]);
    group.assert_runs(["1", ""]);
}

#[test]
fn undo_skips_the_releases_that_failed() {
    let mut group = Group::new(2, [PAUSE; 2]);
    group.deploy(["bad", "1"]);
    group.deploy(["also bad", "1"]);
    group.undo("web").unwrap();
    group.assert_runs(["1", "1"]);
    group.deploy(["bad", "1"]);
    group.deploy(["3", "1"]);
    group.undo("web").unwrap();
    group.assert_runs(["1", "1"]);
}

#[test]
fn a_paused_rollback_is_reported_as_one_and_undo_does_not_reverse_it() {
    let mut group = Group::new(2, [PAUSE; 2]);
    group.deploy(["2", "bad"]);
    let (web, play) = (group.play.web(), &mut group.play);
    assert!(web.rollout.reason.contains("service s/log"), "{:?}", web.rollout);
    play.state.revision += 1;
    go_back(&mut play.state, &web, revisions::wanted(&web, None).unwrap(), "admin", "undone", play.now_ms).unwrap();
    assert!(crate::reconcile::pause(&mut play.state, web.id, "by hand".into()));
    assert!(view::service(&play.state, &play.web()).change.is_some_and(|change| change.is_restoring));
    assert!(group.undo("web").unwrap_err().contains("remuda rollout resume s/web"));
    assert!(crate::reconcile::resume(&mut group.play.state, web.id));
    group.play.pass(6_000);
    group.assert_runs(["1", "1"]);
}

#[test]
fn a_sidekick_that_waits_for_its_primary_sets_no_deadline_in_the_past() {
    let mut group = Group::new(2, [PAUSE; 2]);
    let play = &mut group.play;
    play.state.revision += 1;
    let mut stack = view::stack_spec(&play.state, "s").expect("declared");
    for (name, spec) in &mut stack.services {
        spec.user = Some("app".into());
        spec.update.delay_ms = if name == "web" { 60_000 } else { 0 };
    }
    let before = play.state.clone();
    declare::stack(&mut play.state, &stack, true).expect("room");
    revisions::remember(&before, &mut play.state, "s", "admin", "", play.now_ms);
    play.pass(10_000);
    let deadline_ms = crate::reconcile::next_deadline_ms(&play.state).expect("the next batch");
    assert!(deadline_ms > play.now_ms, "{deadline_ms} is before {}", play.now_ms);
}

#[test]
fn a_sidekick_that_restarts_after_monitor_does_not_fail_the_update() {
    let mut group = Group::new(2, [ROLLBACK; 2]);
    group.delay_ms = 10_000;
    group.deploy(["2", "2"]);
    let state = &group.play.state;
    let log = state.service("s", "log").expect("declared");
    assert_eq!(log.rollout.phase, Phase::Updating);
    let replaced = state.containers_of(log.id).find(|c| c.is_current(log)).expect("the first batch").name.clone();
    group.play.restarts.insert(replaced, 1);
    group.play.pass(20_000);
    group.assert_runs(["2", "2"]);
}

#[test]
fn an_update_keeps_its_pace_while_new_sidekicks_fail_beside_old_containers() {
    let mut group = Group::new(3, [PAUSE; 2]);
    group.deploy(["1", ""]);
    group.deploy(["1", "bad"]);
    let state = &mut group.play.state;
    let log = state.service("s", "log").expect("declared").id;
    Arc::make_mut(state.services.get_mut(&log).unwrap()).rollout.phase = Phase::Updating;
    let mut web = Service::clone(state.service("s", "web").expect("declared"));
    web.spec_revision += 1;
    let members = members::counted(state, &web);
    let step = rollout::next(&web.rollout, &UpdateSpec { parallelism: 1, ..quick() }, &members, 0);
    assert!(matches!(&step, rollout::Step::Replace(names) if names.len() == 1), "{step:?}");
}
