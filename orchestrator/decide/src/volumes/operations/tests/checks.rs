//! Checks of targets, and the reasons for which a backup does not count.

use remuda_api::volume::operation::OperationState::{Failed, Succeeded};
use remuda_api::volume::spec::SnapshotMode;
use remuda_api::volume::target::{READ_ALL_BYTES, TargetCheck};

use super::*;
use crate::volumes::operations::{checks, evidence};

const HOUR_MS: u64 = 3_600_000;

fn backed_up() -> Fleet {
    let mut fleet = Fleet::current(VolumeSpec::default());
    fleet.start_backup();
    assert_eq!(fleet.run(), "Preflight Prepare Snapshot Backup Check Discard");
    assert_eq!(fleet.backup_status().fault, None);
    fleet
}

fn check(fleet: &mut Fleet, read_bytes: Option<u64>, host: Option<&str>) -> String {
    let mut asked = TargetCheck::default();
    (asked.read_bytes, asked.host) = (read_bytes, host.map(str::to_owned));
    let id = fleet.start(request::plan_check(&fleet.state, "t", &asked));
    fleet.run();
    id
}

#[track_caller]
fn assert_fault(fleet: &Fleet, text: &str) {
    let fault = fleet.backup_status().fault.unwrap_or_default();
    assert!(fault.contains(text), "{fault}");
}

#[test]
fn a_target_is_listed_every_hour_and_read_every_day() {
    let (mut fleet, mut reads) = (backed_up(), Vec::new());
    for _ in 0..24 {
        fleet.wait(HOUR_MS);
        let Work::Check { read_bytes, snapshots, .. } = fleet.tasks().remove(0).1.work else { panic!("no check") };
        assert_eq!(snapshots, [SNAPSHOT]);
        reads.extend(read_bytes);
        fleet.run();
    }
    assert_eq!(reads, [256 << 20]);
    assert_eq!(fleet.state.volume_operations.len(), 2, "only the last check is kept");
}

#[test]
fn a_deleted_snapshot_is_reported_until_the_next_backup() {
    let mut fleet = backed_up();
    fleet.repository.clear();
    fleet.wait(HOUR_MS);
    fleet.run();
    assert_fault(&fleet, "target t has lost 1 snapshot");
    assert_eq!(
        (fleet.backup_status().last, fleet.events("target-problem")),
        (None, vec!["it no longer has snapshot abc123"])
    );
    fleet.start_backup();
    fleet.run();
    assert_eq!(fleet.backup_status().fault, None);
}

#[test]
fn a_replaced_repository_counts_only_if_it_has_the_snapshots() {
    for has_snapshots in [true, false] {
        let mut fleet = backed_up();
        let mut moved = TargetAdd { replace: true, ..target() };
        moved.repository.location = "/elsewhere".into();
        targets::add(&mut fleet.state, &moved, &Reversed, fleet.now_ms).unwrap();
        assert_fault(&fleet, "another repository");
        fleet.repository.retain(|_, _| has_snapshots);
        fleet.settle();
        assert_eq!(fleet.run(), "Check");
        let status = fleet.backup_status();
        assert_eq!((status.fault.is_none(), status.last.is_some()), (has_snapshots, has_snapshots));
    }
}

#[test]
fn damage_outlasts_new_backups_and_partial_checks() {
    let mut fleet = backed_up();
    fleet.outcome.damage = Some("pack 1 is missing".into());
    let id = check(&mut fleet, None, None);
    fleet.assert_ended(&id, Failed, "pack 1 is missing");
    fleet.outcome.damage = None;
    fleet.start_backup();
    fleet.run();
    let id = check(&mut fleet, None, None);
    fleet.assert_ended(&id, Succeeded, "--read all");
    assert_fault(&fleet, "target t: it is damaged: pack 1");
    check(&mut fleet, Some(READ_ALL_BYTES), None);
    assert_eq!(fleet.backup_status().fault, None);
}

#[test]
fn a_check_that_cannot_run_is_retried_and_one_without_a_host_becomes_overdue() {
    let mut fleet = backed_up();
    fleet.wait(HOUR_MS);
    fleet.fail_task();
    assert_fault(&fleet, "its check failed: h1: disk full");
    assert_eq!(reconcile::next_deadline_ms(&fleet.state), Some(fleet.now_ms + 60_000));
    fleet.wait(60_000);
    assert_eq!((fleet.run().as_str(), fleet.backup_status().fault), ("Check", None));

    (1..=3).for_each(|id| fleet.report(id).has_restic = false);
    let is_overdue =
        |fleet: &Fleet| evidence::overdue_check(&fleet.state, &fleet.state.volume_targets["t"], fleet.now_ms);
    fleet.wait(24 * HOUR_MS);
    assert_eq!((is_overdue(&fleet), reconcile::next_deadline_ms(&fleet.state)), (None, None));
    fleet.wait(24 * HOUR_MS);
    assert!(is_overdue(&fleet).is_some());
}

