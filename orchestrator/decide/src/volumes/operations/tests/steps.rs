//! The steps of each kind of operation, and their rollbacks.

use remuda_api::resource::Availability;
use remuda_api::volume::operation::OperationState::{Cancelled, Failed, Running, Succeeded};
use remuda_api::volume::operation::{VolumeExport, VolumeFailover, VolumeImport};
use remuda_api::volume::spec::SnapshotMode;

use super::*;
use crate::volumes::operations::reports::{self, Reports};

#[test]
fn a_move_takes_the_whole_group_and_keeps_the_old_data() {
    let mut fleet = Fleet::new();
    let id = fleet.start_move();
    assert_eq!(fleet.running(), [1], "the service runs during the first pass");
    fleet.run_until(&id, OperationStep::LastPass);
    assert!(fleet.state.containers["s-db-1"].pending_reason.starts_with("waiting for volume s_data"));
    assert_eq!(fleet.run(), "Send Send Install Retire Retire");
    fleet.assert_ended(&id, Succeeded, "");
    assert!(fleet.state.volumes.values().all(|one| one.node_id == 2 && one.id.starts_with(&id)));
    assert_eq!((fleet.running(), fleet.copies(1)), (vec![2], vec!["old"]));
    assert!(fleet.operation(&id).interruption_ms.is_some_and(|ms| ms > 0));

    let back = fleet.start(request::plan_move(&fleet.state, DATA, &to("h1")));
    fleet.run();
    fleet.assert_ended(&back, Succeeded, "");
}

#[test]
fn a_failure_or_a_cancellation_at_any_step_of_a_move_rolls_it_back() {
    for step in [OperationStep::Copying, OperationStep::LastPass, OperationStep::Switching] {
        for (state, text) in [(Failed, "disk full"), (Cancelled, "cancelled by bob")] {
            let mut fleet = Fleet::new();
            let id = fleet.start_move();
            fleet.run_until(&id, step);
            match state {
                Failed => fleet.fail_task(),
                _ => request::cancel(&mut fleet.state, &id, "bob", fleet.now_ms).unwrap(),
            }
            fleet.settle();
            fleet.assert_rolled_back(&id, state, text);
            let retired =
                fleet.tasks().iter().filter(|(host, task)| *host == 2 && kind(&task.work) == "Retire").count();
            assert_eq!(retired, if step == OperationStep::Switching { 2 } else { 0 });
        }
    }
}

#[test]
fn a_held_move_rolls_back_if_a_host_stays_silent_but_not_for_a_new_leader() {
    let mut fleet = Fleet::new();
    let id = fleet.start_move();
    fleet.run_until(&id, OperationStep::LastPass);
    fleet.set_state(2, HostState::Suspect);
    fleet.wait(0);
    fleet.now_ms += 3_600_000;
    crate::resume::resume(&mut fleet.state, fleet.now_ms);
    fleet.wait(0);
    fleet.wait(29_000);
    assert_eq!(reconcile::next_deadline_ms(&fleet.state), Some(fleet.now_ms + 1_000));
    fleet.wait(1_000);
    fleet.assert_rolled_back(&id, Failed, "timed out waiting for host h2");
}

#[test]
fn a_lost_host_does_not_count_as_having_stopped_its_containers() {
    let mut fleet = Fleet::new();
    let id = fleet.start_move();
    let (_, task) = fleet.tasks().remove(0);
    fleet.report(1).tasks.insert(task.id, TaskStatus::Done(Outcome::default()));
    fleet.tick();
    lose(&mut fleet.state, 1);
    fleet.wait(1_000);
    fleet.set_state(1, HostState::Ready);
    fleet.tick();
    assert_eq!(fleet.operation(&id).message, "waiting for s-db-1 to stop");
}

#[test]
fn a_move_fails_if_its_group_grows_or_its_destination_is_removed() {
    let mut fleet = Fleet::new();
    let id = fleet.start_move();
    let mut grown = stack(VolumeSpec::default());
    grown.services.insert("db".into(), mounting(&["data", "log", "new"]));
    grown.volumes.insert("new".into(), VolumeSpec::default());
    fleet.deploy(&grown);
    fleet.run();
    fleet.assert_rolled_back(&id, Failed, "also mount volume s_new");

    let id = fleet.start_move();
    fleet.state.nodes.remove(&2);
    fleet.state.live.remove(&2);
    fleet.tick();
    fleet.assert_rolled_back(&id, Failed, "host h2 was removed");
}

