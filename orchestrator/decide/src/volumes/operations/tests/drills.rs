//! Restore drills.

use remuda_api::volume::operation::OperationState::{Failed, Succeeded};
use remuda_api::volume::operation::VolumeVerify;
use remuda_api::volume::spec::VerifySpec;

use super::*;

fn with_command() -> VolumeVerify {
    let mut request = VolumeVerify::default();
    request.command = vec!["check".into()];
    request
}

fn start_drill(fleet: &mut Fleet, snapshot: &str) -> String {
    fleet.start(request::plan_verify(&fleet.state, DATA, &with_command(), &fleet.listed(snapshot)))
}

fn verified_daily(mut data: VolumeSpec) -> VolumeSpec {
    let mut verify = VerifySpec::default();
    (verify.schedule, verify.command) = (Some("@every 86400s".into()), vec!["check".into()]);
    data.backup.as_mut().unwrap().verify = Some(verify);
    data
}

#[test]
fn a_drill_leaves_the_service_alone_blocks_nothing_and_reports_its_time() {
    let mut fleet = Fleet::current(scheduled());
    fleet.next_backup();
    let (before, id) = (fleet.state.containers.clone(), start_drill(&mut fleet, SNAPSHOT));
    fleet.wait(5_000);
    fleet.run_until(&id, OperationStep::Checking);
    let Work::Drill { drill, .. } = fleet.tasks().remove(0).1.work else { panic!("no drill") };
    assert_eq!((drill.command, drill.timeout_ms), (vec!["check".to_owned()], 600_000));
    assert!(
        request::start(&mut fleet.state.clone(), restore(&fleet.state, VolumeRestore::default()).unwrap(), "bob", 0)
            .is_ok()
    );
    fleet.wait(2_000);
    assert_eq!(fleet.run(), "Restore Drill");
    fleet.assert_ended(&id, Succeeded, "");
    assert_eq!((fleet.backup_status().recovery_ms, &fleet.state.containers), (Some(7_200), &before));
    assert!(fleet.backup_status().verified.is_some() && fleet.listed(SNAPSHOT).verified.is_some());
}

#[test]
fn a_full_or_silent_destination_does_not_count_against_a_backup() {
    let no_space = "not enough disk space for the copy: 3 MiB are free and at least 9 MiB are needed";
    let mut fleet = Fleet::current(scheduled());
    fleet.next_backup();
    start_drill(&mut fleet, SNAPSHOT);
    fleet.run();
    let start_restore = |fleet: &mut Fleet| {
        fleet.start(request::plan_restore(&fleet.state, DATA, &VolumeRestore::default(), &fleet.listed(SNAPSHOT), None))
    };
    let assert_harmless = |fleet: &Fleet, id: &str, error: &str| {
        fleet.assert_ended(id, Failed, error);
        let status = fleet.backup_status();
        assert!(status.fault.is_none() && status.verified.is_some(), "{status:?}");
    };
    for (is_drill, error) in [(false, no_space), (false, "repository /backups: a disk is full"), (true, no_space)] {
        let id = if is_drill { start_drill(&mut fleet, SNAPSHOT) } else { start_restore(&mut fleet) };
        fleet.fail_task_with(error);
        assert_harmless(&fleet, &id, error);
        fleet.run();
    }
    let id = start_restore(&mut fleet);
    fleet.set_state(1, HostState::Suspect);
    fleet.tick();
    fleet.wait(180_000);
    assert_harmless(&fleet, &id, "waiting for host h1");
}

#[test]
fn a_failed_drill_stands_until_one_passes() {
    let mut fleet = Fleet::current(scheduled());
    fleet.next_backup();
    start_drill(&mut fleet, SNAPSHOT);
    fleet.run();
    let id = start_drill(&mut fleet, SNAPSHOT);
    fleet.run_until(&id, OperationStep::Checking);
    fleet.fail_task();
    fleet.assert_ended(&id, Failed, "disk full");
    fleet.start(request::plan_restore(&fleet.state, DATA, &VolumeRestore::default(), &fleet.listed(SNAPSHOT), None));
    fleet.run();
    fleet.next_backup();
    let status = fleet.backup_status();
    assert!(status.verified.is_none() && status.fault.unwrap().starts_with("the drill of snapshot abc123 failed"));

    let id = start_drill(&mut fleet, SNAPSHOT);
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "not known to be a backup of its present data");
    assert_eq!((fleet.backup_status().verified, fleet.backup_status().fault), (None, None));
}

#[test]
fn the_verified_snapshot_outlasts_retention_and_the_verification_ends_with_it() {
    let mut fleet = Fleet::current(verified_daily(keeping(1)));
    fleet.next_backup();
    fleet.wait(86_400_000);
    assert!(fleet.run().contains("Drill"));
    for _ in 0..3 {
        fleet.next_backup();
    }
    assert_eq!(fleet.repository.keys().collect::<Vec<_>>(), ["00000004", SNAPSHOT]);
    assert!(fleet.backup_status().verified.is_some());
    fleet.repository.remove(SNAPSHOT);
    fleet.start(request::plan_check(&fleet.state, "t", &Default::default()));
    fleet.run();
    assert_eq!(fleet.backup_status().verified, None);
}

