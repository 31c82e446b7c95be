//! The problems, the metrics and the predictions for volumes.

use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::resource::status::{Severity, StatusProblem};
use remuda_api::resource::{Availability, HostState};
use remuda_api::spec::VolumeSpec;
use remuda_api::volume::operation::OperationKind;
use remuda_decide::state::{
    Attempts, BackupTarget, Evacuation, FailedRestore, Operation, OperationVolume, StandbyCopy, State, TargetChecks,
    Volume,
};
use remuda_status::overview::{self, Scope};
use remuda_status::{impact, metrics};
use serde_json::json;

use crate::status_ui::{NOW_MS, fleet, healthy, status};

const NAME: &str = "stack0_data";

/// One container on h1, whose volume has a backup that is three hours old and a current standby copy on h2.
fn protected() -> State {
    let mut state = fleet(2, 1);
    let mut container = (**state.containers.values().next().unwrap()).clone();
    (container.node_id, container.seat) = (1, 1);
    state.containers.clear();
    state.containers.insert(container.name.clone(), Arc::new(container));
    let service = Arc::make_mut(state.services.get_mut(&1).unwrap());
    service.scale = 1;
    service.spec.engine.mounts.push(Mount { kind: "volume".into(), source: "data".into(), ..Mount::default() });
    let spec: VolumeSpec = serde_json::from_value(json!({"standby": {"every_ms": 300_000}})).unwrap();
    Arc::make_mut(state.stacks.get_mut("stack0").unwrap()).volumes.insert("data".into(), spec);
    let target = BackupTarget { name: "nas".into(), location: "/mnt/nas".into(), ..BackupTarget::default() };
    state.volume_targets.insert("nas".into(), Arc::new(target));
    let mut volume =
        Volume { name: NAME.into(), stack: "stack0".into(), node_id: 1, host: "h1".into(), ..Volume::default() };
    (volume.backup.target, volume.backup.snapshot) = ("nas".into(), "5eed".into());
    volume.backup.last_ms = NOW_MS - 3 * 3_600_000;
    let (host, volumes) = ("h2".into(), vec![NAME.into()]);
    volume.standby.copy = Some(StandbyCopy { id: "c".into(), node_id: 2, host, time_ms: NOW_MS - 240_000, volumes });
    state.volumes.insert(NAME.into(), Arc::new(volume));
    state
}

fn volume(state: &mut State) -> &mut Volume {
    Arc::make_mut(state.volumes.get_mut(NAME).unwrap())
}

fn add_operation(state: &mut State, kind: OperationKind, edit: impl FnOnce(&mut Operation)) {
    let revision = state.volume_operations.len() as u64;
    let mut operation = Operation {
        id: format!("op{revision}"),
        kind,
        revision,
        volumes: vec![OperationVolume { name: NAME.into(), ..OperationVolume::default() }],
        stack: "stack0".into(),
        target: "nas".into(),
        started_ms: NOW_MS,
        ..Operation::default()
    };
    edit(&mut operation);
    state.volume_operations.insert(operation.id.clone(), Arc::new(operation));
}

fn problems(state: &State) -> Vec<StatusProblem> {
    status(state, healthy()).problems
}

fn kinds(problems: &[StatusProblem]) -> Vec<&str> {
    problems.iter().map(|problem| problem.kind.as_str()).collect()
}

#[test]
fn a_volume_without_copies_is_counted_but_is_no_problem() {
    let summary = |state: &State| {
        let status = status(state, healthy());
        assert_eq!(status.problems, []);
        status.checks.into_iter().find(|check| check.area == "volumes").unwrap().summary
    };
    let mut state = protected();
    assert_eq!(summary(&state), "1 volume; each has a backup or a standby copy");
    state.volumes.insert("other".into(), Arc::new(Volume { name: "other".into(), ..Volume::default() }));
    assert_eq!(summary(&state), "2 volumes; 1 has neither a backup nor a standby copy");
}

