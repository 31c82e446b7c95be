//! Containers follow a new spec: batch by batch, watched, and back when it fails.

use remuda_api::update::{FailureAction, UpdateOrder, UpdateSpec};

use crate::publish;
use crate::reconcile::{confirm, go_back, tests::*};
use crate::rollouts::revisions;
use crate::stack::accept;
use crate::state::{Phase, Service};

const TICK_MS: u64 = 100;

/// A fleet whose hosts do what they are told within a tick, but for containers whose environment says that they fail.
pub(crate) struct Play {
    pub(crate) state: State,
    pub(crate) now_ms: u64,
    /// Fewest that served at any tick since it was last asked.
    pub(crate) least: usize,
    /// How often hosts say that they started a container again.
    pub(crate) restarts: BTreeMap<String, u32>,
}

impl Play {
    pub(crate) fn new(update: UpdateSpec, replicas: u32) -> Play {
        let mut state = fleet();
        (1..4).for_each(|n| add_host(&mut state, n));
        let mut play = Play { state, now_ms: 1_000, least: usize::MAX, restarts: BTreeMap::new() };
        play.declare(update, replicas, "1");
        play.pass(1_000);
        play.least = usize::MAX;
        play
    }

    pub(crate) fn declare(&mut self, update: UpdateSpec, replicas: u32, version: &str) {
        self.declare_spec(ServiceSpec { update, ..service(replicas, 0, None) }, version);
    }

    pub(crate) fn declare_spec(&mut self, spec: ServiceSpec, version: &str) {
        self.state.revision += 1;
        let before = self.state.clone();
        let environment = BTreeMap::from([("VERSION".to_owned(), version.to_owned())]);
        declare_service(&mut self.state, "web", ServiceSpec { environment, ..spec });
        revisions::remember(&before, &mut self.state, "s", "admin", "", self.now_ms);
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.now_ms += TICK_MS;
            self.state.revision += 1;
            reconcile(&mut self.state, self.now_ms);
            check_ids(&self.state);
            self.least = self.least.min(serving(&self.state));
            self.report();
        }
    }

    fn report(&mut self) {
        for node_id in self.state.nodes.keys().copied().filter(|id| !self.state.is_down(*id)).collect::<Vec<_>>() {
            let mine =
                self.state.containers.values().filter(|container| container.node_id == node_id && container.is_told());
            let status = |container: &Arc<Container>| {
                let told = publish::assignment(&self.state, &publish::Shared::of(&self.state), node_id);
                let told = told.containers.into_iter().find(|told| told.name == container.name).expect("told");
                let fails = told.environment.iter().any(|pair| pair.ends_with("bad"));
                // One that was stopped and is wanted again has ended until its host has started it.
                let before = container.status.as_ref().map_or("", |status| status.state.as_str());
                let state = match () {
                    () if told.stop => "stopped",
                    () if before == "stopped" => "failed",
                    () if fails => "failed",
                    () => "running",
                };
                let fails_in_hook = fails && told.engine.as_ref().is_some_and(|engine| !engine.pre_start.is_empty());
                let started = format!("{} {}", told.spec_revision, before == "failed");
                ContainerStatus {
                    name: container.name.clone(),
                    state: state.into(),
                    reason: if fails { "exited with code 3".into() } else { String::new() },
                    spec_revision: told.spec_revision,
                    restarts: self.restarts.get(&container.name).copied().unwrap_or(0),
                    started: if fails_in_hook { String::new() } else { started },
                    ..ContainerStatus::default()
                }
            };
            let said = Report { generation: u64::MAX, containers: mine.map(status).collect(), ..Report::default() };
            report::apply(&mut self.state, node_id, &said, self.now_ms);
        }
    }

    pub(crate) fn web(&self) -> Arc<Service> {
        self.state.service("s", "web").expect("declared").clone()
    }

    fn names(&self) -> Vec<String> {
        self.state.containers.keys().cloned().collect()
    }

    /// Versions of those that are wanted.
    pub(crate) fn versions(&self) -> Vec<String> {
        let service = self.web();
        let wanted = self.state.containers.values().filter(|container| container.is_wanted());
        wanted.map(|c| service.as_of(c.spec_revision).spec.environment["VERSION"].clone()).collect()
    }
}