#[test]
fn only_the_host_of_a_task_can_finish_it() {
    let mut fleet = Fleet::new();
    let id = fleet.start_move();
    let (_, task) = fleet.tasks().remove(0);
    fleet.report(3).tasks.insert(task.id, TaskStatus::Done(Outcome::default()));
    fleet.settle();
    assert_eq!(fleet.operation(&id).step, OperationStep::Copying);
}

#[test]
fn the_after_command_runs_whatever_became_of_the_copy() {
    let snapshot = SnapshotSpec { before: vec!["lock".into()], after: vec!["unlock".into()], ..Default::default() };
    let mut fleet = Fleet::with(with_snapshot(snapshot));
    let id = fleet.start_backup();
    assert_eq!(fleet.run(), "Command Prepare Snapshot Command Backup Discard");
    assert_eq!((fleet.operation(&id).interruption_ms, fleet.copies(1).len()), (Some(40), 0));
    assert_eq!(fleet.state.volumes["s_log"].backup.snapshot, SNAPSHOT);

    for step in [OperationStep::BeforeCommand, OperationStep::Copying, OperationStep::LastPass] {
        let id = fleet.start_backup();
        fleet.run_until(&id, step);
        fleet.fail_task();
        assert!(matches!(&fleet.tasks()[0].1.work, Work::Command { argv, .. } if argv == &["unlock"]));
        fleet.run();
        fleet.assert_rolled_back(&id, Failed, "disk full");
        assert_eq!(fleet.operation(&id).step, step);
    }
}

#[test]
fn a_backup_that_stops_the_containers_starts_them_again_even_on_a_paused_host() {
    let mut fleet = Fleet::with(with_snapshot(SnapshotSpec { mode: SnapshotMode::Stop, ..Default::default() }));
    fleet.node(1).availability = Availability::Pause;
    let id = fleet.start_backup();
    fleet.run_until(&id, OperationStep::LastPass);
    assert!(fleet.running().is_empty());
    fleet.run_until(&id, OperationStep::Uploading);
    assert_eq!(fleet.running(), [1]);
}

#[test]
fn failed_health_checks_do_not_count_during_a_pause_or_shortly_after_it() {
    use remuda_api::link::{CheckOutcome, CheckResult};
    let mut fleet = Fleet::empty();
    let mut spec = stack(VolumeSpec::default());
    let check = remuda_api::health::HealthCheck { port: 80, ..Default::default() };
    spec.services.get_mut("db").unwrap().health_check = Some(check);
    fleet.deploy(&spec);
    let vote = |fleet: &mut Fleet, outcome: CheckOutcome| {
        let endpoint_id = fleet.state.containers["s-db-1"].endpoint_id;
        let checks = vec![CheckResult { endpoint_id, outcome: outcome as i32, ..CheckResult::default() }];
        let said = Report { generation: u64::MAX, checks, ..Report::default() };
        (2..=3).for_each(|id| report::apply(&mut fleet.state, id, &said, fleet.now_ms));
        fleet.tick();
        fleet.state.containers.get("s-db-1").is_some_and(|container| container.is_serving())
    };
    assert!(vote(&mut fleet, CheckOutcome::Passing));
    let id = fleet.start_backup();
    fleet.run_until(&id, OperationStep::LastPass);
    assert!(vote(&mut fleet, CheckOutcome::Failing));
    fleet.run();
    assert!(vote(&mut fleet, CheckOutcome::Failing));
    fleet.now_ms += 60_000;
    assert!(!vote(&mut fleet, CheckOutcome::Failing));
}