#[test]
fn a_backup_in_a_damaged_target_or_with_a_failed_restore_is_a_problem_and_does_not_count() {
    let summary =
        |state: &State| status(state, healthy()).checks.into_iter().find(|it| it.area == "volumes").unwrap().summary;
    let (mut state, mut checks) = (protected(), TargetChecks::default());
    state.stacks.values_mut().for_each(|stack| Arc::make_mut(stack).volumes.clear());
    checks.damage = "it is damaged: a pack is missing".into();
    state.volume_target_checks.insert("nas".into(), Arc::new(checks));
    assert_eq!(kinds(&problems(&state)), ["target-unhealthy"]);
    assert!(!summary(&state).contains("each has"), "{}", summary(&state));
    assert_eq!(overview::status(&state, &Scope::Stacks(["other".to_owned()].into()), NOW_MS).problems, []);

    state.volume_target_checks.clear();
    let mut failure = FailedRestore::default();
    (failure.target, failure.error) = ("nas".into(), "the restore of snapshot 5eed failed".into());
    volume(&mut state).verification.failure = Some(failure);
    assert_eq!(kinds(&problems(&state)), ["volume-backup-unusable"]);
    assert!(!summary(&state).contains("each has"), "{}", summary(&state));
}

#[test]
fn a_service_whose_host_dies_during_a_standby_update_is_down() {
    let mut state = protected();
    add_operation(&mut state, OperationKind::Standby, |one| (one.is_holding, one.from, one.to) = (true, 1, 2));
    let live = state.live.get_mut(&1).unwrap();
    (live.state, live.is_lost) = (HostState::Dead, true);
    let found = problems(&state);
    assert!(kinds(&found).contains(&"service-down") && !format!("{found:?}").contains("interrupted by"), "{found:#?}");
}

#[test]
fn late_copies_and_failed_moves_are_shown_only_to_keys_of_their_stack() {
    let mut state = protected();
    volume(&mut state).backup.late_ms = Some(NOW_MS);
    volume(&mut state).standby.copy.as_mut().unwrap().time_ms = NOW_MS - 3_600_000;
    let attempts = [(NAME.to_owned(), Attempts { failures: 3, error: "no room".into(), retry_ms: 0 })].into();
    let node = Arc::make_mut(state.nodes.get_mut(&1).unwrap());
    (node.availability, node.evacuation) = (Availability::Drain, Some(Evacuation { attempts, ..Default::default() }));
    let seen_by = |stack: &str| overview::status(&state, &Scope::Stacks([stack.to_owned()].into()), NOW_MS).problems;
    assert_eq!(kinds(&seen_by("stack0")), ["volume-backup-late", "volume-standby-late", "volume-move-failed"]);
    assert_eq!(seen_by("other"), []);
}

#[test]
fn a_failed_manual_backup_is_a_problem_without_its_operation_while_its_target_exists() {
    let mut state = protected();
    volume(&mut state).backup.failed_request = Some(("nas".into(), "a disk is full".into()));
    assert_eq!(problems(&state)[0].message, "its last backup to nas failed: a disk is full");
    state.volume_targets.clear();
    assert_eq!(problems(&state), []);
}

#[test]
fn a_limited_key_sees_no_volume_of_another_stack_in_errors_or_interruptions() {
    let (mut state, name, stack) = (protected(), "other_secret".to_owned(), "other".to_owned());
    let other = Volume { name: name.clone(), stack: stack.clone(), ..Volume::default() };
    state.volumes.insert(name.clone(), Arc::new(other));
    let error = format!("copy volume {NAME} and volume {name}: no space");
    volume(&mut state).backup.failed_request = Some(("nas".into(), error.clone()));
    volume(&mut state).standby.attempts.error = error.clone();
    let attempts = [(NAME.to_owned(), Attempts { failures: 3, error, retry_ms: 0 })].into();
    let node = Arc::make_mut(state.nodes.get_mut(&1).unwrap());
    (node.availability, node.evacuation) = (Availability::Drain, Some(Evacuation { attempts, ..Default::default() }));
    for container in state.containers.values_mut().map(Arc::make_mut) {
        (container.node_id, container.status, container.verdict) = (0, None, Default::default());
        container.pending_reason = "waiting for its volume".into();
    }
    add_operation(&mut state, OperationKind::Move, |one| {
        one.is_holding = true;
        one.volumes.insert(0, OperationVolume { name, stack, ..OperationVolume::default() });
    });
    assert_eq!(problems(&state).iter().filter(|one| one.message.contains("other_secret")).count(), 4);
    let seen = overview::status(&state, &Scope::Stacks(["stack0".to_owned()].into()), NOW_MS);
    assert!(seen.problems.len() == 4 && !format!("{seen:?}").contains("other_secret"), "{seen:#?}");
    let expected = "copy volume stack0_data and volume [hidden]: no space";
    assert_eq!(seen.problems.iter().filter(|one| one.message.ends_with(expected)).count(), 3);
}

