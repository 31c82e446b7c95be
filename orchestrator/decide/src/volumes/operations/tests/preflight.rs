//! What is checked before containers stop, and what happens if they do not start again.

use remuda_api::image::ImageStatus;
use remuda_api::volume::operation::OperationState::{Failed, Succeeded};
use remuda_api::volume::operation::{VolumeFailover, VolumeRevert};
use remuda_api::volume::spec::SnapshotMode;

use super::*;
use crate::volumes::operations::{copies, view};

fn in_mode(mode: SnapshotMode) -> VolumeSpec {
    with_snapshot(SnapshotSpec {
        mode,
        before: vec!["lock".into()],
        after: vec!["unlock".into()],
        ..Default::default()
    })
}

/// The database also mounts a file of its host.
fn with_file(data: VolumeSpec) -> Fleet {
    let (mut fleet, mut spec) = (Fleet::empty(), stack(data));
    let file = Mount {
        kind: "bind".into(),
        source: "/db.conf".into(),
        target: "/c".into(),
        read_only: true,
        ..Mount::default()
    };
    spec.services.get_mut("db").unwrap().engine.mounts.push(file);
    fleet.upgrade();
    fleet.deploy(&spec);
    fleet
}

#[test]
fn a_backup_opens_its_target_before_it_runs_a_command_or_stops_anything() {
    let mut fleet = Fleet::current(in_mode(SnapshotMode::Stop));
    let id = fleet.start_backup();
    assert!(fleet.tasks()[0].1.with_secrets(&fleet.state, &Reversed, str::to_owned).work.contains("hunter2"));
    let shown = view::operation(&fleet.state, fleet.operation(&id));
    assert_eq!((shown.step, shown.message.as_deref()), (OperationStep::Queued, Some("checking the target")));
    fleet.fail_task();
    fleet.assert_rolled_back(&id, Failed, "disk full");
    assert_eq!(fleet.run(), "");
}

#[test]
fn the_agent_stops_the_containers_with_a_deadline_and_they_keep_their_places() {
    let stop = "Preflight Command Prepare Stop Snapshot Command Backup Check Discard";
    for (mode, tasks) in
        [(SnapshotMode::Stop, stop), (SnapshotMode::Direct, "Preflight Command Stop DirectBackup Check Command")]
    {
        let mut fleet = Fleet::current(in_mode(mode));
        let id = fleet.start_backup();
        fleet.run_until(&id, OperationStep::LastPass);
        let task = fleet.tasks().remove(0).1;
        let Work::WhileStopped { containers, limit_ms, .. } = &task.work else { panic!("{task:?}") };
        assert!(containers == &["s-db-1"] && Some(*limit_ms) < fleet.operation(&id).limit_ms);
        let has_password = task.with_secrets(&fleet.state, &Reversed, str::to_owned).work.contains("hunter2");
        assert_eq!((has_password, fleet.running()), (mode == SnapshotMode::Direct, vec![1]));
        let sorted = |tasks: &str| tasks.split(' ').map(str::to_owned).collect::<std::collections::BTreeSet<_>>();
        assert_eq!(sorted(&fleet.run()), sorted(tasks));
        fleet.assert_ended(&id, Succeeded, "");
        assert_eq!(fleet.backup_status().snapshot.as_deref(), Some(SNAPSHOT));
    }
    let old = Fleet::with(in_mode(SnapshotMode::Direct));
    assert_rejected(request::plan_backup(&old.state, DATA, &VolumeBackup::default()), "older agent");
}

#[test]
fn a_direct_backup_waits_for_a_prune_before_it_runs_a_command() {
    let mut fleet = Fleet::current(in_mode(SnapshotMode::Direct));
    fleet.start_backup();
    fleet.run();
    fleet.start(request::plan_forget(&fleet.state, "t", &[fleet.listed(SNAPSHOT)]));
    let id = fleet.start_backup();
    let kinds: Vec<_> = fleet.tasks().iter().map(|(_, task)| kind(&task.work).to_owned()).collect();
    assert_eq!(kinds, ["Forget"]);
    assert_eq!(fleet.operation(&id).step, OperationStep::Checking);
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "");
}

