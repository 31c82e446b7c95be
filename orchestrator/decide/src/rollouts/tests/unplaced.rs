//! Updates that begin while containers have no host.

use super::updates::{Play, quick};
use crate::reconcile::tests::*;
use crate::state::Phase;

#[test]
fn an_update_that_corrects_a_reservation_starts_the_missing_replica_first() {
    let mut play = Play::new(quick(), 2);
    play.declare_spec(ServiceSpec { update: quick(), ..service(2, 64 * GIB, None) }, "2");
    play.pass(2_000);
    assert_eq!((play.web().rollout.phase, serving(&play.state)), (Phase::Updating, 1));
    play.declare(quick(), 2, "3");
    play.pass(5_000);
    assert_eq!((play.web().rollout.phase, play.versions(), play.least), (Phase::Settled, vec!["3".to_owned(); 2], 1));
}

#[test]
fn what_had_no_place_before_holds_up_nobody() {
    let spec = || ServiceSpec { max_replicas_per_node: 1, update: quick(), ..service(4, 0, None) };
    let mut play = Play::new(quick(), 1);
    play.declare_spec(spec(), "1");
    play.pass(2_000);
    play.declare_spec(spec(), "2");
    play.pass(10_000);
    let placed = play.state.containers.values().filter(|container| container.node_id != 0);
    assert!(placed.clone().all(|container| container.is_current(&play.web())), "{placed:?}");
    assert_eq!((placed.count(), play.web().rollout.phase), (3, Phase::Settled));
}
