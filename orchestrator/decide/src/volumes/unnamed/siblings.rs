//! Places a replica that has no data in a bind source in which its siblings, the other replicas of its service, have some.
//!
//! On one Docker host they would share the directory. An added replica therefore starts only where that path exists.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::event::EventKind;
use remuda_api::link::DataSource;
use remuda_api::names::container_name;

use super::of_service;
use super::records::{
    DISPOSABLE_LABEL, belongs_to, bind_sources, describe, has_files_of, has_run, is_disposable, is_gone, outage,
    report, store,
};
use crate::placement::place::{self, Candidate, Wish};
use crate::replicas::sidekicks;
use crate::state::{Container, DataLocation, DataUsage, ReplicaData, Service, State, replica_name};
use crate::volumes::anonymous;

/// A bind source in which only siblings have data.
struct Source<'a> {
    service: &'a Service,
    target: &'a str,
    /// One for each host with such data. It is never empty.
    locations: Vec<&'a DataLocation>,
}

impl Source<'_> {
    fn has_files_on(&self, state: &State, node_id: u32) -> bool {
        self.locations.iter().any(|location| has_files_of(state, location, node_id))
    }

    /// The mount point of a missing disk does not count.
    fn exists_on(&self, state: &State, node_id: u32) -> bool {
        let is_reported = report(state, node_id, &self.locations[0].source).is_some_and(|found| !found.id.is_empty());
        let is_missing = self.locations.iter().any(|one| one.node_id == node_id && is_gone(state, one));
        (is_reported && !is_missing) || self.has_files_on(state, node_id)
    }
}

fn sources<'a>(state: &'a State, service: &'a Service, replica: u32) -> Vec<Source<'a>> {
    if state.replica_data.is_empty() || sidekicks::primary(state, service).is_global() {
        return Vec::new();
    }
    let source = |(mount, path): (&'a Mount, String)| {
        let mut by_host = BTreeMap::new();
        for (_, data) in of_service(state, service, 0) {
            for location in data.locations.iter().filter(|one| one.source == path) {
                // The replica follows its own data, or a user has let it start without that.
                if data.replica == replica {
                    return None;
                }
                if location.usage == DataUsage::Current {
                    by_host.insert(location.node_id, location);
                }
            }
        }
        let locations: Vec<&DataLocation> = by_host.into_values().collect();
        (!locations.is_empty()).then_some(Source { service, target: &mount.target, locations })
    };
    let binds = bind_sources(service, &service.spec, replica);
    let kept = binds.filter(|(mount, _)| DataSource::is_tracked(mount) && !is_disposable(&service.spec, &mount.target));
    kept.filter_map(source).collect()
}

/// A container that has started on an empty bind source, and the data that a sibling has at that path on another host.
pub fn without_sibling_data<'a>(state: &'a State, service: &'a Service) -> Option<(&'a Container, &'a DataLocation)> {
    for container in state.containers_of(service.id).filter(|one| one.is_staying() && has_run(state, one)) {
        for location in sources(state, service, container.replica()).into_iter().flat_map(|source| source.locations) {
            let is_empty = report(state, container.node_id, &location.source).is_some_and(|found| !found.has_data);
            if is_empty && has_files_of(state, location, location.node_id) {
                return Some((&**container, location));
            }
        }
    }
    None
}

/// The hosts of the containers that `container` replaces, and the one with the replica's anonymous volumes.
fn previous_hosts(state: &State, service: &Service, container: &Container) -> Vec<u32> {
    let placed = state.containers_of_replica(&container.name).map(|one| one.node_id).filter(|id| *id != 0);
    let history = state.histories.get(replica_name(&container.name)).filter(|one| one.service_id == service.id);
    // A container that had ended before this one was created was removed, not replaced.
    let replaced = history.and_then(|one| one.containers.last()).filter(|past| past.ended_ms >= container.created_ms);
    placed.chain(replaced.map(|past| past.node_id)).chain(anonymous::home(state, service, container)).collect()
}

/// The data of siblings in the bind sources that a container and its sidekicks will mount.
pub(crate) struct SiblingData<'a> {
    state: &'a State,
    /// It is never empty.
    sources: Vec<Source<'a>>,
    previous_hosts: Vec<u32>,
}

