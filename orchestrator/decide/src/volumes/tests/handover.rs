//! Anonymous volumes stay with their replica, and existing data decides where a named volume starts.

use std::sync::Arc;

use remuda_api::link::{AnonymousVolume, HostVolume, UNLABELLED_VOLUME_ID, VolumeInventory};
use remuda_api::placement::Constraint;
use remuda_api::resource::{Availability, HostState};
use remuda_api::spec::{ServiceSpec, VolumeSpec};
use remuda_api::update::UpdateOrder;

use super::writers::{deploy, deploy_with, hosts, updated, writer};
use crate::reconcile::tests::{everyone_reports, lose, service, settle, step};
use crate::stack::declare;
use crate::state::{Live, Node, Rest, State, replica_name};
use crate::volumes::{adopt, anonymous};
use crate::{rebalance, reconcile};

fn node(state: &mut State, id: u32) -> &mut Node {
    Arc::make_mut(state.nodes.get_mut(&id).expect("a host"))
}

/// Three hosts with `s/db`, whose image declares `VOLUME /data`. Each volume has the name of its replica.
fn with_image_volumes(replicas: u32) -> State {
    let mut state = hosts(3);
    deploy(&mut state, &[("db", service(replicas, 0, None))], false);
    settle(&mut state);
    for container in state.containers.clone().values() {
        let (name, replica) = (container.name.clone(), container.name.clone());
        let volume = AnonymousVolume { name, replica, target: "/data".into(), is_unused: false };
        node(&mut state, container.node_id).facts.anonymous_volumes.push(volume);
    }
    state
}

fn placement(state: &State) -> Vec<(String, u32)> {
    state.containers.values().map(|one| (replica_name(&one.name).to_owned(), one.node_id)).collect()
}

fn retired(state: &State, node_id: u32) -> Vec<String> {
    anonymous::kept_on(state, node_id).expect("it reports volumes").retired
}

fn set_rest(state: &mut State, rest: Option<Rest>) {
    let id = state.service("s", "db").expect("deployed").id;
    declare::rest(state, id, rest);
    settle(state);
}

#[test]
fn a_replacement_starts_on_the_same_host_after_its_predecessor_has_stopped() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut state = with_image_volumes(2);
        let before = placement(&state);
        node(&mut state, before[0].1).availability = Availability::Pause;
        let warnings = deploy(&mut state, &[("db", updated(service(2, 0, None), order))], false);
        assert!(warnings[0].contains("no mount covers the image's VOLUME /data"), "{warnings:?}");
        assert_eq!(warnings.len(), 1 + usize::from(order == UpdateOrder::StartFirst), "{warnings:?}");
        for _ in 0..8 {
            step(&mut state);
            for (replica, _) in &before {
                assert!(state.containers_of_replica(replica).filter(|one| one.node_id != 0).count() <= 1, "{order:?}");
            }
            everyone_reports(&mut state);
        }
        let db = state.service("s", "db").expect("deployed");
        assert!(state.containers.values().all(|one| one.is_current(db) && one.is_serving()));
        assert_eq!(placement(&state), before);
        assert!(before.iter().all(|(_, node_id)| retired(&state, *node_id).is_empty()));
    }
}

#[test]
fn a_stopped_service_starts_with_its_replica_numbers_on_their_hosts() {
    let mut state = with_image_volumes(3);
    let id = state.service("s", "db").expect("deployed").id;
    // As after a scale-down that removed the second replica.
    state.containers.remove("s-db-2");
    declare::scale(&mut state, id, 2);
    let before = placement(&state);
    set_rest(&mut state, Some(Rest::Stopped));
    assert!(state.containers.is_empty() && retired(&state, before[1].1).is_empty());
    state.live.get_mut(&before[1].1).expect("a host").state = HostState::Suspect;
    declare::rest(&mut state, id, None);
    step(&mut state);
    assert_eq!(state.containers["s-db-3"].pending_reason, "its anonymous volumes are on h3, which is not ready");
    settle(&mut state);
    assert_eq!(placement(&state), before);
}

#[test]
fn a_move_is_announced_and_retires_the_volume_that_stays_behind() {
    let mut state = with_image_volumes(1);
    let home = state.containers["s-db-1"].node_id;
    node(&mut state, home).availability = Availability::Drain;
    assert_eq!(crate::drain::plan(&state, home, 0, reconcile::reconcile).containers[0].data_left_behind, ["/data"]);
    node(&mut state, home).availability = Availability::Active;
    let constraints = vec![Constraint { key: "node.hostname".into(), equal: false, value: "h1".into() }];
    let warnings = deploy(&mut state, &[("db", ServiceSpec { constraints, ..service(1, 0, None) })], false);
    let expected = "s-db-1 has to change hosts and leaves its anonymous volume at /data: h1 keeps the data for at least 7 days, in \
                    the Docker volume s-db-1";
    assert_eq!(warnings[0], expected);
    assert!(retired(&state, home).is_empty());
    settle(&mut state);
    assert_eq!(retired(&state, home), ["s-db-1"]);
    assert!(state.events.iter().any(|event| event.message.contains("h1 keeps the data for at least 7 days")));
    set_rest(&mut state, Some(Rest::Stopped));
    assert_eq!(retired(&state, home), ["s-db-1"], "the data is outdated, even while no container runs");
}

