//! Copies for which a replica stops while another one serves.

use remuda_api::volume::operation::OperationState::Succeeded;
use remuda_api::volume::spec::SnapshotMode;

use super::*;
use crate::publish::{self, Standing};
use crate::reconcile::CONFIRM_TIMEOUT_MS;
use crate::volumes::operations;

const FIRST: &str = "s-db-1";
const DRAIN_MS: u64 = 7_000;

fn pair(mode: SnapshotMode, is_current: bool) -> Fleet {
    let data = VolumeSpec { per_container: true, ..with_snapshot(SnapshotSpec { mode, ..Default::default() }) };
    let (mut fleet, mut spec) = (Fleet::empty(), stack(data));
    let db = ServiceSpec { mode: service(2, 0, None).mode, drain_timeout_ms: DRAIN_MS, ..mounting(&["data"]) };
    spec.services.insert("db".into(), db);
    if is_current {
        fleet.upgrade();
    }
    fleet.deploy(&spec);
    fleet
}

fn start_backup(fleet: &mut Fleet, ordinal: u32) -> String {
    fleet.start(request::plan_backup(&fleet.state, &format!("s_data_db_{ordinal}"), &VolumeBackup::default()))
}

/// Returns the ID of a backup that has just begun to drain the first replica.
fn draining(mode: SnapshotMode) -> (Fleet, String) {
    let mut fleet = pair(mode, true);
    let id = start_backup(&mut fleet, 1);
    fleet.run_until(&id, OperationStep::Stopping);
    (fleet, id)
}

fn serving(fleet: &Fleet) -> Vec<&str> {
    fleet.state.containers.values().filter(|one| one.is_serving()).map(|one| one.name.as_str()).collect()
}

#[test]
fn a_replica_beside_others_is_drained_and_then_stopped_by_its_agent() {
    for mode in [SnapshotMode::Stop, SnapshotMode::Direct] {
        let (mut fleet, id) = draining(mode);
        let standing = publish::standing(&fleet.state, &fleet.state.containers[FIRST], &Default::default());
        assert_eq!(standing, Standing { serving: false, draining: true });
        fleet.wait(fleet.operation(&id).step_ms + CONFIRM_TIMEOUT_MS + DRAIN_MS - 1 - fleet.now_ms);
        assert!(fleet.tasks().is_empty());
        fleet.wait(1);
        let task = fleet.tasks().remove(0).1;
        assert!(matches!(&task.work, Work::WhileStopped { containers, .. } if containers == &[FIRST]), "{task:?}");
        assert_eq!((serving(&fleet), fleet.running().len()), (vec!["s-db-2"], 2));

        // The result of the task arrives before the report of the new start.
        fleet.finish_task_unreported(task.id);
        assert_eq!((fleet.operation(&id).step, serving(&fleet)), (OperationStep::Starting, vec!["s-db-2"]));
        fleet.starts += 1;
        fleet.wait(100);
        fleet.run();
        fleet.assert_ended(&id, Succeeded, "");
        assert_eq!(serving(&fleet).len(), 2);
    }
}

impl Fleet {
    /// Ends a task of the first replica's host, which reports no container yet.
    fn finish_task_unreported(&mut self, task: String) {
        let outcome = Outcome { snapshot: Some(SNAPSHOT.into()), ..Outcome::default() };
        let node_id = self.state.containers[FIRST].node_id;
        self.report(node_id).tasks.insert(task, TaskStatus::Done(outcome));
        self.tick();
    }
}

#[test]
fn every_ending_undoes_the_drain() {
    let endings: [fn(&mut Fleet, &str); 4] = [
        |fleet, id| request::cancel(&mut fleet.state, id, "ann", fleet.now_ms).unwrap(),
        |fleet, _| operations::forget_after_restore(&mut fleet.state, fleet.now_ms),
        |fleet, _| {
            fleet.wait(CONFIRM_TIMEOUT_MS + DRAIN_MS);
            fleet.fail_task();
        },
        |fleet, _| {
            fleet.wait(CONFIRM_TIMEOUT_MS + DRAIN_MS);
            fleet.wait(3_600_000);
        },
    ];
    for end in endings {
        let (mut fleet, id) = draining(SnapshotMode::Stop);
        end(&mut fleet, &id);
        fleet.settle();
        assert!(!fleet.operation(&id).is_running());
        assert_eq!(serving(&fleet).len(), 2);
    }
}

#[test]
fn a_new_leader_repeats_the_wait_and_completes_the_backup() {
    let (mut fleet, id) = draining(SnapshotMode::Stop);
    fleet.wait(DRAIN_MS);
    operations::resume(&mut fleet.state, fleet.now_ms);
    fleet.wait(DRAIN_MS);
    assert_eq!((fleet.operation(&id).step, serving(&fleet)), (OperationStep::Stopping, vec!["s-db-2"]));
    fleet.run();
    fleet.assert_ended(&id, Succeeded, "");
    assert_eq!(serving(&fleet).len(), 2);
}

#[test]
fn after_a_cancellation_a_stopped_replica_gets_no_traffic_until_it_runs() {
    let (mut fleet, id) = draining(SnapshotMode::Stop);
    fleet.wait(CONFIRM_TIMEOUT_MS + DRAIN_MS);
    fleet.state.edit_container(FIRST, |one| one.status.as_mut().unwrap().reason = "stopped for a copy".into());
    request::cancel(&mut fleet.state, &id, "ann", fleet.now_ms).unwrap();
    fleet.tick();
    assert_eq!(serving(&fleet), ["s-db-2"]);
    fleet.starts += 1;
    fleet.settle();
    assert_eq!(serving(&fleet).len(), 2);
}

#[test]
fn the_drain_ends_if_no_other_replica_serves() {
    let (mut fleet, _) = draining(SnapshotMode::Stop);
    fleet.state.edit_container("s-db-2", |one| one.status.as_mut().unwrap().state = "failed".into());
    fleet.tick();
    assert_eq!(serving(&fleet), [FIRST]);
}

#[test]
fn the_replicas_of_a_service_stop_one_at_a_time() {
    let (mut fleet, first) = draining(SnapshotMode::Stop);
    let second = start_backup(&mut fleet, 2);
    assert_eq!(fleet.operation(&second).step, OperationStep::Queued);
    fleet.wait(CONFIRM_TIMEOUT_MS + DRAIN_MS);
    fleet.run_until(&second, OperationStep::Stopping);
    assert_eq!(serving(&fleet), [FIRST]);
    fleet.run();
    fleet.assert_ended(&first, Succeeded, "");
    fleet.assert_ended(&second, Succeeded, "");
}

#[test]
fn an_older_agent_gets_a_hold() {
    let mut fleet = pair(SnapshotMode::Stop, false);
    let id = start_backup(&mut fleet, 1);
    fleet.run_until(&id, OperationStep::LastPass);
    assert_eq!(fleet.running().len(), 1);
    assert!(!fleet.run().contains("Stop"));
    fleet.assert_ended(&id, Succeeded, "");
    assert_eq!(serving(&fleet).len(), 2);
}
