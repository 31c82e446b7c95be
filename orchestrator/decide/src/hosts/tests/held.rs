//! Changes that are held, and go on.

use remuda_api::update::{FailureAction, UpdateOrder, UpdateSpec};

use crate::reconcile::tests::*;
use crate::reconcile::{go_back, pause, resume};
use crate::replicas::leave::leave;
use crate::rollouts::revisions;
use crate::rollouts::tests::updates::{Play, quick};
use crate::state::Phase;

#[test]
fn what_is_made_while_a_change_is_paused_is_as_it_was_before() {
    let mut play = Play::new(quick(), 4);
    play.declare(quick(), 4, "bad");
    play.pass(10_000);
    let service = play.web();
    assert_eq!(service.rollout.phase, Phase::Paused);
    let count = |play: &Play, wanted: &str| play.versions().iter().filter(|version| *version == wanted).count();
    assert_eq!((count(&play, "1"), count(&play, "bad")), (3, 1));
    declare::scale(&mut play.state, service.id, 6);
    let kept = play.state.containers.values().find(|c| c.spec_revision != service.spec_revision).expect("one");
    let host = kept.node_id;
    Arc::make_mut(play.state.nodes.get_mut(&host).expect("known")).availability = Availability::Drain;
    play.pass(10_000);
    assert!(count(&play, "bad") <= 1 && play.versions().len() == 6, "{:?}", play.versions());
    assert!(resume(&mut play.state, service.id));
    play.declare(quick(), 6, "3");
    play.pass(20_000);
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["3".to_owned(); 6], Phase::Settled));
}

#[test]
fn who_gets_the_name_of_one_that_failed_has_not_failed() {
    let mut play = Play::new(quick(), 3);
    play.declare(quick(), 3, "bad");
    play.pass(10_000);
    let service = play.web();
    let failed = service.rollout.failed.first().expect("one").clone();
    leave(&mut play.state, &failed, play.now_ms);
    play.pass(2_000);
    // The replacement took the replica's other key, so the next one gets the key that failed.
    let replacement = play.state.container_named("s-web-1").expect("replaced").name.clone();
    leave(&mut play.state, &replacement, play.now_ms);
    play.pass(2_000);
    let rollout = play.web().rollout.clone();
    assert!(play.state.containers.contains_key(&failed) && !rollout.knows(&failed), "{rollout:?}");
    assert_eq!(rollout.failures(), 1);
}

#[test]
fn old_containers_serve_on_for_successors_that_fail_until_somebody_says_otherwise() {
    let update = UpdateSpec { order: UpdateOrder::StartFirst, failure_action: FailureAction::Continue, ..quick() };
    let mut play = Play::new(update, 2);
    play.declare(update, 2, "bad");
    play.pass(10_000);
    let service = play.web();
    assert_eq!((service.rollout.phase, serving(&play.state)), (Phase::Paused, 2));
    assert!(service.rollout.reason.contains("exited with code 3"), "{:?}", service.rollout);
    assert!(resume(&mut play.state, service.id));
    play.pass(5_000);
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["bad".to_owned(); 2], Phase::Settled));
}

#[test]
fn who_was_one_per_host_moves_as_others_do_once_so_many_are_asked_for() {
    let mut play = Play::new(quick(), 1);
    play.declare_spec(ServiceSpec { mode: ServiceMode::Global, ..service(0, 0, None) }, "1");
    play.pass(2_000);
    play.declare_spec(service(3, 0, None), "1");
    play.pass(2_000);
    assert!(play.state.containers.values().all(|container| container.pinned_node == 0));
    let first = first_host(&play.state);
    Arc::make_mut(play.state.nodes.get_mut(&first).expect("known")).availability = Availability::Drain;
    play.least = usize::MAX;
    play.pass(5_000);
    assert_eq!((play.least, on_host(&play.state, first).len()), (3, 0));
}

#[test]
fn a_way_back_that_was_paused_goes_on_as_one() {
    let mut play = Play::new(quick(), 4);
    play.declare(quick(), 4, "2");
    play.pass(10_000);
    let service = play.web();
    let revision = revisions::wanted(&service, None).expect("one before").clone();
    play.state.revision += 1;
    go_back(&mut play.state, &service, &revision, "admin", "undone", play.now_ms).expect("it may");
    assert!(pause(&mut play.state, service.id, "by hand".into()) && !pause(&mut play.state, service.id, "".into()));
    assert!(resume(&mut play.state, service.id) && !resume(&mut play.state, service.id));
    assert_eq!(play.web().rollout.phase, Phase::RollingBack, "and so at the pace of `rollback_config`");
}
