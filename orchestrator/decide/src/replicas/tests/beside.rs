//! Services with rules about the hosts of others.

use remuda_api::placement::{Affinity, Beside, SERVICE_LABEL};

use crate::reconcile::tests::*;

fn beside(service: &str, equal: bool) -> ServiceSpec {
    let to = Beside::ContainerLabel { label: SERVICE_LABEL.into(), value: format!("s/{service}") };
    let mut spec = crate::reconcile::tests::service(3, 0, None);
    spec.placement.affinities.push(Affinity { to, equal, soft: false });
    spec
}

/// Hosts of a service's containers, 0 = none.
fn hosts_of(state: &State, name: &str) -> BTreeSet<u32> {
    state.containers.values().filter(|held| held.service == name).map(|held| held.node_id).collect()
}

#[test]
fn who_is_to_be_beside_others_is_placed_with_them_whoever_was_asked_first() {
    let mut state = fleet();
    (1..5).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "cache", beside("web", true));
    settle(&mut state);
    assert_eq!(hosts_of(&state, "cache"), BTreeSet::from([0]));
    let why = &state.containers["s-cache-1"].pending_reason;
    assert_eq!(why, "no host qualifies: 4 hosts run no container labelled io.rancher.stack_service.name=s/web");
    declare_service(&mut state, "web", service(2, 0, None));
    step(&mut state);
    let web = hosts_of(&state, "web");
    assert_eq!((hosts_of(&state, "cache"), web.len()), (web, 2), "at once");
    declare_service(&mut state, "batch", beside("web", false));
    step(&mut state);
    assert!(hosts_of(&state, "batch").is_disjoint(&hosts_of(&state, "web")));
}

#[test]
fn a_service_that_is_to_be_beside_itself_begins_somewhere_and_moves_as_one() {
    let mut state = fleet();
    (1..4).for_each(|n| add_host(&mut state, n));
    declare_service(&mut state, "web", beside("web", true));
    settle(&mut state);
    let before = hosts_of(&state, "web");
    assert_eq!(before.len(), 1);
    lose(&mut state, *before.first().expect("one"));
    step(&mut state);
    let after = hosts_of(&state, "web");
    assert!(after.len() == 1 && after.is_disjoint(&before) && !after.contains(&0), "{before:?} {after:?}");
}