#[test]
fn a_volume_whose_copy_does_not_fit_is_read_directly_only_if_nothing_runs() {
    let mut fleet = Fleet::current(VolumeSpec::default());
    fleet.outcome.lacks_bytes = Some(1 << 20);
    let id = fleet.start_backup();
    assert_eq!(fleet.run(), "Preflight");
    fleet.assert_rolled_back(&id, Failed, "mode: direct");

    let service_id = fleet.state.containers["s-db-1"].service_id;
    declare::scale(&mut fleet.state, service_id, 0);
    fleet.settle();
    let id = fleet.start_backup();
    assert_eq!(fleet.run(), "Preflight DirectBackup Check");
    fleet.assert_ended(&id, Succeeded, "");
}

#[test]
fn a_move_fails_without_a_stop_if_the_destination_lacks_a_bind_source() {
    let mut fleet = with_file(VolumeSpec::default());
    let (before, id) = (fleet.state.containers.clone(), fleet.start_move());
    let (host, task) = fleet.tasks().remove(0);
    assert!(host == 2 && matches!(task.work, Work::Preflight { bind_sources, .. } if bind_sources == ["/db.conf"]));
    fleet.fail_task();
    fleet.assert_rolled_back(&id, Failed, "h2: disk full");
    assert_eq!(fleet.state.containers, before);
}

#[test]
fn a_standby_host_without_a_bind_source_or_the_image_gets_its_copy_and_is_reported() {
    let error = |fleet: &Fleet| {
        let status = view::standby(&fleet.state, &fleet.state.volumes[DATA], fleet.now_ms).unwrap();
        status.copy.and(status.error).unwrap_or_default()
    };
    let mut fleet = with_file(with_standby());
    fleet.fail_task();
    fleet.run();
    assert_eq!(error(&fleet), "a failover could not start the service: h2: disk full");

    fleet.node(2).facts.features.push(remuda_api::image::FEATURE.into());
    let fail_pull = |fleet: &mut Fleet| {
        let service = fleet.state.services.values().next().unwrap().clone();
        let pull = crate::volumes::operations::images::pull(&fleet.state, &service).unwrap();
        assert_eq!(pull.node_ids, [2].into());
        let status = ImageStatus { service_id: service.id, request: pull.request, error: "no such image".into() };
        fleet.state.live.get_mut(&2).unwrap().prefetched = vec![status];
    };
    fleet.wait(60_000);
    while fleet.finish_task() {}
    fail_pull(&mut fleet);
    fleet.tick();
    assert!(error(&fleet).ends_with("h2 failed to pull db: no such image"), "{}", error(&fleet));

    fleet.run();
    lose(&mut fleet.state, 1);
    let id = fleet.start(request::plan_failover(&fleet.state, DATA, &VolumeFailover::default()));
    fleet.finish_task();
    fail_pull(&mut fleet);
    fleet.tick();
    fleet.assert_ended(&id, Failed, "no such image");
    assert!(fleet.state.volumes[DATA].standby.copy.is_some(), "the copy is not used up");
}

#[test]
fn the_hosts_exchange_their_roles_after_a_failover_to_the_named_standby_host() {
    let standby = Some(StandbySpec { every_ms: 60_000, host: Some("h3".into()) });
    let mut fleet = Fleet::current(VolumeSpec { standby, ..VolumeSpec::default() });
    fleet.set_state(2, HostState::Dead);
    fleet.run();
    lose(&mut fleet.state, 1);
    fleet.start(request::plan_failover(&fleet.state, DATA, &VolumeFailover::default()));
    fleet.run();
    fleet.set_state(1, HostState::Ready);
    for _ in 0..2 {
        fleet.wait(60_000);
        fleet.run();
    }
    let volume = &fleet.state.volumes[DATA];
    assert_eq!((volume.node_id, volume.standby.copy.as_ref().map(|copy| copy.node_id)), (3, Some(1)));
}

