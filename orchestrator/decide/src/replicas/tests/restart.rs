//! One container is replaced because somebody asked for it.

use remuda_api::update::{UpdateOrder, UpdateSpec};

use crate::rollouts::revisions;
use crate::rollouts::tests::updates::{Play, quick};

/// Restarts the first container; the fewest that served meanwhile, and whether it is another one now.
fn restarted(update: UpdateSpec) -> (usize, bool) {
    let mut play = Play::new(update, 3);
    let first = play.state.containers.values().next().expect("a container").clone();
    assert_eq!(revisions::restart_one(&mut play.state, &first, play.now_ms), Ok(format!("{}: replaced", first.name)));
    play.pass(3_000);
    assert_eq!(play.state.containers.len(), 3);
    let held = play.state.container_named(&first.name);
    (play.least, held.is_some_and(|held| held.created_ms > first.created_ms))
}

#[test]
fn one_container_alone_is_replaced_in_the_order_of_its_services_updates() {
    assert_eq!(restarted(quick()), (2, true));
    assert_eq!(restarted(UpdateSpec { order: UpdateOrder::StartFirst, ..quick() }), (3, true));
}

#[test]
fn who_is_on_the_way_out_is_not_replaced_again() {
    let mut play = Play::new(quick(), 2);
    let first = play.state.containers.values().next().expect("a container").clone();
    revisions::restart_one(&mut play.state, &first, play.now_ms).expect("it is replaced");
    let again = play.state.containers[&first.name].clone();
    let refused = revisions::restart_one(&mut play.state, &again, play.now_ms).expect_err("it leaves");
    assert!(refused.contains("already being stopped"), "{refused}");
}
