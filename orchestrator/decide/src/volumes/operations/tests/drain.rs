//! Drains that move volumes.

use remuda_api::resource::{Availability, DrainAction, HostPatch, MoveVolumes};

use super::*;
use crate::volumes::operations::{evacuate, view};

fn patch(fleet: &mut Fleet, availability: Availability, move_volumes: Option<MoveVolumes>) -> Result<(), String> {
    let node = fleet.node(1);
    node.availability = availability;
    evacuate::apply_patch(node, &HostPatch { availability: Some(availability), move_volumes, ..Default::default() })?;
    fleet.settle();
    Ok(())
}

fn plan(fleet: &Fleet) -> remuda_api::resource::DrainPlan {
    crate::drain::plan_with_volumes(&fleet.state, 1, Some(MoveVolumes::default()), fleet.now_ms, reconcile::reconcile)
}

#[test]
fn containers_run_until_their_volumes_move_as_planned() {
    let mut fleet = Fleet::new();
    fleet.report(1).sizes_bytes.extend([(DATA.to_owned(), 5), ("s_log".to_owned(), 2)]);
    let plan = plan(&fleet);
    assert_eq!(
        (plan.volumes.len(), plan.volumes[0].size_bytes, plan.volumes[0].to.as_deref()),
        (1, Some(7), Some("h2"))
    );
    let container = &plan.containers[0];
    assert_eq!((container.action, container.to.as_deref()), (DrainAction::Move, Some("h2")));
    assert_eq!((container.data_left_behind.len(), plan.interrupted), (0, vec!["s/db".to_owned()]));

    patch(&mut fleet, Availability::Drain, Some(MoveVolumes::default())).unwrap();
    fleet.wait(600_000);
    assert_eq!(fleet.running(), [1]);
    fleet.run();
    assert_eq!(fleet.running(), [2]);
}

#[test]
fn a_move_that_keeps_failing_is_given_up_and_its_service_keeps_running() {
    let mut fleet = Fleet::new();
    patch(&mut fleet, Availability::Drain, Some(MoveVolumes::default())).unwrap();
    for _ in 0..3 {
        let id = view::current(&fleet.state, DATA).unwrap();
        fleet.run_until(&id, OperationStep::LastPass);
        fleet.fail_task();
        fleet.assert_rolled_back(&id, OperationState::Failed, "disk full");
        fleet.wait(60_000);
    }
    assert_eq!((fleet.tasks().len(), reconcile::next_deadline_ms(&fleet.state)), (0, None));
    let failures = evacuate::failures(&fleet.state);
    assert!(failures.len() == 2 && failures.iter().all(|one| one.is_final && one.error.contains("disk full")));
}

#[test]
fn activating_the_host_ends_its_moves() {
    let mut fleet = Fleet::new();
    assert!(patch(&mut fleet, Availability::Active, Some(MoveVolumes::default())).is_err());
    patch(&mut fleet, Availability::Drain, Some(MoveVolumes::default())).unwrap();
    let id = view::current(&fleet.state, DATA).unwrap();
    patch(&mut fleet, Availability::Active, None).unwrap();
    fleet.assert_rolled_back(&id, OperationState::Cancelled, "the drain of h1 has ended");
}

#[test]
fn the_plan_says_why_volumes_cannot_move() {
    let mut fleet = Fleet::new();
    (2..=3).for_each(|id| fleet.report(id).has_rsync = false);
    let plan = plan(&fleet);
    assert!(plan.volumes[0].reason.as_ref().is_some_and(|why| why.contains("has no rsync")));
    assert_eq!((plan.containers[0].action, plan.down.len()), (DrainAction::Wait, 0));
}

#[test]
fn a_destination_that_stays_unready_becomes_a_visible_failure() {
    let mut fleet = Fleet::new();
    (2..=3).for_each(|id| fleet.set_state(id, HostState::Joining));
    patch(&mut fleet, Availability::Drain, Some(MoveVolumes::default())).unwrap();
    assert_eq!(evacuate::failures(&fleet.state), []);
    (0..3).for_each(|_| fleet.wait(20_000));
    assert!(evacuate::failures(&fleet.state)[0].is_final);
}
