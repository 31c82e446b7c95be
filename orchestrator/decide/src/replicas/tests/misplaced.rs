//! Containers on hosts that changed constraints or labels no longer allow.

use remuda_api::placement::Constraint;

use crate::reconcile::tests::*;

fn in_zone(zone: &str) -> ServiceSpec {
    let constraint = Constraint { key: "node.labels.zone".into(), equal: true, value: zone.into() };
    ServiceSpec { constraints: vec![constraint], ..service(4, 0, None) }
}

fn label(state: &mut State, host: &str, zone: &str) {
    let id = state.node_by_name(host).expect("known").id;
    let node = Arc::make_mut(state.nodes.get_mut(&id).expect("known"));
    node.labels.insert("zone".into(), zone.into());
}

/// Two hosts of zone a and one of zone b; four containers in zone a.
fn zoned() -> State {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    [("h1", "a"), ("h2", "a"), ("h3", "b")].into_iter().for_each(|(host, zone)| label(&mut state, host, zone));
    declare_service(&mut state, "web", in_zone("a"));
    settle(&mut state);
    state
}

/// Fewest that served at any step until nothing happens any more.
fn least_until_settled(state: &mut State) -> usize {
    let rounds = (0..6).map(|_| {
        step(state);
        let least = serving(state);
        everyone_reports(state);
        least
    });
    rounds.min().unwrap_or(0)
}

fn counts(state: &State) -> Vec<usize> {
    state.nodes.keys().map(|id| on_host(state, *id).len()).collect()
}

#[test]
fn who_is_where_labels_no_longer_allow_it_serves_until_another_one_does_elsewhere() {
    let mut state = zoned();
    assert_eq!(counts(&state), [2, 2, 0]);
    label(&mut state, "h1", "b");
    label(&mut state, "h3", "a");
    assert_eq!((least_until_settled(&mut state), counts(&state)), (4, vec![0, 2, 2]));
}

#[test]
fn a_constraint_that_no_host_meets_costs_nobody_its_service() {
    let mut state = zoned();
    declare_service(&mut state, "web", in_zone("c"));
    assert_eq!(least_until_settled(&mut state), 4);
    let waiting = state.containers.values().find(|container| container.node_id == 0).expect("one waits");
    assert_eq!(waiting.pending_reason, "no host qualifies: 3 hosts lack label zone=c");
    reconcile(&mut state, 1 << 40);
    assert_eq!(serving(&state), 4, "however long it takes");
    declare_service(&mut state, "web", in_zone("a"));
    assert_eq!((least_until_settled(&mut state), state.containers.len()), (4, 4));
}
