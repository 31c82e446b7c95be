//! Generations, retention and the deletion of snapshots.

use remuda_api::volume::operation::OperationState::{Failed, Succeeded};
use remuda_api::volume::operation::VolumeImport;
use remuda_api::volume::target::{PruneAccess, SnapshotOrigin};

use super::*;
use crate::volumes::operations::pruning;

fn stored(fleet: &Fleet) -> Vec<&str> {
    fleet.repository.keys().map(String::as_str).collect()
}

#[test]
fn retention_deletes_only_scheduled_snapshots_and_records_an_event() {
    let mut fleet = Fleet::current(keeping(2));
    fleet.start_backup();
    fleet.run();
    for _ in 0..3 {
        fleet.next_backup();
    }
    assert_eq!(stored(&fleet), ["00000002", "00000003", SNAPSHOT]);
    assert_eq!(fleet.events("volume-snapshots-removed"), ["retention deleted snapshot 00000001 in target t"]);
    assert_eq!(fleet.state.volume_snapshots.len(), 3);
}

#[test]
fn a_move_keeps_the_generation() {
    let mut fleet = Fleet::current(keeping(1));
    fleet.next_backup();
    fleet.start_move();
    fleet.run();
    assert_eq!(fleet.listed(SNAPSHOT).origin, SnapshotOrigin::Current);
    fleet.next_backup();
    assert_eq!(stored(&fleet), ["00000001"]);
}

#[test]
fn the_snapshots_of_replaced_data_are_never_pruned() {
    let replacements: [fn(&mut Fleet); 5] = [
        |fleet| drop(fleet.start(restore(&fleet.state, VolumeRestore::default()))),
        // Another volume in the same snapshots.
        |fleet| {
            let id = fleet.start(request::plan_import(&fleet.state, "s_log", &VolumeImport::default(), None));
            request::begin_stream(&mut fleet.state, &id, fleet.now_ms).unwrap();
            request::end_stream(&mut fleet.state, &id, Ok(()), fleet.now_ms);
        },
        // `volume rm` and `up`, even if the new volume has the same ID.
        |fleet| {
            let volume = &fleet.state.volumes[DATA];
            let new = crate::state::Volume { generation: None, backup: Default::default(), ..(**volume).clone() };
            fleet.state.volumes.insert(DATA.into(), Arc::new(new));
        },
        |fleet| {
            lose(&mut fleet.state, 1);
            for name in [DATA, "s_log"] {
                crate::volumes::adopt::abandon(&mut fleet.state, name, 0).unwrap();
            }
        },
        // A rehearsal, or a server that does not know what has happened since its backup.
        |fleet| crate::volumes::operations::forget_after_restore(&mut fleet.state, fleet.now_ms),
    ];
    for (at, replace) in replacements.into_iter().enumerate() {
        let mut fleet = Fleet::current(keeping(1));
        fleet.next_backup();
        replace(&mut fleet);
        fleet.settle();
        fleet.run();
        fleet.next_backup();
        fleet.next_backup();
        assert_eq!(stored(&fleet), ["00000002", SNAPSHOT], "replacement {at}");
        assert_eq!(fleet.listed(SNAPSHOT).origin, SnapshotOrigin::Earlier, "replacement {at}");
    }
}

#[test]
fn snapshots_that_the_server_did_not_order_neither_count_nor_are_deleted() {
    let mut fleet = Fleet::current(keeping(2));
    fleet.next_backup();
    let tags = fleet.repository[SNAPSHOT].clone();
    let released = tags.iter().filter(|tag| !tag.starts_with("generation:")).cloned().collect();
    let staging = tags.iter().map(|tag| tag.replace("fleet:", "fleet:0")).collect();
    fleet.repository.extend([("f1".into(), tags), ("f2".into(), released), ("f3".into(), staging)]);
    fleet.next_backup();
    assert_eq!(stored(&fleet), ["00000001", SNAPSHOT, "f1", "f2", "f3"]);
    assert_eq!(["f1", "f3"].map(|id| fleet.listed(id).origin), [SnapshotOrigin::Unordered, SnapshotOrigin::OtherFleet]);

    let mut old = Snapshot { time: remuda_api::moment::rfc3339(0), ..fleet.listed("f2") };
    ledger::annotate(&fleet.state, &mut old);
    assert_eq!(old.origin, SnapshotOrigin::Earlier, "it is older than the records");
}