#[test]
fn a_requested_check_that_fails_counts_once_a_listing_confirms_it() {
    let mut fleet = backed_up();
    fleet.start(request::plan_check(&fleet.state, "t", &TargetCheck::default()));
    fleet.fail_task();
    assert_eq!(fleet.backup_status().fault, None);
    fleet.fail_task();
    assert_fault(&fleet, "its check failed: h1: disk full");
}

#[test]
fn a_check_that_is_brought_forward_is_not_overdue() {
    let mut fleet = backed_up();
    fleet.wait(48 * HOUR_MS);
    fleet.run();
    checks::hasten(&mut fleet.state, "t");
    assert_eq!(evidence::overdue_check(&fleet.state, &fleet.state.volume_targets["t"], fleet.now_ms), None);
}

#[test]
fn a_repository_that_would_be_lost_with_the_volume_does_not_count() {
    let mut fleet = backed_up();
    checks::note_only_host(&mut fleet.state, "t", 1);
    check(&mut fleet, None, None);
    assert_fault(&fleet, "only h1 has the directory");
    check(&mut fleet, None, Some("h2"));
    assert_eq!(fleet.backup_status().fault, None);

    fleet.outcome.is_on_own_disk = true;
    fleet.start_backup();
    fleet.run();
    assert_fault(&fleet, "on the volume's own disk");
}

#[test]
fn a_failed_restore_stands_until_a_snapshot_that_is_as_new_restores() {
    let mut fleet = backed_up();
    let restore = |fleet: &mut Fleet, id: &str| {
        fleet.start(request::plan_restore(&fleet.state, DATA, &VolumeRestore::default(), &fleet.listed(id), None));
    };
    fleet.start_backup();
    fleet.run();
    restore(&mut fleet, "00000001");
    fleet.fail_task();
    assert_eq!(fleet.run(), "Check", "the target is checked at once");
    fleet.start_backup();
    fleet.run();
    restore(&mut fleet, SNAPSHOT);
    fleet.run();
    assert_fault(&fleet, "the restore of snapshot 00000001 failed: h1: disk full");
    restore(&mut fleet, "00000002");
    fleet.run();
    assert_eq!(fleet.backup_status().fault, None);
}

#[test]
fn the_warning_about_space_comes_before_a_copy_stops_fitting() {
    let is_low = |mode: SnapshotMode, has_reflinks: bool, available_bytes: u64| {
        let snapshot = Some(SnapshotSpec { mode, ..SnapshotSpec::default() });
        let mut fleet = Fleet::current(VolumeSpec { snapshot, ..scheduled() });
        let report = fleet.report(1);
        (report.available_bytes, report.reserve_bytes, report.has_reflinks) =
            (Some(available_bytes), 50, Some(has_reflinks));
        report.sizes_bytes = [(DATA.into(), 600), ("s_log".into(), 400)].into();
        evidence::low_space(&fleet.state, &fleet.state.volumes[DATA]).is_some()
    };
    assert_eq!([1_449, 1_450].map(|free| is_low(SnapshotMode::Pause, false, free)), [true, false]);
    assert!(!is_low(SnapshotMode::Pause, true, 100) && !is_low(SnapshotMode::Direct, false, 100));
}

#[test]
fn nothing_that_a_server_of_the_last_release_cannot_load_is_stored_while_one_remains() {
    let mut fleet = Fleet::current(scheduled());
    let server = |id: u32| {
        let address = format!("{}:8443", fleet.state.nodes[&id].facts.underlay_ip);
        crate::state::ServerRecord { address, ..Default::default() }
    };
    let servers = [1, 3].map(server).into();
    Arc::make_mut(&mut fleet.state.fleet).servers = servers;
    fleet.node(3).facts.features = vec![FEATURE.into()];
    assert_eq!(fleet.next_backup(), "Prepare Snapshot Backup Discard");
    let forget = request::plan_forget(&fleet.state, "t", &[fleet.listed(SNAPSHOT)]);
    for planned in [request::plan_check(&fleet.state, "t", &TargetCheck::default()), forget] {
        let error = request::start(&mut fleet.state, planned.unwrap(), "ann", fleet.now_ms).unwrap_err();
        assert!(error.to_string().contains("upgrade it first"), "{error}");
    }
    fleet.upgrade();
    fleet.settle();
    assert_eq!(fleet.run(), "Check");
}
