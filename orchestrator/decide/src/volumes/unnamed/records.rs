//! Lookups that the rules for unnamed data share, and the one function that stores a record.

use std::path::Path;
use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::event::EventKind;
use remuda_api::link::{DATA_SOURCES_FEATURE, DataSource};
use remuda_api::resource::Availability;
use remuda_api::spec::ServiceSpec;

use crate::replicas::templates;
use crate::state::{Container, DataLocation, DataUsage, ReplicaData, Service, State};

/// A label of a service or its containers. Its value lists container paths, separated by commas.
pub const DISPOSABLE_LABEL: &str = "io.remuda.disposable";

pub(crate) fn disposable_paths(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let values = [&spec.service_labels, &spec.labels].into_iter().filter_map(|labels| labels.get(DISPOSABLE_LABEL));
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Whether the spec declares the data at this container path, or at one above it, disposable.
pub fn is_disposable(spec: &ServiceSpec, target: &str) -> bool {
    disposable_paths(spec).any(|path| path.starts_with('/') && Path::new(target).starts_with(path))
}

/// Such as `/srv/db (mounted at /data)`.
pub fn describe(location: &DataLocation) -> String {
    let kind = if location.is_bind() { "" } else { "the anonymous volume " };
    format!("{kind}{} (mounted at {})", location.source, location.target)
}

/// Two services can have the same container names, one after the other.
pub(super) fn belongs_to(data: &ReplicaData, service: &Service) -> bool {
    data.stack == service.stack && data.service == service.name
}

/// The bind mounts of `spec`, each with the host path that it has in this replica.
pub(super) fn bind_sources<'a>(
    service: &'a Service,
    spec: &'a ServiceSpec,
    replica: u32,
) -> impl Iterator<Item = (&'a Mount, String)> {
    let binds = spec.engine.mounts.iter().filter(|mount| mount.kind == "bind");
    binds.map(move |mount| (mount, templates::volume_name(service, mount.source.clone(), replica)))
}

/// What a host has last reported about a source.
pub(super) fn report<'a>(state: &'a State, node_id: u32, source: &str) -> Option<&'a DataSource> {
    DataSource::find(&state.nodes.get(&node_id)?.facts.data_sources, source)
}

/// The part of an ID that a reboot does not change.
fn directory_of(id: &str) -> &str {
    id.rsplit(':').next().unwrap_or_default()
}

/// Whether the host reports that a bind source is missing, or is another directory without data, as below a disk that
/// is not mounted. A directory that its application has emptied is not gone.
pub(super) fn is_gone(state: &State, location: &DataLocation) -> bool {
    let found = report(state, location.node_id, &location.source).filter(|_| location.is_bind());
    found.is_some_and(|found| !found.has_data && directory_of(&found.id) != directory_of(&location.id))
}

/// Whether another host has the files of a bind source: it shares them, or is the same machine after it has rejoined.
pub(super) fn is_also_on(state: &State, location: &DataLocation, node_id: u32) -> bool {
    let Some(found) = report(state, node_id, &location.source) else { return false };
    let has_rejoined = || {
        !state.nodes.contains_key(&location.node_id)
            && state.nodes.get(&node_id).is_some_and(|n| n.name == location.host)
    };
    found.has_data && (found.id == location.id || has_rejoined())
}

/// Whether a container on this host would find the files of a bind source.
pub(super) fn has_files_of(state: &State, location: &DataLocation, node_id: u32) -> bool {
    if node_id == location.node_id {
        return report(state, node_id, &location.source).is_none_or(|found| found.has_data);
    }
    // An older agent reports no sources. It rejects the container if the path is missing.
    let may_share = || !state.has_feature(node_id, DATA_SOURCES_FEATURE);
    is_also_on(state, location, node_id) || (location.id == DataSource::NETWORK_ID && may_share())
}

/// Why a host runs no containers, such as `is drained`.
pub(super) fn outage(state: &State, node_id: u32) -> Option<&'static str> {
    match state.nodes.get(&node_id) {
        None => Some("left the fleet"),
        Some(_) if state.is_down(node_id) => Some("is dead"),
        Some(node) => (node.availability == Availability::Drain).then_some("is drained"),
    }
}

/// Whether a container has run with its mounts, on a host whose reports are current.
pub(super) fn has_run(state: &State, container: &Container) -> bool {
    let has_started = container.status.as_ref().is_some_and(|status| !status.started.is_empty());
    (has_started || container.is_alive())
        && !container.is_shelved()
        && state.nodes.contains_key(&container.node_id)
        && !state.is_down(container.node_id)
}

/// Stores a record if it has changed, or removes it if it is empty. An event names each bind source that now stays behind.
pub(super) fn store(state: &mut State, replica: &str, data: ReplicaData, now_ms: u64) {
    let old = state.replica_data.get(replica).cloned();
    let is_empty = data.locations.is_empty() && data.required.is_empty();
    if old.as_deref().map_or(is_empty, |old| *old == data) {
        return;
    }
    // Placement has already named the anonymous volumes.
    for location in data.locations.iter().filter(|one| one.is_bind() && one.usage == DataUsage::LeftBehind) {
        let mut earlier = old.iter().flat_map(|old| &old.locations).filter(|one| one.usage == DataUsage::LeftBehind);
        if !earlier.any(|one| (one.node_id, &one.source) == (location.node_id, &location.source)) {
            let message = format!("its data in {} stays behind on {}", describe(location), location.host);
            state.record(now_ms, EventKind::ContainerMoved, replica, message);
        }
    }
    for location in data.locations.iter().filter(|one| one.is_bind()) {
        let mut earlier = old.iter().flat_map(|old| &old.locations);
        let earlier = earlier.find(|one| (one.node_id, &one.source) == (location.node_id, &location.source));
        if earlier.is_some_and(|one| directory_of(&one.id) != directory_of(&location.id)) {
            let message = format!("{} of {replica} was replaced, or its disk is not mounted", describe(location));
            state.record(now_ms, EventKind::HostProblem, location.host.clone(), message);
        }
    }
    if is_empty {
        state.replica_data.remove(replica);
    } else {
        state.replica_data.insert(replica.to_owned(), Arc::new(data));
    }
    // Assignments are cached by the address of a container's record, and its mounts depend on this record.
    for container in state.containers_of_replica(replica).map(|one| Container::clone(one)).collect::<Vec<_>>() {
        state.containers.insert(container.name.clone(), Arc::new(container));
    }
}
