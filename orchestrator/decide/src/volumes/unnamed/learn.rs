//! Derives the records of unnamed data from the hosts' reports and the containers that have run there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::link::DataSource;
use remuda_api::names::container_name;

use super::records::{belongs_to, bind_sources, has_run, is_also_on, is_disposable, report, store};
use super::siblings;
use crate::replicas::sidekicks;
use crate::state::{Container, DataLocation, DataUsage, ReplicaData, Service, State, replica_name};
use crate::volumes::anonymous;
use crate::volumes::mounts::running_revision;

/// A replica that keeps moving leaves an anonymous volume on each host. The oldest entries are dropped.
const LEFT_BEHIND_MAX: usize = 32;
/// The records of removed services that are kept. The oldest are dropped.
const REMOVED_MAX: usize = 500;

/// Updates the records. It writes one only if its data has appeared, moved or gone.
pub(crate) fn follow(state: &mut State, now_ms: u64) {
    if state.replica_data.is_empty() && state.nodes.values().all(|node| node.facts.data_sources.is_empty()) {
        return;
    }
    for (replica, data) in inherited(state) {
        store(state, &replica, data, now_ms);
    }
    let live = state.services.values().filter(|service| !service.removing);
    let services: BTreeMap<_, _> = live.map(|one| ((one.stack.as_str(), one.name.as_str()), &**one)).collect();
    let update = |replica: &str| (replica.to_owned(), updated(state, &services, replica, now_ms));
    let all: Vec<_> = replicas(state).into_iter().map(update).collect();
    for (replica, data) in all {
        store(state, &replica, data, now_ms);
    }
    let removed = state.replica_data.iter().filter_map(|(name, data)| Some((data.removed_ms?, name)));
    let removed: BTreeSet<_> = removed.collect();
    for name in removed.iter().rev().skip(REMOVED_MAX).map(|(_, name)| (*name).clone()).collect::<Vec<_>>() {
        state.replica_data.remove(&name);
    }
}

/// The replicas that have a record, a writable bind mount or an anonymous volume.
fn replicas(state: &State) -> BTreeSet<&str> {
    let with_binds = state.services.values().filter(|one| one.spec.engine.mounts.iter().any(DataSource::is_tracked));
    let containers = with_binds.filter(|one| !one.is_global()).flat_map(|service| state.containers_of(service.id));
    let volumes = state.nodes.values().flat_map(|node| &node.facts.anonymous_volumes);
    let names = containers.map(|container| replica_name(&container.name));
    names
        .chain(volumes.map(|volume| volume.replica.as_str()))
        .chain(state.replica_data.keys().map(String::as_str))
        .collect()
}

/// The records that a renamed service takes over: those of a removed service of its stack with the same bind sources.
fn inherited(state: &State) -> Vec<(String, ReplicaData)> {
    let is_new = |one: &&Arc<Service>| one.generation == state.revision && !one.removing && !one.is_global();
    let mut found = Vec::new();
    for service in state.services.values().filter(is_new).filter(|one| !one.spec.engine.mounts.is_empty()) {
        let is_removed = |data: &ReplicaData| state.service(&data.stack, &data.service).is_none_or(|one| one.removing);
        for former in state.replica_data.values().filter(|data| data.stack == service.stack && is_removed(data)) {
            let (replica, mut data) =
                (container_name(&service.stack, &service.name, former.replica), (**former).clone());
            data.service.clone_from(&service.name);
            data.locations.retain(|location| {
                let mut sources = bind_sources(service, &service.spec, former.replica);
                location.usage == DataUsage::Current && sources.any(|(_, source)| source == location.source)
            });
            if !data.locations.is_empty() && !state.replica_data.contains_key(&replica) {
                found.push((replica, data));
            }
        }
    }
    found
}