#[test]
fn a_drill_needs_one_service_a_test_and_a_host_with_space() {
    let mut fleet = Fleet::current(scheduled());
    fleet.outcome.size_bytes = Some(1_000);
    fleet.next_backup();
    let plan = |fleet: &Fleet, request: &VolumeVerify| {
        request::plan_verify(&fleet.state, DATA, request, &fleet.listed(SNAPSHOT))
    };
    fleet.report(1).available_bytes = Some(999);
    assert_eq!(plan(&fleet, &with_command()).unwrap().to, 2);
    let mut request = with_command();
    request.host = Some("h1".into());
    assert_rejected(plan(&fleet, &request), "the data needs");
    (request.host, request.timeout_ms) = (None, Some(0));
    assert_rejected(plan(&fleet, &request), "the timeout must be between");

    let mut spec = stack(scheduled());
    let mut reader = mounting(&["data"]);
    reader.engine.no_healthcheck = true;
    spec.services.insert("reader".into(), reader);
    fleet.deploy(&spec);
    assert_rejected(plan(&fleet, &with_command()), "choose one with `--service`");
    let mut request = VolumeVerify::default();
    request.service = Some("reader".into());
    assert_rejected(plan(&fleet, &request), "has no health check");
    spec.volumes.insert("data".into(), verified_daily(scheduled()));
    assert_eq!(accept::stack(&fleet.state, "s", &spec, false)[0].field, "volumes.data.backup.verify.service");
}

#[test]
fn retention_keeps_the_last_good_snapshot_after_a_failed_drill_and_everything_in_a_damaged_target() {
    let mut fleet = Fleet::current(keeping(1));
    fleet.next_backup();
    start_drill(&mut fleet, SNAPSHOT);
    fleet.run();
    fleet.next_backup();
    let id = start_drill(&mut fleet, "00000001");
    fleet.run_until(&id, OperationStep::Checking);
    fleet.fail_task();
    fleet.next_backup();
    assert_eq!(fleet.repository.keys().collect::<Vec<_>>(), ["00000002", SNAPSHOT]);
    assert_eq!((fleet.backup_status().verified, fleet.listed(SNAPSHOT).verified), (None, None));

    fleet.outcome.damage = Some("a pack is lost".into());
    fleet.start(request::plan_check(&fleet.state, "t", &Default::default()));
    fleet.run();
    fleet.next_backup();
    assert_eq!(fleet.repository.len(), 3);
}

#[test]
fn a_drill_fails_if_its_service_loses_the_volume_or_has_no_image() {
    let mut fleet = Fleet::current(scheduled());
    fleet.next_backup();
    let id = start_drill(&mut fleet, SNAPSHOT);
    let mut state = fleet.state.clone();
    state.services.values_mut().for_each(|service| Arc::make_mut(service).spec.image = None);
    assert_rejected(
        request::plan_verify(&state, DATA, &with_command(), &fleet.listed(SNAPSHOT)),
        "not run from an image",
    );
    let mut spec = stack(scheduled());
    spec.services.insert("db".into(), mounting(&["log"]));
    fleet.deploy(&spec);
    fleet.assert_ended(&id, Failed, "service s/db does not mount volume s_data");
}

#[test]
fn other_snapshots_settle_no_failure_and_replaced_data_is_not_verified() {
    let mut fleet = Fleet::current(scheduled());
    fleet.next_backup();
    fleet.next_backup();
    fleet.repository.insert("f0".into(), fleet.repository[SNAPSHOT].clone());
    for snapshot in ["00000001", SNAPSHOT] {
        start_drill(&mut fleet, snapshot);
        fleet.fail_task();
        fleet.run();
    }
    for (snapshot, is_settled) in [(SNAPSHOT, false), ("f0", false), ("00000001", true)] {
        start_drill(&mut fleet, snapshot);
        fleet.run();
        assert_eq!(fleet.backup_status().fault.is_none(), is_settled, "{snapshot}");
    }
    assert!(fleet.backup_status().verified.is_some());
    fleet.start(restore(&fleet.state, VolumeRestore::default()));
    fleet.run();
    start_drill(&mut fleet, "00000001");
    fleet.run();
    assert_eq!(fleet.backup_status().verified, None);
}

#[test]
fn a_snapshot_without_a_record_verifies_nothing() {
    let mut fleet = Fleet::current(scheduled());
    fleet.next_backup();
    fleet.state.volume_snapshots.retain(|_, _| false);
    let id = start_drill(&mut fleet, SNAPSHOT);
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "does not count as verified");
    assert_eq!(fleet.backup_status().verified, None);
}

#[test]
fn a_leader_plans_the_drill_that_an_earlier_one_could_not() {
    let mut fleet = Fleet::current(verified_daily(scheduled()));
    crate::volumes::identity::edit(&mut fleet.state, DATA, |volume| volume.verification.next_ms = None);
    fleet.settle();
    assert!(fleet.state.volumes[DATA].verification.next_ms > Some(fleet.now_ms));
}