pub(crate) fn quick() -> UpdateSpec {
    UpdateSpec { monitor_ms: 500, ..UpdateSpec::default() }
}

#[test]
fn one_after_the_other_gives_way_and_no_more_than_one_is_missing() {
    let mut play = Play::new(quick(), 6);
    play.declare(quick(), 6, "2");
    play.pass(300);
    assert_eq!(play.web().rollout.phase, Phase::Updating);
    assert!(play.versions().contains(&"1".to_owned()), "not all at once");
    play.pass(5_000);
    assert_eq!((play.versions(), play.least), (vec!["2".to_owned(); 6], 5));
    assert_eq!((play.web().rollout.phase, play.state.containers.len()), (Phase::Settled, 6));
}

#[test]
fn with_start_first_nobody_is_missing() {
    let update = UpdateSpec { order: UpdateOrder::StartFirst, parallelism: 2, ..quick() };
    let mut play = Play::new(update, 3);
    play.declare(update, 3, "2");
    play.pass(5_000);
    assert_eq!((play.versions(), play.least), (vec!["2".to_owned(); 3], 3));
    assert_eq!(play.state.containers.len(), 3);
}

#[test]
fn batches_wait_for_their_delay() {
    let update = UpdateSpec { delay_ms: 2_000, parallelism: 3, ..quick() };
    let mut play = Play::new(update, 6);
    play.declare(update, 6, "2");
    play.pass(1_500);
    assert_eq!(play.versions().iter().filter(|version| *version == "2").count(), 3);
    assert!(crate::reconcile::next_deadline_ms(&play.state).is_some_and(|ms| ms > play.now_ms), "it wakes by itself");
    play.pass(5_000);
    assert_eq!(play.versions(), ["2"; 6]);
}

#[test]
fn a_single_replica_is_changed_where_it_is() {
    let mut play = Play::new(quick(), 1);
    let before = play.state.containers["s-web-1"].clone();
    play.declare(quick(), 1, "2");
    play.pass(2_000);
    let after = &play.state.containers["s-web-1"];
    assert_eq!((play.names().len(), after.ip, after.node_id), (1, before.ip, before.node_id));
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["2".to_owned()], Phase::Settled));
}

#[test]
fn one_that_fails_stops_the_change_and_the_others_keep_what_they_have() {
    let mut play = Play::new(quick(), 4);
    play.declare(quick(), 4, "bad");
    play.pass(10_000);
    let rollout = play.web().rollout.clone();
    assert_eq!((rollout.phase, rollout.reason.contains("exited with code 3")), (Phase::Paused, true));
    assert_eq!(play.versions().iter().filter(|version| *version == "1").count(), 3);
    assert_eq!(play.least, 3);
    play.declare(quick(), 4, "3");
    play.pass(10_000);
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["3".to_owned(); 4], Phase::Settled));
}

#[test]
fn a_share_of_failures_may_be_allowed() {
    let update = UpdateSpec { failure_action: FailureAction::Continue, ..quick() };
    let mut play = Play::new(update, 3);
    play.declare(update, 3, "bad");
    play.pass(10_000);
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["bad".to_owned(); 3], Phase::Settled));
}

#[test]
fn it_goes_back_by_itself_without_a_touch_to_those_that_never_changed() {
    let update = UpdateSpec { failure_action: FailureAction::Rollback, ..quick() };
    let mut play = Play::new(update, 4);
    let (before, ran) = (play.web().spec_revision, play.state.containers.clone());
    play.declare(update, 4, "bad");
    play.pass(10_000);
    let service = play.web();
    assert_eq!((service.spec_revision, service.rollout.phase), (before, Phase::Settled));
    assert!(service.rollout.reason.contains("exited with code 3"), "{:?}", service.rollout);
    let is_as_before = |name: &str| ran.get(name).is_some_and(|c| c.ip == play.state.containers[name].ip);
    assert_eq!(play.names().iter().filter(|name| is_as_before(name)).count(), 3);
    assert_eq!((play.versions(), play.least), (vec!["1".to_owned(); 4], 3));
}