/// The record of a replica as it should be now. It is empty if there should be none.
fn updated(state: &State, services: &BTreeMap<(&str, &str), &Service>, replica: &str, now_ms: u64) -> ReplicaData {
    let mut data = state.replica_data.get(replica).map(|data| ReplicaData::clone(data)).unwrap_or_default();
    let mut users: Vec<(&Service, &Container)> = (state.containers_of_replica(replica))
        .filter(|container| has_run(state, container))
        .filter_map(|container| Some((&**state.services.get(&container.service_id)?, &**container)))
        .filter(|(service, _)| !sidekicks::primary(state, service).is_global())
        .collect();
    users.sort_by_key(|(_, container)| (container.is_staying(), container.created_ms));
    for (service, container) in &users {
        if !belongs_to(&data, service) {
            data = ReplicaData::default();
            (data.stack, data.service) = (service.stack.clone(), service.name.clone());
        }
        (data.replica, data.ordinal) = (container.replica(), container.seat);
        add_locations(state, service, container, &mut data.locations);
    }
    if let Some((service, container)) = users.last().filter(|(_, container)| container.is_staying()) {
        mark_left_behind(state, service, container, &mut data.locations);
    }
    let service = services.get(&(data.stack.as_str(), data.service.as_str()));
    let is_removed = service.is_none();
    data.removed_ms = data.removed_ms.or(Some(now_ms)).filter(|_| is_removed);
    // The service can be deployed again before the host has received the assignment that retires its volumes.
    if is_removed && anonymous::knows_all_services(state) {
        data.locations.iter_mut().filter(|one| !one.is_bind()).for_each(|location| location.is_retired = true);
    }
    data.locations.retain(|location| {
        let is_empty = report(state, location.node_id, &location.source).is_some_and(|source| !source.has_data);
        let is_kept = match location.usage {
            // The directory may only be empty because its disk is not mounted yet.
            DataUsage::Current if location.is_bind() && !is_removed => true,
            DataUsage::Abandoned => users.iter().any(|(_, container)| container.node_id == location.node_id),
            _ => !is_empty,
        };
        is_kept && !service.is_some_and(|service| is_disposable(&service.spec, &location.target))
    });
    let is_left = |location: &DataLocation| location.usage == DataUsage::LeftBehind;
    let surplus = data.locations.iter().filter(|one| is_left(one)).count().saturating_sub(LEFT_BEHIND_MAX);
    data.locations.extract_if(.., |one| is_left(one)).take(surplus).for_each(drop);
    siblings::release(state, service.copied(), &mut data);
    data
}

/// Adds the sources in which a container has data. One that is leaving changes no existing entry.
fn add_locations(state: &State, service: &Service, container: &Container, locations: &mut Vec<DataLocation>) {
    let Some(node) = state.nodes.get(&container.node_id) else { return };
    let binds = bind_sources(service, service.spec_as_of(running_revision(container)), container.replica());
    let binds = binds.filter(|(mount, _)| DataSource::is_tracked(mount)).map(|(mount, source)| (source, &mount.target));
    let volumes = anonymous::of_replica(state, node.id, &container.name).map(|one| (one.name.clone(), &one.target));
    for (source, target) in binds.chain(volumes) {
        let Some(found) = report(state, node.id, &source).filter(|found| found.has_data) else { continue };
        let mut new = DataLocation::default();
        (new.source, new.target, new.id) = (source, target.clone(), found.id.clone());
        (new.node_id, new.host) = (node.id, node.name.clone());
        match locations.iter_mut().find(|old| (old.node_id, &old.source) == (node.id, &new.source)) {
            Some(old) if container.is_staying() => *old = new,
            Some(_) => {}
            None => locations.push(new),
        }
    }
}

/// Marks the data that the replica's newest container has started without.
fn mark_left_behind(state: &State, service: &Service, container: &Container, locations: &mut Vec<DataLocation>) {
    let (node_id, spec) = (container.node_id, service.spec_as_of(running_revision(container)));
    locations.retain_mut(|location| {
        let is_left = if location.is_bind() {
            let mut sources = bind_sources(service, spec, container.replica());
            location.node_id != node_id && sources.any(|(_, source)| source == location.source)
        } else {
            let mut volumes = anonymous::of_replica(state, node_id, &container.name);
            location.node_id != node_id || !volumes.any(|volume| volume.name == location.source)
        };
        if is_left && location.usage == DataUsage::Current {
            location.usage = DataUsage::LeftBehind;
        }
        // Shared files already have an entry for the container's host.
        !(is_left && location.is_bind() && is_also_on(state, location, node_id))
    });
}