impl<'a> SiblingData<'a> {
    /// None for a sidekick, whose host is chosen with its primary's.
    pub(crate) fn of(state: &'a State, service: &'a Service, container: &Container) -> Option<SiblingData<'a>> {
        if !container.beside.is_empty() {
            return None;
        }
        let group = sidekicks::of(state, service).map(Arc::as_ref).chain([service]);
        let sources: Vec<Source<'a>> = group.flat_map(|one| sources(state, one, container.replica())).collect();
        (!sources.is_empty()).then(|| SiblingData {
            state,
            sources,
            previous_hosts: previous_hosts(state, service, container),
        })
    }

    /// The hosts among `hosts` on which the container may start.
    ///
    /// # Errors
    ///
    /// If the paths have to be created first. The text is the reason why the container is pending.
    pub(crate) fn candidates(&self, requirements: &Wish, hosts: &[Candidate]) -> Result<Vec<Candidate>, String> {
        let among = |is_chosen: &dyn Fn(u32) -> bool| -> Vec<Candidate> {
            hosts.iter().filter(|host| is_chosen(host.node_id)).cloned().collect()
        };
        let has_room = |some: &[Candidate]| some.iter().any(|host| place::lack(requirements, host).is_none());
        let has_files = |id: u32| self.sources.iter().all(|source| source.has_files_on(self.state, id));
        let has_paths = |id: u32| self.sources.iter().all(|source| source.exists_on(self.state, id));
        // A replica that is already without the files loses nothing. Its update or failover must not wait for a user.
        if self.previous_hosts.iter().any(|id| !has_files(*id)) {
            let preferred = among(&|id| has_paths(id) || self.previous_hosts.contains(&id));
            return Ok(if has_room(&preferred) { preferred } else { hosts.to_vec() });
        }
        let sharing = among(&has_files);
        if has_room(&sharing) {
            return Ok(sharing);
        }
        let prepared = among(&has_paths);
        if prepared.is_empty() || (!has_room(&prepared) && has_room(hosts)) {
            return Err(self.reason());
        }
        Ok(prepared)
    }

    /// Where the data is, as the start of a pending container's reason.
    pub(crate) fn location(&self) -> String {
        let location = self.sources[0].locations[0];
        format!("another replica has data in {} on {}", describe(location), location.host)
    }

    fn reason(&self) -> String {
        let first = &self.sources[0];
        let location = first.locations[0];
        let missing = is_gone(self.state, location).then_some("no longer has it");
        let outage = outage(self.state, location.node_id).or(missing);
        let abandon =
            outage.map(|_| format!(", or run `remuda volume abandon {} {}`", first.service.path(), location.host));
        let paths: Vec<&str> = self.sources.iter().map(|source| source.locations[0].source.as_str()).collect();
        let targets: Vec<&str> = self.sources.iter().map(|source| source.target).collect();
        format!(
            "{}, which {}; to start without the data, create {} on another host, or list {} in the label \
             {DISPOSABLE_LABEL}{}",
            self.location(),
            outage.unwrap_or("cannot run this one"),
            paths.join(" and "),
            targets.join(","),
            abandon.unwrap_or_default()
        )
    }
}

/// Forbids the host `node_id` to create the paths that it is known to have, and records an event for each empty one.
///
/// This is decided at placement, so a container that was placed before its siblings had data may still create its paths.
pub(crate) fn record_placement(state: &mut State, service: &Service, container: &Container, node_id: u32, now_ms: u64) {
    let (mut required, mut messages) = (Vec::new(), Vec::new());
    for source in sources(state, service, container.replica()) {
        let location = source.locations[0];
        if source.exists_on(state, node_id) {
            let mut path = DataLocation::default();
            (path.source, path.target, path.node_id) = (location.source.clone(), source.target.to_owned(), node_id);
            required.push(path);
        }
        let has_data = report(state, node_id, &location.source).is_some_and(|found| found.has_data);
        if !has_data && !source.has_files_on(state, node_id) && location.node_id != node_id {
            let data = describe(location);
            messages.push(format!("starts on another host, without the data in {data} on {}", location.host));
        }
    }
    let replica = container_name(&service.stack, &service.name, container.replica());
    for message in messages {
        state.record(now_ms, EventKind::ContainerMoved, replica.as_str(), message);
    }
    let stored = state.replica_data.get(&replica).filter(|data| belongs_to(data, service));
    if stored.map_or(required.is_empty(), |data| data.required == required) {
        return;
    }
    let mut data = stored.map(|data| ReplicaData::clone(data)).unwrap_or_default();
    (data.stack, data.service) = (service.stack.clone(), service.name.clone());
    (data.replica, data.ordinal, data.required) = (container.replica(), container.seat, required);
    store(state, &replica, data, now_ms);
}

/// Drops the required paths in which the replica now has data of its own, or its siblings have none that matters.
pub(super) fn release(state: &State, service: Option<&Service>, data: &mut ReplicaData) {
    data.required.retain(|path| {
        let Some(service) = service.filter(|service| !is_disposable(&service.spec, &path.target)) else { return false };
        let mut all = of_service(state, service, 0).flat_map(|(_, sibling)| &sibling.locations);
        data.locations.iter().all(|own| own.source != path.source)
            && all.any(|one| one.source == path.source && one.usage == DataUsage::Current)
    });
}