fn upgraded() -> Play {
    let mut play = Play::new(quick(), 2);
    let before = play.state.clone();
    play.declare(quick(), 2, "2");
    revisions::keep_old(&before, &mut play.state, "s", true);
    play.pass(5_000);
    assert_eq!((play.web().rollout.phase, play.state.containers.len()), (Phase::Upgraded, 4));
    assert_eq!(play.versions(), ["2", "2"]);
    let kept = play.state.containers.values().filter(|container| container.is_kept);
    assert!(kept.clone().all(|container| container.state() == ContainerState::Stopped), "{kept:?}");
    play
}

#[test]
fn old_containers_are_kept_stopped_until_somebody_confirms() {
    let mut play = upgraded();
    let id = play.web().id;
    assert!(confirm(&mut play.state, id, play.now_ms).is_some());
    play.pass(1_000);
    assert_eq!((play.versions(), play.state.containers.len()), (vec!["2".to_owned(); 2], 2));
    assert_eq!((confirm(&mut play.state, id, play.now_ms), play.web().rollout.phase), (None, Phase::Settled));
}

#[test]
fn old_containers_run_again_when_the_change_is_taken_back() {
    let mut play = upgraded();
    let kept: BTreeSet<String> = play.state.containers.values().filter(|c| c.is_kept).map(|c| c.name.clone()).collect();
    let service = play.web();
    let revision = revisions::wanted(&service, None).expect("one before").clone();
    play.state.revision += 1;
    go_back(&mut play.state, &service, &revision, "admin", "undone", play.now_ms).expect("it may");
    play.least = usize::MAX;
    play.pass(7_000);
    assert_eq!((play.names().into_iter().collect::<BTreeSet<_>>(), play.least), (kept, 2));
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["1".to_owned(); 2], Phase::Settled));
}

#[test]
fn a_start_first_upgrade_keeps_the_only_replica_and_rolls_back_without_a_gap() {
    let update = UpdateSpec { order: UpdateOrder::StartFirst, ..quick() };
    let mut play = Play::new(update, 1);
    let before = play.state.clone();
    play.declare(update, 1, "2");
    revisions::keep_old(&before, &mut play.state, "s", true);
    play.pass(5_000);
    assert_eq!((play.versions(), play.least, play.web().rollout.phase), (vec!["2".to_owned()], 1, Phase::Upgraded));
    let kept: Vec<_> = play.state.containers.values().filter(|c| c.is_kept).cloned().collect();
    assert_eq!(kept.iter().map(|c| c.state()).collect::<Vec<_>>(), [ContainerState::Stopped]);

    let service = play.web();
    let revision = revisions::wanted(&service, None).expect("an earlier revision").clone();
    play.state.revision += 1;
    go_back(&mut play.state, &service, &revision, "admin", "undone", play.now_ms).expect("a valid revision");
    play.pass(7_000);
    assert_eq!((play.versions(), play.least), (vec!["1".to_owned()], 1));
    assert_eq!(play.state.containers.keys().collect::<Vec<_>>(), [&kept[0].name]);
}

/// An upgrade whose first new container failed.
fn stuck() -> Play {
    let mut play = Play::new(quick(), 3);
    play.apply("bad", true);
    play.pass(10_000);
    assert_eq!((play.web().rollout.phase, play.versions().len()), (Phase::Paused, 3));
    play
}

impl Play {
    /// What `remuda up` does; with `-u`, or without.
    fn apply(&mut self, version: &str, is_upgrade: bool) {
        let before = self.state.clone();
        let wish = ServiceSpec { environment: BTreeMap::from([("VERSION".into(), version.into())]), ..self.spec() };
        let wish = StackSpec { name: "s".into(), services: [("web".to_owned(), wish)].into(), ..StackSpec::default() };
        let refused = accept::unconfirmed(&self.state, &wish);
        assert!(refused.is_empty(), "{refused:?}");
        self.declare(quick(), 3, version);
        revisions::keep_old(&before, &mut self.state, "s", is_upgrade);
    }