#[test]
fn a_service_that_an_operation_holds_is_a_warning_that_names_the_operation() {
    let mut state = protected();
    for container in state.containers.values_mut().map(Arc::make_mut) {
        (container.node_id, container.status, container.verdict) = (0, None, Default::default());
        container.pending_reason = "waiting for its volume".into();
    }
    assert_eq!(kinds(&problems(&state)), ["service-down"]);
    add_operation(&mut state, OperationKind::Move, |one| one.is_holding = true);
    let status = status(&state, healthy());
    assert_eq!((status.severity, status.services.healthy), (Severity::Warning, 0));
    assert!(status.problems[0].message.ends_with("interrupted by a move of volume stack0_data"), "{status:#?}");
}

#[test]
fn a_service_that_its_agent_has_stopped_for_a_backup_is_a_warning() {
    let mut state = protected();
    let containers = state.containers.keys().cloned().collect();
    add_operation(&mut state, OperationKind::Backup, |one| {
        (one.agent_stops, one.is_assigned, one.containers) = (true, true, containers);
        one.step = remuda_api::volume::operation::OperationStep::LastPass;
    });
    assert_eq!(kinds(&problems(&state)), ["service-starting"]);
}

#[test]
fn an_exchange_past_its_deadline_is_an_outage() {
    for (limit_ms, expected) in [(Some(1), "service-starting"), (None, "service-down")] {
        let mut state = protected();
        for container in state.containers.values_mut().map(Arc::make_mut) {
            (container.node_id, container.status, container.verdict) = (0, None, Default::default());
            container.pending_reason = "waiting for its volume".into();
        }
        add_operation(&mut state, OperationKind::Restore, |one| {
            (one.is_holding, one.volumes[0].is_exchanged, one.limit_ms) = (true, true, limit_ms);
            one.step = remuda_api::volume::operation::OperationStep::Switching;
        });
        assert_eq!(kinds(&problems(&state)), [expected]);
    }
}

#[test]
fn a_dead_host_and_its_services_name_the_best_recovery() {
    let mut state = protected();
    state.live.get_mut(&1).unwrap().state = HostState::Dead;
    let count = |state: &State, command: &str| problems(state).iter().filter(|one| one.fix.contains(command)).count();
    assert_eq!(count(&state, "`remuda volume failover stack0_data`"), 2, "{:#?}", problems(&state));
    volume(&mut state).standby.copy = None;
    assert_eq!((count(&state, "volume failover"), count(&state, "`remuda volume restore stack0_data")), (0, 2));
    state.volume_targets.clear();
    assert_eq!(count(&state, "volume restore"), 0);
}

#[test]
fn the_prediction_for_a_host_states_what_would_remain() {
    let notes = |state: &State, node_id| impact::of_host(state, &state.nodes[&node_id], &[], NOW_MS).notes;
    let mut state = protected();
    let both = "volume stack0_data would still have a standby copy on h2 (4 minutes old) and a backup in target nas \
                (3 hours old), unless that directory is on this host";
    assert_eq!(notes(&state, 1), [both]);
    assert_eq!(notes(&state, 2), ["the standby copies of these volumes would be lost: stack0_data"]);
    (volume(&mut state).standby.copy, volume(&mut state).backup.last_ms) = (None, 0);
    assert!(notes(&state, 1)[0].ends_with("nothing would remain"));
}

#[test]
fn the_metrics_have_the_times_of_the_backup_and_the_standby_copy() {
    let state = protected();
    let text = metrics::encode(&state, &status(&state, healthy()), &[], &[]);
    for (name, age_s) in [("backup", 3 * 3600), ("standby", 240)] {
        let series = format!("remuda_volume_{name}_timestamp_seconds{{volume=\"{NAME}\",stack=\"stack0\"}} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&series)).expect(&text);
        assert_eq!(value.trim_end_matches(".0"), (NOW_MS / 1000 - age_s).to_string());
    }
}
