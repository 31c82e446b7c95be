//! Hosts that came get their share.

use crate::placement::rebalance;
use crate::reconcile::tests::*;

/// Six containers on two hosts, and a third host that comes after them.
fn crowded() -> State {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "web", service(6, 0, None));
    settle(&mut state);
    add_host(&mut state, 3);
    step(&mut state);
    state
}

fn counts(state: &State) -> Vec<usize> {
    state.nodes.keys().map(|id| on_host(state, *id).len()).collect()
}

#[test]
fn a_host_that_came_gets_its_share_and_nobody_is_missing_meanwhile() {
    let mut state = crowded();
    let moves = rebalance::plan(&state);
    assert_eq!((moves.len(), counts(&state)), (2, vec![3, 3, 0]));
    assert!(moves.iter().all(|step| step.to == "h3"));
    assert_eq!(rebalance::begin(&mut state, moves.clone(), 0), moves);
    assert_eq!(rebalance::begin(&mut state, moves, 0), [], "once is enough");
    for _ in 0..6 {
        step(&mut state);
        assert!(serving(&state) >= 6, "{} serve", serving(&state));
        assert_eq!(rebalance::plan(&state), [], "those under way count where they go");
        everyone_reports(&mut state);
    }
    assert_eq!((counts(&state), state.containers.len()), (vec![2, 2, 2], 6));
    assert!(state.containers.values().all(|held| held.toward == 0 && held.moving_since_ms.is_none()));
}

#[test]
fn who_moves_stays_if_nobody_serves_in_its_place() {
    let mut state = crowded();
    let moves = rebalance::plan(&state);
    rebalance::begin(&mut state, moves, 0);
    step(&mut state);
    assert_eq!(state.containers.len(), 8);
    let late = crate::reconcile::next_deadline_ms(&state).expect("it is waited for");
    reconcile(&mut state, late);
    settle(&mut state);
    assert_eq!((counts(&state), state.containers.len()), (vec![3, 3, 0], 6));
}

#[test]
fn who_is_named_by_others_or_keeps_its_address_stays() {
    let mut state = crowded();
    let mut beside = service(1, 0, None);
    let to = remuda_api::placement::Beside::Container { name: "s-web-1".into() };
    beside.placement.affinities.push(remuda_api::placement::Affinity { to, equal: true, soft: false });
    declare_service(&mut state, "cache", beside);
    settle(&mut state);
    assert!(rebalance::plan(&state).iter().all(|step| step.container != "s-web-1"));
    declare_service(&mut state, "web", ServiceSpec { retain_ip: true, ..service(6, 0, None) });
    settle(&mut state);
    assert!(rebalance::plan(&state).iter().all(|step| step.service != "web"));
}