    fn spec(&self) -> ServiceSpec {
        ServiceSpec { mode: ServiceMode::Replicated { replicas: Some(3) }, ..self.web().spec.clone() }
    }
}

#[test]
fn a_mended_file_goes_on_with_an_upgrade_that_failed_and_the_containers_from_before_it_stay() {
    let mut play = stuck();
    let id = play.web().id;
    assert_eq!(confirm(&mut play.state, id, play.now_ms), None, "it is not done");
    play.apply("3", false);
    play.pass(10_000);
    let service = play.web();
    assert_eq!((play.versions(), service.rollout.phase), (vec!["3".to_owned(); 3], Phase::Upgraded));
    let kept: Vec<_> = play.state.containers.values().filter(|c| c.is_kept).collect();
    let made_of = |c: &&Arc<Container>| service.as_of(c.spec_revision).spec.environment["VERSION"] == "1";
    assert_eq!((kept.len(), kept.iter().all(made_of)), (3, true), "what failed is nobody's to keep");
    let back = revisions::wanted(&service, None).expect("one before").clone();
    assert_eq!(back.spec.environment["VERSION"], "1", "not the one that failed");
    go_back(&mut play.state, &service, &back, "admin", "undone", play.now_ms).expect("it may");
    play.pass(10_000);
    assert_eq!((play.versions(), play.state.containers.len()), (vec!["1".to_owned(); 3], 3));
}

#[test]
fn the_file_from_before_a_failed_upgrade_takes_it_back() {
    let mut play = stuck();
    let before: BTreeSet<String> = ["s-web-1", "s-web-2", "s-web-3"].map(str::to_owned).into();
    play.apply("1", false);
    play.pass(10_000);
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["1".to_owned(); 3], Phase::Settled));
    assert_eq!(play.names().into_iter().collect::<BTreeSet<_>>(), before, "the kept one runs again");
}

#[test]
fn an_upgrade_is_told_as_what_it_is() {
    let words = |play: &Play| revisions::open_upgrade(&play.web()).unwrap_or_default();
    assert!(words(&stuck()).contains("has a paused upgrade"));
    let mut play = upgraded();
    assert!(words(&play).contains("up -c -s s"));
    let id = play.web().id;
    confirm(&mut play.state, id, play.now_ms);
    assert_eq!(words(&play), "");
    play.apply("3", true);
    assert!(words(&play).contains("still being upgraded"));
}

#[test]
fn a_change_after_one_that_failed_goes_back_to_what_worked() {
    let mut play = Play::new(quick(), 3);
    play.declare(quick(), 3, "bad");
    play.pass(10_000);
    let update = UpdateSpec { failure_action: FailureAction::Rollback, ..quick() };
    play.declare(update, 3, "also bad");
    play.pass(10_000);
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["1".to_owned(); 3], Phase::Settled));
}

#[test]
fn ten_specs_are_kept_and_any_of_them_comes_back() {
    let mut play = Play::new(quick(), 1);
    for version in 2..14 {
        play.declare(quick(), 1, &version.to_string());
    }
    let service = play.web();
    let numbers: Vec<u32> = service.history.iter().map(|revision| revision.about.number).collect();
    // The container still runs the first.
    assert_eq!((numbers, service.about.number), ([1].into_iter().chain(5..13).collect(), 13));
    let revision = revisions::wanted(&service, Some(6)).expect("kept").clone();
    go_back(&mut play.state, &service, &revision, "admin", "undone", play.now_ms).expect("it may");
    play.pass(2_000);
    assert_eq!(play.versions(), ["6"]);
    assert!(revisions::wanted(&play.web(), Some(2)).expect_err("gone").contains("no revision 2"));
}

#[test]
fn what_was_started_again_long_ago_holds_up_no_way_back() {
    let update = UpdateSpec { failure_action: FailureAction::Rollback, ..quick() };
    let mut play = Play::new(update, 4);
    play.restarts = play.names().into_iter().map(|name| (name, 1)).collect();
    play.pass(200);
    play.declare(update, 4, "bad");
    play.restarts.remove("s-web-1");
    play.pass(10_000);
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["1".to_owned(); 4], Phase::Settled));
}