#[test]
fn a_container_that_is_replaced_during_its_move_hands_over_its_new_volume() {
    let mut state = with_image_volumes(1);
    node(&mut state, 1).availability = Availability::Drain;
    node(&mut state, 3).availability = Availability::Pause;
    step(&mut state);
    let moved = state.containers.values().find(|one| one.node_id == 2).expect("a replacement").name.clone();
    node(&mut state, 2).facts.anonymous_volumes = state.nodes[&1].facts.anonymous_volumes.clone();
    crate::replicas::leave::leave(&mut state, &moved, 0);
    step(&mut state);
    let next = state.containers.values().find(|one| one.is_staying()).expect("another replacement");
    assert!(next.pending_reason.ends_with("hand over its anonymous volumes"), "{next:?}");
}

#[test]
fn a_new_mount_or_a_removal_names_the_volume_and_only_the_removal_retires_it() {
    let mut state = with_image_volumes(1);
    let home = state.containers["s-db-1"].node_id;
    let warnings = deploy(&mut state, &[("db", writer(1, "data"))], false);
    assert!(warnings.len() == 1 && warnings[0].contains("/data: the data is not copied"), "{warnings:?}");
    settle(&mut state);
    assert!(retired(&state, home).is_empty());
    let warnings = deploy(&mut state, &[("web", service(1, 0, None))], true);
    assert!(warnings.len() == 1 && warnings[0].starts_with("s-db-1 is removed and leaves"), "{warnings:?}");
    assert_eq!(retired(&state, home), ["s-db-1"]);
    settle(&mut state);
    assert_eq!(retired(&state, home), ["s-db-1"]);
    Arc::make_mut(&mut state.restore).is_waiting = true;
    assert!(retired(&state, home).is_empty(), "a restored store may only lack the service");
}

#[test]
fn a_rebalance_moves_no_container_with_an_anonymous_volume() {
    let mut state = with_image_volumes(6);
    crate::reconcile::tests::add_host(&mut state, 4);
    assert!(rebalance::plan(&state).is_empty());
    state.nodes.values_mut().for_each(|node| Arc::make_mut(node).facts.anonymous_volumes.clear());
    assert_eq!(rebalance::plan(&state).len(), 1);
}

/// Makes a host report `s_data`, which Swarm created, or no volume. Returns its node ID.
fn report(state: &mut State, host: &str, has_volume: bool) -> u32 {
    let id = state.node_by_name(host).expect("a host").id;
    let found = HostVolume { name: "s_data".into(), id: UNLABELLED_VOLUME_ID.into(), creator_node_id: 0 };
    let volumes = has_volume.then_some(found).into_iter().collect();
    node(state, id).facts.volumes = Some(VolumeInventory { volumes, is_partial: false });
    id
}

#[test]
fn a_container_runs_where_swarm_left_its_data_or_waits_for_that_host() {
    for external in [false, true] {
        let mut state = hosts(3);
        let holder = report(&mut state, "h2", true);
        node(&mut state, holder).availability = Availability::Pause;
        let volume = VolumeSpec { name: Some("s_data".into()), external, ..VolumeSpec::default() };
        let warnings = deploy_with(&mut state, &[("db", writer(1, "data"))], volume, false);
        assert!(warnings.len() == 1 && warnings[0].ends_with("`remuda volume adopt s_data h2`"), "{warnings:?}");
        settle(&mut state);
        assert_eq!(state.containers["s-db-1"].pending_reason, "volume s_data is on h2, which is paused");
        node(&mut state, holder).availability = Availability::Active;
        settle(&mut state);
        assert_eq!(state.containers["s-db-1"].node_id, holder);
    }
}

#[test]
fn an_outdated_copy_is_never_used_unless_it_is_adopted() {
    let mut state = hosts(2);
    let (old, new) = (report(&mut state, "h1", true), report(&mut state, "h2", true));
    let warnings = deploy(&mut state, &[("db", writer(1, "data"))], false);
    settle(&mut state);
    let undecided = "volume s_data exists on h1, h2: choose the data to use with `remuda volume adopt s_data HOST`";
    assert_eq!((&*warnings[0], &*state.containers["s-db-1"].pending_reason), (undecided, undecided));
    adopt::adopt(&mut state, "s_data", Some("h2"), "admin", 0).expect("h2 has it");
    settle(&mut state);
    let protected = |state: &State, id| anonymous::kept_on(state, id).expect("it reports volumes").named.len();
    assert_eq!((protected(&state, old), protected(&state, new)), (0, 1));

    lose(&mut state, new);
    let rejected = adopt::abandon(&mut state, "s_data", 0);
    assert!(matches!(&rejected, Err(adopt::Rejected::Conflict(why)) if why.starts_with("h1 has")), "{rejected:?}");
    // Both hosts are down when the data is abandoned, and h1 returns.
    lose(&mut state, old);
    assert_eq!(adopt::abandon(&mut state, "s_data", 0), Ok(()));
    state.live.insert(old, Live { state: HostState::Ready, generation: u64::MAX, ..Live::default() });
    step(&mut state);
    let waiting = &state.containers["s-db-1"];
    assert!(waiting.node_id != old && waiting.pending_reason.contains("abandoned data"), "{waiting:?}");
    report(&mut state, "h1", false);
    step(&mut state);
    assert_eq!(state.containers["s-db-1"].node_id, old);
}