#[test]
fn a_move_whose_service_does_not_start_fails_with_its_error_and_the_way_back_is_open_at_once() {
    for waits in [true, false] {
        let mut fleet = Fleet::current(VolumeSpec::default());
        let id = fleet.start_move();
        fleet.run_until(&id, OperationStep::Switching);
        fleet.crash = Some("exited with code 1 (next start in 2s)");
        fleet.finish_task();
        assert_rejected(request::cancel(&mut fleet.state, &id, "bob", 0), "run `remuda volume move s_data h1`");
        if waits {
            fleet.wait(15_000);
            fleet.assert_ended(&id, Failed, "exited with code 1; to go back, run `remuda volume move s_data h1`");
        }
        let back = fleet.start(request::plan_move(&fleet.state, DATA, &to("h1")));
        fleet.assert_ended(&id, Failed, "the new data is in place on h2");
        fleet.crash = None;
        fleet.run();
        fleet.assert_ended(&back, Succeeded, "");
        assert_eq!(fleet.running(), [1]);
    }
}

#[test]
fn a_container_without_a_health_check_has_to_keep_running() {
    let mut fleet = Fleet::current(VolumeSpec::default());
    let id = fleet.start(restore(&fleet.state, VolumeRestore::default()));
    while fleet.finish_task() {}
    assert_eq!(fleet.operation(&id).message, "checking that the containers keep running");
    fleet.crash = Some("exited with code 2");
    fleet.wait(1_000);
    fleet.wait(15_000);
    fleet.assert_ended(&id, Failed, &format!("run `remuda volume revert s_data --copy {id}-old`"));
}

#[test]
fn a_revert_installs_an_old_copy_on_its_host_with_all_of_its_volumes() {
    let mut fleet = Fleet::current(VolumeSpec::default());
    let moved = fleet.start_move();
    fleet.run();
    let found = copies::of(&fleet.state, DATA).remove(0);
    let id = fleet.start(request::plan_revert(&fleet.state, DATA, &found, &VolumeRevert::default()));
    let (host, task) = fleet.tasks().remove(0);
    let Work::Install { copy, volumes, .. } = task.work else { panic!("{task:?}") };
    assert_eq!((host, copy, volumes.len()), (1, format!("{moved}-old"), 2));
    assert_rejected(request::cancel(&mut fleet.state, &id, "bob", 0), "can no longer be cancelled");
    assert_rejected(copies::removable(&fleet.state, DATA, None, false), "is reading copy");
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "");
    assert_eq!((fleet.running(), fleet.copies(2)), (vec![1], vec!["old"]));

    fleet.report(2).copies.as_mut().unwrap()[0].stack = "other".into();
    let found = copies::of(&fleet.state, DATA).into_iter().find(|found| found.node_id == 2).unwrap();
    assert_rejected(request::plan_revert(&fleet.state, DATA, &found, &VolumeRevert::default()), "another stack");
}

#[test]
fn a_requested_backup_after_which_the_service_does_not_start_is_kept_and_fails() {
    let mut fleet = Fleet::current(with_snapshot(SnapshotSpec { mode: SnapshotMode::Stop, ..Default::default() }));
    let id = fleet.start_backup();
    fleet.run_until(&id, OperationStep::LastPass);
    fleet.crash = Some("exited with code 3");
    fleet.finish_task();
    fleet.wait(15_000);
    fleet.run();
    fleet.assert_ended(&id, Failed, "the copy is complete; timed out waiting for s-db-1 to start: exited with code 3");
    assert_eq!(fleet.backup_status().snapshot.as_deref(), Some(SNAPSHOT));
}
