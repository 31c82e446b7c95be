//! Scheduled backups and standby copies.

use remuda_api::volume::report::CopyKind;

use super::*;
use crate::volumes::adopt;
use crate::volumes::operations::{copies, view};

#[test]
fn new_settings_show_in_the_plan_and_restart_nothing() {
    let mut fleet = Fleet::new();
    let (before, spec) = (fleet.state.clone(), stack(scheduled()));
    assert_eq!(fleet.deploy(&spec), ["volume data: backup changed"]);
    assert_eq!(fleet.state.containers, before.containers);
    let plan = crate::difference::stack(&before, &fleet.state, "s", &spec).remove(0);
    assert_eq!((plan.replaces_containers, plan.fields[0].field.as_str()), (false, "volumes.data.backup"));
}

#[test]
fn an_outage_leads_to_one_backup_and_a_failure_to_a_later_attempt() {
    let mut fleet = Fleet::with(scheduled());
    assert_eq!(reconcile::next_deadline_ms(&fleet.state), Some(1_800_000));
    fleet.wait(6_000_000);
    assert!(fleet.backup_status().is_late);
    fleet.fail_task();
    assert_eq!((fleet.run().as_str(), fleet.backup_status().error.as_deref()), ("", Some("h1: disk full")));
    fleet.wait(60_000);
    assert_eq!(fleet.run(), "Prepare Snapshot Backup Discard");
    let status = fleet.backup_status();
    assert_eq!((status.is_late, status.error, status.snapshot.as_deref()), (false, None, Some(SNAPSHOT)));
}

#[test]
fn each_replica_is_backed_up_two_at_a_time_and_retention_has_the_repository_alone() {
    let mut fleet = Fleet::empty();
    fleet.upgrade();
    (2..=3).for_each(|id| fleet.set_state(id, HostState::Joining));
    let mut spec = stack(VolumeSpec { per_container: true, ..keeping(1) });
    spec.services.insert("db".into(), ServiceSpec { mode: service(3, 0, None).mode, ..mounting(&["data"]) });
    fleet.deploy(&spec);
    fleet.next_backup();
    fleet.wait(600_000);
    assert_eq!(fleet.tasks().len(), 2);
    while fleet.finish_task() {
        let kinds: Vec<String> = fleet.tasks().iter().map(|(_, task)| kind(&task.work)).collect();
        let users = kinds.iter().filter(|kind| ["Backup", "Check", "Forget"].contains(&kind.as_str())).count();
        assert!(users == 1 || !kinds.contains(&"Forget".to_owned()), "{kinds:?}");
    }
    assert_eq!(fleet.run().matches("Forget").count(), 3);
}

#[test]
fn only_a_requested_backup_includes_the_volume_of_another_stack() {
    let mut fleet = Fleet::with(scheduled());
    let shared = VolumeSpec { name: Some(DATA.into()), external: true, ..VolumeSpec::default() };
    fleet.deploy(&StackSpec { name: "t".into(), ..stack(shared) });
    let requested = request::plan_backup(&fleet.state, DATA, &VolumeBackup::default()).unwrap();
    assert_eq!(request::scope(&fleet.state, &requested).stacks, ["s".to_owned(), "t".to_owned()].into());
    fleet.wait(600_000);
    let id = view::current(&fleet.state, DATA).unwrap();
    fleet.run_until(&id, OperationStep::LastPass);
    assert_eq!(fleet.operation(&id).names(), [DATA, "s_log"]);
    assert_eq!(fleet.operation(&id).containers, ["s-db-1", "t-db-1"]);
}

#[test]
fn a_backup_waits_for_a_standby_update_and_a_move_cancels_it() {
    let mut fleet = Fleet::with(with_standby());
    let backup = fleet.start_backup();
    assert!(fleet.operation(&backup).message.starts_with("waiting for the standby update"));
    fleet.run();
    fleet.assert_ended(&backup, OperationState::Succeeded, "");
    fleet.wait(60_000);
    let update = view::current(&fleet.state, DATA).unwrap();
    fleet.start_move();
    fleet.assert_ended(&update, OperationState::Cancelled, "for the move");
    fleet.run();
    assert_eq!(fleet.state.volumes[DATA].standby.copy.as_ref().unwrap().node_id, 1, "h2 has the volume now");
}

#[test]
fn the_previous_standby_copy_is_deleted_only_after_the_next_one_and_a_lost_host_is_replaced() {
    let mut fleet = Fleet::with(with_standby());
    fleet.run();
    fleet.wait(60_000);
    fleet.fail_task();
    assert_eq!((fleet.run().as_str(), fleet.copies(2)), ("", vec!["standby"]));
    fleet.wait(60_000);
    assert_eq!(fleet.run(), "Prepare Snapshot Send Discard");
    assert_eq!((fleet.copies(1), fleet.copies(2)), (vec!["staging"], vec!["standby"]));

    lose(&mut fleet.state, 2);
    let status = |fleet: &Fleet| view::standby(&fleet.state, &fleet.state.volumes[DATA], fleet.now_ms).unwrap();
    assert!(status(&fleet).is_late);
    fleet.wait(1_000);
    fleet.run();
    assert_eq!((status(&fleet).host.as_deref(), status(&fleet).is_late), (Some("h3"), false));
}

#[test]
fn the_standby_copy_of_an_abandoned_volume_stays_until_a_user_deletes_it() {
    let mut fleet = Fleet::with(with_standby());
    fleet.run();
    let last = fleet.state.volumes[DATA].standby.copy.clone().unwrap().id;
    assert_rejected(copies::removable(&fleet.state, DATA, Some(&last), false), "is the standby copy");
    lose(&mut fleet.state, 1);
    [DATA, "s_log"].into_iter().for_each(|name| adopt::abandon(&mut fleet.state, name, 0).unwrap());
    for _ in 0..3 {
        fleet.wait(60_000);
        fleet.run();
    }
    assert!(fleet.state.volumes[DATA].standby.copy.as_ref().is_some_and(|copy| copy.id != last));
    assert!(copies::of(&fleet.state, DATA).iter().any(|one| one.copy.id == last && one.copy.kind == CopyKind::Old));
    assert_eq!(copies::removable(&fleet.state, DATA, None, false), Ok([(2, vec![last])].into()));
}

#[test]
fn a_stack_configures_a_volume_without_an_owner_only_if_it_mounts_it() {
    let mut fleet = Fleet::empty();
    fleet.add_volume(1, "shared", "1");
    adopt::adopt(&mut fleet.state, "shared", None, "ann", 0).unwrap();
    let mut spec = stack(VolumeSpec { name: Some("shared".into()), external: true, ..with_standby() });
    for (keys, tasks) in [(["log"], ""), (["data"], "Prepare Snapshot Send")] {
        spec.services.insert("db".into(), mounting(&keys));
        fleet.deploy(&spec);
        assert_eq!(fleet.run(), tasks);
    }
}

#[test]
fn the_failure_of_a_requested_backup_outlasts_the_history_and_ends_with_a_success() {
    let mut fleet = Fleet::new();
    fleet.start_backup();
    fleet.fail_task();
    fleet.state.volume_operations.clear();
    fleet.wait(600_000);
    assert_eq!(fleet.state.volumes[DATA].backup.failed_request, Some(("t".into(), "h1: disk full".into())));
    fleet.start_backup();
    fleet.run();
    assert_eq!(fleet.state.volumes[DATA].backup.failed_request, None);
}
