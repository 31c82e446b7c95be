//! Which reports move a volume, and which do not.

use remuda_api::link::HostFacts;

use super::super::adopt;
use super::super::adopt::Rejected;
use super::*;
use crate::state::Live;

const NAME: &str = "s_data";

/// Adds or updates a ready host. `found` is the ID and the creator of its volume, if it has one.
fn report(state: &mut State, node_id: u32, found: Option<(&str, u32)>) {
    let volumes = found.map(|(id, creator_node_id)| HostVolume { name: NAME.into(), id: id.into(), creator_node_id });
    let volumes = Some(VolumeInventory { volumes: volumes.into_iter().collect(), is_partial: false });
    let facts = HostFacts { volumes, ..HostFacts::default() };
    state.nodes.insert(node_id, Arc::new(Node { id: node_id, name: format!("h{node_id}"), facts, ..Node::default() }));
    state.live.insert(node_id, Live { state: HostState::Ready, ..Live::default() });
    follow(state, 0);
}

fn lose(state: &mut State, node_id: u32) {
    state.live.insert(node_id, Live { state: HostState::Dead, is_lost: true, ..Live::default() });
    follow(state, 0);
}

/// A volume on host 1, which has not reported it.
fn recorded() -> State {
    let mut state = State::default();
    let volume = Volume { name: NAME.into(), node_id: 1, host: "h1".into(), ..Volume::default() };
    state.volumes.insert(NAME.into(), Arc::new(volume));
    state
}

/// A volume on host 1, which reported it with this ID.
fn reported(id: &str) -> State {
    let mut state = recorded();
    report(&mut state, 1, Some((id, 1)));
    assert_eq!(state.volumes[NAME].id, id);
    state
}

fn home(state: &State) -> (u32, VolumeState) {
    (state.volumes[NAME].node_id, condition(state, &state.volumes[NAME]))
}

#[test]
fn only_the_same_id_takes_over_from_a_host_that_left() {
    let mut state = reported("a");
    state.nodes.remove(&1);
    report(&mut state, 2, None);
    report(&mut state, 3, Some(("b", 1)));
    assert_eq!(home(&state), (1, VolumeState::HostLeft));
    report(&mut state, 4, Some(("a", 1)));
    assert_eq!(home(&state), (4, VolumeState::Present));
    assert_eq!(state.events.back().map(|event| event.kind.as_str()), Some("volume-adopted"));
}

#[test]
fn a_record_without_an_id_accepts_the_volume_that_its_host_created() {
    let mut state = recorded();
    report(&mut state, 2, Some(("node-9-f", 9)));
    assert_eq!(home(&state), (1, VolumeState::HostLeft));
    report(&mut state, 3, Some(("node-1-f", 1)));
    assert_eq!(home(&state), (3, VolumeState::Present));
}

#[test]
fn a_volume_without_labels_proves_nothing_and_can_be_adopted() {
    let mut state = reported(UNLABELLED_VOLUME_ID);
    state.nodes.remove(&1);
    report(&mut state, 2, Some((UNLABELLED_VOLUME_ID, 0)));
    assert_eq!(home(&state), (1, VolumeState::HostLeft));
    assert_eq!(adopt::adopt(&mut state, NAME, None, "admin", 0), Ok(()));
    assert_eq!(home(&state), (2, VolumeState::Present));
}

#[test]
fn the_copy_on_a_cloned_machine_is_not_used_when_the_original_dies() {
    let mut state = reported("a");
    report(&mut state, 2, Some(("a", 1)));
    lose(&mut state, 1);
    assert_eq!(home(&state), (1, VolumeState::HostDown));
}

#[test]
fn a_clone_that_joins_while_the_original_is_dead_waits_for_the_operator() {
    let mut state = reported("a");
    lose(&mut state, 1);
    report(&mut state, 2, Some(("a", 1)));
    assert_eq!(home(&state), (1, VolumeState::HostDown));
    assert_eq!(unconfirmed_copy(&state, &state.volumes[NAME]).map(|node| node.id), Some(2));
    state.nodes.remove(&1);
    follow(&mut state, 0);
    assert_eq!(home(&state), (2, VolumeState::Present));
}

#[test]
fn a_volume_does_not_return_to_the_older_data_of_its_previous_host() {
    let mut state = reported("a");
    lose(&mut state, 1);
    report(&mut state, 2, Some(("a", 1)));
    assert_eq!(adopt::adopt(&mut state, NAME, Some("h2"), "admin", 0), Ok(()));
    assert_eq!(home(&state), (2, VolumeState::Present));
    lose(&mut state, 2);
    report(&mut state, 1, Some(("a", 1)));
    assert_eq!(home(&state), (2, VolumeState::HostDown));
}

#[test]
fn a_host_that_lost_or_replaced_the_volume_must_present_the_recorded_id() {
    let mut state = reported("a");
    assert!(matches!(adopt::abandon(&mut state, NAME, 0), Err(Rejected::Conflict(_))));
    for (found, expected) in [(None, VolumeState::Missing), (Some(("b", 1)), VolumeState::Replaced)] {
        report(&mut state, 1, found);
        assert_eq!(home(&state), (1, expected));
        let mut mounts = [Mount { kind: "volume".into(), source: NAME.into(), ..Mount::default() }];
        require(&state, 1, &mut mounts);
        assert_eq!(mounts[0].volume_id, "a");
        require(&state, 2, &mut mounts);
        assert_eq!(mounts[0].volume_id, "", "a global service has its own volume there");
    }
}

#[test]
fn a_volume_without_a_record_is_found_unless_it_was_abandoned() {
    let host = |state: &State| unrecorded_host(state, NAME).map(|node| node.map(|node| node.id));
    let mut state = State::default();
    report(&mut state, 1, Some(("node-1-f", 1)));
    report(&mut state, 2, Some(("of-another-fleet", 0)));
    assert_eq!(host(&state), Ok(None));
    report(&mut state, 3, Some(("a", 3)));
    assert_eq!(host(&state), Ok(Some(3)));
    report(&mut state, 4, Some(("b", 4)));
    assert!(host(&state).is_err_and(|why| why.contains("h3 and h4") && why.contains("volume adopt")));

    let mut state = reported("a");
    lose(&mut state, 1);
    assert_eq!(adopt::abandon(&mut state, NAME, 0), Ok(()));
    report(&mut state, 1, Some(("a", 1)));
    assert_eq!(host(&state), Ok(None));
}

#[test]
fn a_new_volume_does_not_take_the_id_of_a_deleted_one_from_a_late_report() {
    let mut state = reported("a");
    adopt::remove(&mut state, NAME, &BTreeSet::from([1]), 0);
    state.volumes = recorded().volumes;
    report(&mut state, 1, Some(("a", 1)));
    report(&mut state, 1, Some(("b", 1)));
    assert_eq!(state.volumes[NAME].id, "b");
}
