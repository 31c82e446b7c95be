//! Changes of services in whose middle something else happens.

use remuda_api::update::{UpdateOrder, UpdateSpec};

use super::updates::{Play, quick};
use crate::reconcile::go_back;
use crate::reconcile::tests::*;
use crate::rollouts::revisions;

#[test]
fn a_successor_that_goes_with_its_host_is_made_again_before_the_next_one_gives_way() {
    let mut play = Play::new(quick(), 6);
    play.declare(quick(), 6, "2");
    step(&mut play.state);
    let gone = play.state.containers["s-web-1b"].node_id;
    let elsewhere = play.state.containers.values().filter(|c| c.node_id != gone && c.is_serving()).count();
    play.state.nodes.remove(&gone);
    step(&mut play.state);
    assert_eq!(serving(&play.state), elsewhere);
}

#[test]
fn one_that_is_to_be_kept_has_its_port_until_its_host_says_that_it_stays_stopped() {
    let mut state = fleet();
    add_host(&mut state, 1);
    declare_service(&mut state, "web", service(1, 0, Some(80)));
    step(&mut state);
    state.revision += 1;
    let before = state.clone();
    declare_service(&mut state, "web", service(1, GIB, Some(80)));
    revisions::remember(&before, &mut state, "s", "admin", "", 0);
    revisions::keep_old(&before, &mut state, "s", true);
    step(&mut state);
    assert_eq!(state.containers["s-web-1b"].node_id, 0, "its host may be starting the first one");
    settle(&mut state);
    assert_eq!(state.containers["s-web-1b"].node_id, 1);
}

#[test]
fn a_successor_on_a_dead_host_stands_in_for_nobody() {
    let update = UpdateSpec { order: UpdateOrder::StartFirst, ..quick() };
    let mut play = Play::new(update, 1);
    play.declare(update, 1, "2");
    play.pass(100);
    let node_id = play.state.containers["s-web-1b"].node_id;
    play.state.live.get_mut(&node_id).expect("known").state = HostState::Dead;
    reconcile(&mut play.state, play.now_ms);
    assert!(play.state.containers["s-web-1"].is_serving());
}

#[test]
fn a_forced_upgrade_is_taken_back_to_the_very_containers() {
    let mut play = Play::new(quick(), 2);
    let running = |play: &Play| {
        play.state.containers.values().filter(|c| c.is_serving()).map(|c| c.endpoint_id).collect::<Vec<_>>()
    };
    let first = running(&play);
    play.state.revision += 1;
    let (before, file) = (play.state.clone(), view::stack_spec(&play.state, "s").expect("declared"));
    revisions::force(&mut play.state, &file).expect("nothing waits");
    revisions::remember(&before, &mut play.state, "s", "admin", "", play.now_ms);
    revisions::keep_old(&before, &mut play.state, "s", true);
    play.pass(5_000);
    assert_eq!(running(&play).iter().filter(|id| !first.contains(id)).count(), 2);
    assert!(revisions::force(&mut play.state, &file).is_err(), "it waits for a word");
    play.state.revision += 1;
    let web = play.web();
    go_back(&mut play.state, &web, revisions::wanted(&web, None).expect("kept"), "admin", "", play.now_ms)
        .expect("back");
    play.pass(5_000);
    assert_eq!(running(&play), first);
}
