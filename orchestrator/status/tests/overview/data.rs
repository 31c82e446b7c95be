//! Data that has stayed behind, was deleted or may have a second writer.

use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::link::{DataSource, HostVolume, VolumeInventory};
use remuda_api::resource::HostState;
use remuda_decide::state::{DataLocation, DataUsage, Leftover, Live, Node, ReplicaData, State, Volume};

use crate::status_ui::{fleet, healthy, status};

fn problems(state: &State) -> Vec<String> {
    let all = status(state, healthy()).problems.into_iter().filter(|problem| problem.area == "data");
    all.map(|problem| problem.id).collect()
}

fn node(state: &mut State, id: u32) -> &mut Node {
    Arc::make_mut(state.nodes.get_mut(&id).expect("a host"))
}

fn lose(state: &mut State, id: u32) {
    state.live.insert(id, Live { state: HostState::Dead, is_lost: true, ..Live::default() });
}

#[test]
fn data_that_stayed_behind_is_reported_while_its_service_exists() {
    let (mut state, mut data, mut location) = (fleet(2, 1), ReplicaData::default(), DataLocation::default());
    (location.source, location.host, location.usage) = ("/srv/db".into(), "h2".into(), DataUsage::LeftBehind);
    (data.stack, data.service, data.locations) = ("stack0".into(), "web1".into(), vec![location]);
    state.replica_data.insert("stack0-web1-1".into(), Arc::new(data.clone()));
    assert_eq!(problems(&state), ["data-left-behind:stack0/web1:h2"]);
    data.removed_ms = Some(1);
    state.replica_data.insert("stack0-web1-1".into(), Arc::new(data));
    assert_eq!(problems(&state), [""; 0]);
}

#[test]
fn a_replica_on_an_empty_bind_source_is_reported_until_it_has_data() {
    let (mut state, mut data, mut location) = (fleet(2, 1), ReplicaData::default(), DataLocation::default());
    let mount = Mount { kind: "bind".into(), source: "/srv/db".into(), target: "/data".into(), ..Mount::default() };
    Arc::make_mut(state.services.get_mut(&1).expect("a service")).spec.engine.mounts = vec![mount];
    // Replica 2 runs on h1, and replica 1 on h2.
    (location.source, location.node_id, location.host) = ("/srv/db".into(), 1, "h1".into());
    (data.stack, data.service, data.replica, data.locations) = ("stack0".into(), "web1".into(), 2, vec![location]);
    state.replica_data.insert("stack0-web1-2".into(), Arc::new(data));
    node(&mut state, 1).facts.data_sources = vec![DataSource::new("/srv/db", "disk1", true)];
    node(&mut state, 2).facts.data_sources = vec![DataSource::new("/srv/db", "disk2", false)];
    assert_eq!(problems(&state), ["data-left-behind:stack0/web1:stack0-web1-1"]);
    node(&mut state, 2).facts.data_sources[0].has_data = true;
    assert_eq!(problems(&state), [""; 0]);
}

#[test]
fn a_pruned_volume_and_the_copy_on_a_clone_are_reported() {
    let mut state = fleet(2, 1);
    let volume = Volume { name: "db".into(), node_id: 1, id: "a".into(), ..Volume::default() };
    state.volumes.insert("db".into(), Arc::new(volume));
    node(&mut state, 1).facts.volumes = Some(VolumeInventory::default());
    assert_eq!(problems(&state), ["volume-missing:db"]);
    lose(&mut state, 1);
    assert_eq!(problems(&state), [""; 0]);
    let volumes = vec![HostVolume { name: "db".into(), id: "a".into(), creator_node_id: 1 }];
    node(&mut state, 2).facts.volumes = Some(VolumeInventory { volumes, is_partial: false });
    assert_eq!(problems(&state), ["volume-copy-found:db"]);
}

#[test]
fn a_replaced_single_writer_is_reported_until_its_host_returns() {
    let mut state = fleet(2, 1);
    let leftover =
        |name: &str, runs_for_ms| Leftover { name: name.into(), service_id: 1, runs_for_ms, ..Leftover::default() };
    node(&mut state, 1).leftovers = vec![leftover("stack0-web1-1", 10_000), leftover("stack0-web1-2", 0)];
    assert_eq!(problems(&state), [""; 0]);
    lose(&mut state, 1);
    assert_eq!(problems(&state), ["second-copy-possible:stack0/web1:stack0-web1-1"]);
}