#[test]
fn a_host_cannot_have_retention_delete_a_snapshot_by_reporting_its_id() {
    let mut fleet = Fleet::current(keeping(1));
    fleet.repository.insert("f0".into(), vec!["fleet:other".into()]);
    fleet.wait(600_000);
    let id = crate::volumes::operations::view::current(&fleet.state, DATA).unwrap();
    fleet.run_until(&id, OperationStep::Uploading);
    let (host, task) = fleet.tasks().remove(0);
    let outcome = Outcome { snapshot: Some("f0".into()), ..Outcome::default() };
    fleet.report(host).tasks.insert(task.id, TaskStatus::Done(outcome));
    fleet.settle();
    fleet.run();
    assert!(fleet.next_backup().contains("Forget"));
    assert_eq!(stored(&fleet), [SNAPSHOT, "f0"]);
}

#[test]
fn a_failed_deletion_is_repeated_and_an_older_agent_is_reported() {
    let mut fleet = Fleet::current(keeping(1));
    fleet.next_backup();
    fleet.wait(600_000);
    let id = crate::volumes::operations::view::current(&fleet.state, DATA).unwrap();
    fleet.run_until(&id, OperationStep::Pruning);
    fleet.fail_task();
    fleet.assert_ended(&id, Succeeded, "old snapshots were not removed");
    fleet.next_backup();
    assert_eq!((stored(&fleet), fleet.backup_status().error), (vec!["00000002"], None));

    let mut fleet = Fleet::with(keeping(1));
    fleet.next_backup();
    fleet.next_backup();
    assert!(fleet.backup_status().error.unwrap().contains("h1 has an older agent"));
}

#[test]
fn a_user_deletes_the_last_snapshot_and_the_one_before_takes_its_place() {
    let mut fleet = Fleet::current(scheduled());
    fleet.next_backup();
    fleet.next_backup();
    for (id, last) in [("00000001", Some(SNAPSHOT)), (SNAPSHOT, None)] {
        let operation = fleet.start(request::plan_forget(&fleet.state, "t", &[fleet.listed(id)]));
        fleet.run();
        fleet.assert_ended(&operation, Succeeded, "");
        assert_eq!((fleet.backup_status().snapshot.as_deref(), fleet.backup_status().fault), (last, None));
    }
    assert_eq!((stored(&fleet).len(), fleet.events("volume-snapshots-removed").len()), (0, 2));
    assert_rejected(request::plan_forget(&fleet.state, "t", &[]), "name between 1 and");
}

#[test]
fn only_the_server_deletes_from_an_append_only_target_and_no_host_gets_its_credentials() {
    let mut fleet = Fleet::current(keeping(1));
    let login = |password: &str| {
        [("RESTIC_REST_USERNAME".into(), "user".into()), ("RESTIC_REST_PASSWORD".into(), password.into())].into()
    };
    let mut prune = PruneAccess::default();
    let mut request = TargetAdd { replace: true, ..target() };
    (request.repository.location, request.repository.variables) = ("rest:https://vault/r".into(), login("append"));
    prune.variables = login("append");
    let same = TargetAdd { prune: Some(prune.clone()), ..request.clone() };
    assert_rejected(targets::add(&mut fleet.state, &same, &Reversed, 0).map(drop), "must differ");
    prune.variables = login("may-delete");
    targets::add(&mut fleet.state, &TargetAdd { prune: Some(prune), ..request }, &Reversed, 0).unwrap();
    fleet.next_backup();
    fleet.wait(600_000);
    while let Some((_, task)) = fleet.tasks().pop() {
        assert!(!task.with_secrets(&fleet.state, &Reversed, str::to_owned).work.contains("may-delete"));
        fleet.finish_task();
    }
    assert!(!fleet.run().contains("Forget"));
    let task = pruning::server_tasks(&fleet.state).remove(0);
    assert_eq!((task.snapshots, task.tags.len()), (vec![SNAPSHOT.to_owned()], 3));
    assert_eq!(task.successor.as_deref(), Some("00000001"));
    lose(&mut fleet.state, 1);
    fleet.wait(600_000);
    pruning::end_server_task(&mut fleet.state, &task.operation, Ok(()), fleet.now_ms);
    fleet.assert_ended(&task.operation, Succeeded, "");

    let id = fleet.start(request::plan_forget(&fleet.state, "t", &[fleet.listed("00000001")]));
    pruning::end_server_task(&mut fleet.state, &id, Err("denied".into()), fleet.now_ms);
    fleet.assert_ended(&id, Failed, "denied");
}