#[test]
fn an_update_that_fails_by_a_quick_restart_names_the_exit_code() {
    let update = UpdateSpec { monitor_ms: 60_000, ..quick() };
    let mut play = Play::new(update, 1);
    play.declare(update, 1, "2");
    play.pass(1_000);
    let container = play.state.containers["s-web-1"].clone();
    for (program, code) in [(container.program(), 137), (container.program() - 1, 143)] {
        let started = container.status.as_ref().unwrap().started.clone();
        let exit = remuda_api::link::ContainerExit::new(container.name.clone(), started, program, code);
        play.state.add_exit(container.node_id, exit);
    }
    play.restarts.insert(container.name.clone(), 1);
    play.pass(1_000);
    assert_eq!(play.web().rollout.reason, "s-web-1 failed: the process exited with code 137 (as last reported)");
    let expected = "restart 1: the process exited with code 137 (as last reported)";
    assert!(play.state.events.iter().any(|event| event.message == expected));

    let status = |state: &str| ContainerStatus { state: state.into(), reason: "next run".into(), ..Default::default() };
    assert!(play.state.exit_reason(&container, &status("starting")).contains("exited with code 137"));
    assert_eq!(play.state.exit_reason(&container, &status("failed")), "next run");
    let later = ContainerStatus { started: "9".into(), restarts: 1, ..status("running") };
    let later = crate::state::Container { status: Some(later), ..(*container).clone() };
    let restarted = ContainerStatus { restarts: 2, ..status("running") };
    assert_eq!(play.state.exit_reason(&later, &restarted), "the process exited", "that run has no reported code");
}

#[test]
fn a_spec_that_still_runs_is_remembered_however_often_others_follow() {
    let mut play = Play::new(quick(), 3);
    play.declare(quick(), 3, "bad");
    play.pass(3_000);
    assert_eq!(play.web().rollout.phase, Phase::Paused);
    for delay_ms in 1..20 {
        play.declare(UpdateSpec { delay_ms, ..quick() }, 3, "bad");
        play.pass(1_000);
    }
    assert_eq!(play.versions().iter().filter(|version| *version == "1").count(), 2);
    let service = play.web();
    let revision = revisions::wanted(&service, Some(1)).expect("it runs").clone();
    go_back(&mut play.state, &service, &revision, "admin", "undone", play.now_ms).expect("it may");
    play.pass(10_000);
    assert_eq!(play.versions(), ["1"; 3]);
}

#[test]
fn a_dead_host_holds_up_no_other_of_a_global_service() {
    let spec = || ServiceSpec { mode: ServiceMode::Global, update: quick(), ..service(0, 0, None) };
    let mut play = Play::new(quick(), 1);
    play.declare_spec(spec(), "1");
    play.pass(2_000);
    let first = first_host(&play.state);
    play.state.live.get_mut(&first).expect("known").state = HostState::Dead;
    play.declare_spec(spec(), "2");
    play.pass(10_000);
    let behind = play.state.containers.values().filter(|container| !container.is_current(&play.web()));
    assert!(behind.clone().all(|container| container.node_id == first), "{behind:?}");
}

#[test]
fn with_start_first_nobody_leaves_for_one_that_fits_nowhere() {
    let update = UpdateSpec { order: UpdateOrder::StartFirst, ..quick() };
    let mut play = Play::new(update, 1);
    play.declare_spec(ServiceSpec { update, ..service(1, 640 * GIB, None) }, "2");
    play.pass(70_000);
    assert_eq!(play.least, 1);
}

#[test]
fn a_service_that_was_global_before_has_a_container_again() {
    let mut play = Play::new(quick(), 1);
    play.declare_spec(ServiceSpec { mode: ServiceMode::Global, update: quick(), ..service(0, 0, None) }, "2");
    play.pass(5_000);
    let service = play.web();
    let revision = revisions::wanted(&service, None).expect("one before").clone();
    go_back(&mut play.state, &service, &revision, "admin", "undone", play.now_ms).expect("it may");
    play.pass(10_000);
    assert_eq!(play.versions(), ["1"]);
}