#[test]
fn a_restore_in_place_keeps_the_id_and_only_rolls_forward() {
    let mut fleet = Fleet::new();
    let id = fleet.start(restore(&fleet.state, VolumeRestore::default()));
    fleet.fail_task();
    fleet.assert_rolled_back(&id, Failed, "disk full");

    let id = fleet.start(restore(&fleet.state, VolumeRestore::default()));
    fleet.run_until(&id, OperationStep::Switching);
    assert_rejected(request::cancel(&mut fleet.state, &id, "bob", 0), "can no longer be cancelled");
    lose(&mut fleet.state, 1);
    (0..2).for_each(|_| fleet.wait(3_600_000));
    assert_eq!(fleet.operation(&id).state, Running);
    fleet.set_state(1, HostState::Ready);
    fleet.run();
    fleet.assert_rolled_back(&id, Succeeded, "");
}

#[test]
fn a_stack_that_is_deployed_during_a_restore_into_a_new_fleet_waits_for_its_data() {
    let mut fleet = Fleet::empty();
    let id = fleet.start(restore(&fleet.state, VolumeRestore { host: Some("h3".into()), ..Default::default() }));
    fleet.deploy(&stack(VolumeSpec::default()));
    assert!(fleet.running().is_empty());
    assert_eq!(fleet.run(), "Restore Install");
    fleet.assert_ended(&id, Succeeded, "");
    assert_eq!((fleet.running(), fleet.state.volumes[DATA].stack.as_str()), (vec![3], "s"));
}

#[test]
fn a_service_runs_during_the_download_of_a_snapshot_that_also_has_a_removed_volume() {
    let (mut fleet, mut spec) = (Fleet::empty(), stack(VolumeSpec::default()));
    spec.services.insert("db".into(), mounting(&["data"]));
    fleet.deploy(&spec);
    let id = fleet.start(restore(&fleet.state, VolumeRestore::default()));
    assert_eq!((fleet.operation(&id).step, fleet.running()), (OperationStep::Receiving, vec![1]));
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "");
}

#[test]
fn data_that_was_installed_before_a_rollback_is_never_adopted() {
    let mut fleet = Fleet::empty();
    let id = fleet.start(restore(&fleet.state, VolumeRestore { host: Some("h3".into()), ..Default::default() }));
    fleet.run_until(&id, OperationStep::Switching);
    fleet.add_volume(3, DATA, &format!("{id}-0"));
    request::cancel(&mut fleet.state, &id, "bob", 0).unwrap();
    fleet.deploy(&stack(VolumeSpec::default()));
    assert_eq!(fleet.running(), [1]);
}

#[test]
fn a_restore_away_from_a_lost_host_cancels_what_is_stuck_there() {
    let mut fleet = Fleet::new();
    let backup = fleet.start_backup();
    lose(&mut fleet.state, 1);
    assert_rejected(restore(&fleet.state, VolumeRestore::default()), "name another host");
    let id = fleet.start(restore(&fleet.state, VolumeRestore { host: Some("h2".into()), ..Default::default() }));
    fleet.assert_ended(&backup, Cancelled, "cancelled for the restore");
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "");
    assert_eq!(fleet.running(), [2]);
}

#[test]
fn a_failover_does_not_wait_for_the_old_host_and_retires_its_data_when_it_returns() {
    for state in [HostState::Dead, HostState::ControlLost] {
        let mut fleet = Fleet::with(with_standby());
        assert_eq!(fleet.run(), "Prepare Snapshot Send");
        fleet.set_state(1, state);
        let id = fleet.start(request::plan_failover(&fleet.state, "s_log", &VolumeFailover::default()));
        fleet.finish_task();
        fleet.wait(2_000);
        fleet.assert_ended(&id, Succeeded, "");
        assert_eq!((fleet.running(), fleet.state.containers.len()), (vec![2], 1));
        assert_eq!(fleet.state.nodes[&1].leftovers.len(), 1);
        fleet.set_state(1, HostState::Ready);
        fleet.run();
        assert!(fleet.volumes(1).is_empty() && fleet.copies(1).contains(&"old"));
    }
}

