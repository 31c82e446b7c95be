//! The nodes of the map, with the traffic of each service split by revision and by container.

use std::collections::{BTreeMap, HashMap};

use remuda_api::resource::{ContainerState, Health};
use remuda_api::traffic::BackendTraffic;
use remuda_records::state::{Container, Service, State};

use super::edges::End;
use super::{MapLoad, MapNode, MapReplica, MapRevision, Sources};

/// Enough to show a rolling update replica by replica. The revisions cover all containers.
const REPLICAS_MAX: usize = 32;
const SERVING: &str = "serving";

/// `traffic` is by container name.
pub(super) fn node(sources: &Sources, traffic: &HashMap<&str, &BackendTraffic>, end: &End) -> MapNode {
    let state = sources.state;
    let Some(service) = end.service(state) else { return MapNode { id: end.id(state), ..MapNode::default() } };
    let (mut revisions, mut replicas) = (BTreeMap::<u32, MapRevision>::new(), Vec::new());
    for container in state.containers_of(service.id) {
        let name = state.public_name(container);
        let backend = traffic.get(&*name).copied();
        let Some(replica_state) = state_of(state, container, backend) else { continue };
        let (number, load) = (revision_number(service, container), load(sources, container, backend));
        let revision = revisions.entry(number).or_insert_with(|| MapRevision {
            number,
            is_current: container.spec_revision == service.spec_revision,
            image: service.spec_as_of(container.spec_revision).image.clone(),
            ..MapRevision::default()
        });
        revision.containers += 1;
        revision.serving += u32::from(replica_state == SERVING);
        revision.load.connections_per_second += load.connections_per_second;
        revision.load.failures_per_second += load.failures_per_second;
        revision.load.requests_per_second += load.requests_per_second;
        revision.load.bytes_per_second += load.bytes_per_second;
        let host = state.nodes.get(&container.node_id).map(|node| node.name.clone());
        let balance = backend.and_then(|backend| backend.load.clone());
        let replica =
            MapReplica { name: name.into_owned(), host, revision: number, state: replica_state.into(), load, balance };
        replicas.push((container.replica(), replica));
    }
    let is_normal = |replica: &MapReplica| replica.balance.as_ref().is_none_or(|balance| balance.reason.is_none());
    replicas.sort_by_key(|(number, replica)| (replica.state == SERVING, is_normal(replica), *number));
    MapNode {
        id: service.path(),
        service: Some((sources.view)(state, service)),
        revisions: revisions.into_values().collect(),
        replicas: replicas.into_iter().take(REPLICAS_MAX).map(|(_, replica)| replica).collect(),
    }
}

/// 0 if the revision is no longer in the history.
fn revision_number(service: &Service, container: &Container) -> u32 {
    if container.spec_revision == service.spec_revision {
        return service.about.number;
    }
    let earlier = service.history.iter().rev().find(|revision| revision.spec_revision == container.spec_revision);
    earlier.map_or(0, |revision| revision.about.number)
}

/// `None` for a container that has ended as intended.
fn state_of(state: &State, container: &Container, backend: Option<&BackendTraffic>) -> Option<&'static str> {
    Some(match container.state() {
        ContainerState::Stopped | ContainerState::Complete => return None,
        _ if state.is_down(container.node_id) => "down",
        ContainerState::Failed => "down",
        ContainerState::Draining | ContainerState::Stopping => "draining",
        _ if backend.is_some_and(|backend| backend.state == "ejected") => "ejected",
        _ if container.is_serving() => SERVING,
        _ if container.health() == Health::Unhealthy => "unhealthy",
        _ => "starting",
    })
}

fn load(sources: &Sources, container: &Container, backend: Option<&BackendTraffic>) -> MapLoad {
    let sample = sources.statistics.lock().container(container, sources.now_ms).map(|(entry, _)| entry.sample);
    MapLoad {
        connections_per_second: backend.map_or(0.0, |backend| backend.connections_per_second),
        failures_per_second: backend.map_or(0.0, |backend| backend.failures_per_second),
        requests_per_second: backend.map_or(0.0, |backend| backend.requests_per_second),
        bytes_per_second: sample.map_or(0.0, |one| one.rx_bytes_per_second as f64 + one.tx_bytes_per_second as f64),
    }
}