#[test]
fn a_failover_that_installs_the_standby_copy_only_rolls_forward_and_reports_a_long_wait() {
    let mut fleet = Fleet::with(with_standby());
    fleet.run();
    lose(&mut fleet.state, 1);
    let id = fleet.start(request::plan_failover(&fleet.state, DATA, &VolumeFailover::default()));
    assert_rejected(request::cancel(&mut fleet.state, &id, "bob", 0), "can no longer be cancelled");
    fleet.set_state(2, HostState::Suspect);
    (0..3).for_each(|_| fleet.wait(3_600_000));
    assert_eq!(format!("{:?}", fleet.state.events).matches("cannot be rolled back").count(), 1);
    fleet.set_state(2, HostState::Ready);
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "");
}

#[test]
fn an_import_and_an_export_end_with_their_stream_or_without_a_client() {
    let mut fleet = Fleet::new();
    for (result, state, text) in [(Some(Err("damaged".to_owned())), Failed, "damaged"), (None, Failed, "timed out")] {
        let id = fleet.start(request::plan_import(&fleet.state, DATA, &VolumeImport::default(), None));
        if let Some(result) = result {
            assert_eq!(request::begin_stream(&mut fleet.state, &id, fleet.now_ms).unwrap().0, 1);
            assert_rejected(request::begin_stream(&mut fleet.state, &id, 0), "already being transferred");
            request::end_stream(&mut fleet.state, &id, result, fleet.now_ms);
        }
        fleet.wait(600_000);
        fleet.assert_rolled_back(&id, state, text);
    }
    let id = fleet.start(request::plan_export(&fleet.state, DATA, &VolumeExport::default()));
    assert_rejected(request::begin_stream(&mut fleet.state, &id, 0), "transfers no archive now");
    assert_eq!(fleet.run(), "Prepare Snapshot");
    request::begin_stream(&mut fleet.state, &id, fleet.now_ms).unwrap();
    request::end_stream(&mut fleet.state, &id, Ok(()), fleet.now_ms);
    fleet.tick();
    assert_eq!((fleet.run().as_str(), fleet.operation(&id).state), ("Discard", Succeeded));
}

#[test]
fn a_restored_server_neither_continues_nor_undoes_the_operations_of_its_backup() {
    let mut fleet = Fleet::new();
    let id = fleet.start_move();
    fleet.run_until(&id, OperationStep::Switching);
    crate::restore::mark(&mut fleet.state, 1, fleet.now_ms);
    fleet.assert_ended(&id, Failed, "restored from a backup");
    assert!(tasks::by_host(&fleet.state).is_empty());
}

#[test]
fn a_task_gets_the_repository_but_never_the_server_password() {
    let mut fleet = Fleet::new();
    let id = fleet.start_backup();
    fleet.run_until(&id, OperationStep::Uploading);
    let sent = fleet.tasks()[0].1.with_secrets(&fleet.state, &Reversed, str::to_owned).work;
    assert!(sent.contains("hunter2") && !sent.contains("only-servers"), "{sent}");
    let stored = crate::persist::writes(&State::default(), &fleet.state).unwrap();
    let is_clear =
        |write| matches!(write, crate::persist::Write::Put(_, json) if json.windows(7).any(|w| w == b"hunter2"));
    assert!(!stored.into_iter().any(is_clear));
}

#[test]
fn reports_are_cleaned_and_progress_causes_no_change() {
    let json = r#"{"tasks": {"a": {"failed": "x\u001by"}, "b": {"done": {"snapshot": "--help"}}},
        "copies": [{"id": "../x"}], "sizes_bytes": {"a/b": 1}}"#;
    let report = reports::parse(json, |_| {}).unwrap();
    assert_eq!(report.tasks["a"], TaskStatus::Failed("x y".into()));
    assert_eq!(report.tasks["b"], TaskStatus::Done(Outcome::default()));
    assert_eq!((report.copies, report.sizes_bytes.len(), reports::parse("[", |_| {})), (Some(Vec::new()), 0, None));

    let (fleet, mut all) = (Fleet::new(), Reports::default());
    let with = |status| VolumeReport { tasks: [("a".into(), status)].into(), ..VolumeReport::default() };
    let running = |done_bytes| with(TaskStatus::Running { done_bytes, total_bytes: 9, waiting_for: None });
    let sequence = [VolumeReport::default(), running(1), running(2), with(TaskStatus::Failed(String::new()))];
    assert_eq!(sequence.map(|report| all.insert(&fleet.state, 1, report)), [false, false, false, true]);
}
