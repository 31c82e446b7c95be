//! Data outside named volumes: bind sources and anonymous volumes.
//!
//! Hosts report which of these hold data. [`learn`] stores that for each replica, outside the spec, and [`hosts`] keeps a
//! replica with its bind sources. Data that stays behind is recorded until it is deleted or declared disposable.
//! [`siblings`] places a replica that has no data yet. A global service has its own data on every host, so it has no records.

pub(crate) mod hosts;
pub(crate) mod learn;
mod records;
pub(crate) mod siblings;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::link::{DATA_SOURCES_FEATURE, DataSource};

use super::anonymous;
use crate::replicas::sidekicks;
use crate::state::{Container, DataLocation, DataUsage, ReplicaData, Service, State, replica_name};
pub(crate) use records::disposable_paths;
pub use records::{DISPOSABLE_LABEL, describe, is_disposable};
use records::{bind_sources, has_run, is_gone, report, store};
pub use siblings::without_sibling_data;

/// The records of a service's replicas with this [`Container::seat`], or of all if `ordinal` is 0.
fn of_service<'a>(
    state: &'a State,
    service: &'a Service,
    ordinal: u32,
) -> impl Iterator<Item = (&'a String, &'a Arc<ReplicaData>)> {
    let prefix = service.container_prefix();
    let named = state.replica_data.range(prefix.clone()..).take_while(move |(name, _)| name.starts_with(&prefix));
    named.filter(move |(_, data)| records::belongs_to(data, service) && [0, data.ordinal].contains(&ordinal))
}

/// Describes the bind sources and anonymous volumes in which a replica has data on a host, except disposable ones.
///
/// `ordinal` is a [`Container::seat`], and 0 means every replica.
pub fn unnamed_data(state: &State, service: &Service, ordinal: u32, node_id: u32) -> Vec<String> {
    let mut found = BTreeSet::new();
    let mut add = |kind: &str, target: &str| {
        found.extend((!is_disposable(&service.spec, target)).then(|| format!("{kind} at {target}")));
    };
    for (replica, data) in of_service(state, service, ordinal) {
        for location in data.locations.iter().filter(|one| one.node_id == node_id && one.usage == DataUsage::Current) {
            if report(state, node_id, &location.source).is_some_and(|source| !source.has_data) {
                continue;
            }
            if bind_sources(service, &service.spec, data.replica).any(|(_, source)| source == location.source) {
                add("a bind mount", &location.target);
            }
            if anonymous::of_replica(state, node_id, replica).any(|one| one.name == location.source && !one.is_unused) {
                add("an anonymous volume", &location.target);
            }
        }
    }
    // An older agent does not report which sources are empty.
    if !state.has_feature(node_id, DATA_SOURCES_FEATURE) {
        let here = |container: &&Arc<Container>| container.node_id == node_id && [0, container.seat].contains(&ordinal);
        for container in state.containers_of(service.id).filter(here) {
            let volumes = anonymous::of_replica(state, node_id, &container.name).filter(|volume| !volume.is_unused);
            volumes.for_each(|volume| add("an anonymous volume", &volume.target));
            let binds = service.spec.engine.mounts.iter().filter(|mount| DataSource::is_tracked(mount));
            binds.for_each(|mount| add("a bind mount", &mount.target));
        }
    }
    found.into_iter().collect()
}

/// The bind sources of a service whose data is no longer on their host.
pub fn missing_data<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a DataLocation> {
    of_service(state, service, 0).flat_map(move |(_, data)| {
        let gone = data.locations.iter().filter(move |one| one.usage == DataUsage::Current && is_gone(state, one));
        gone.filter(move |one| bind_sources(service, &service.spec, data.replica).any(|(_, path)| path == one.source))
    })
}

/// Lets a replica and its sidekicks start on another host, although their unnamed data stays on `node_id`.
pub(crate) fn leave_behind(state: &mut State, service_id: u32, ordinal: u32, node_id: u32, now_ms: u64) {
    let Some(service) = state.services.get(&service_id) else { return };
    let primary = sidekicks::primary(state, service);
    let group = sidekicks::of(state, primary).map(Arc::as_ref).chain([primary]);
    let all = group.flat_map(|one| of_service(state, one, ordinal));
    for (replica, mut data) in all.map(|(name, data)| (name.clone(), ReplicaData::clone(data))).collect::<Vec<_>>() {
        let current = data.locations.iter_mut().filter(|one| one.node_id == node_id && one.usage == DataUsage::Current);
        current.for_each(|location| location.usage = DataUsage::LeftBehind);
        store(state, &replica, data, now_ms);
    }
}

/// Whether a replacement on the host `to` may lack data that `container` has at `target`. Used for the plan of a drain.
pub(crate) fn may_lack(state: &State, (service, container): (&Service, &Container), target: &str, to: u32) -> bool {
    let mut volumes = anonymous::of_replica(state, container.node_id, &container.name);
    let bind = bind_sources(service, &service.spec, container.replica()).find(|(mount, _)| mount.target == target);
    let source = match (bind, volumes.find(|volume| volume.target == target)) {
        (Some((mount, _)), _) if !DataSource::is_tracked(mount) => return false,
        (Some((_, path)), _) => path,
        (None, Some(volume)) => volume.name.clone(),
        (None, None) if service.spec.engine.mount_at(target).is_some_and(|mount| !mount.is_anonymous()) => return true,
        (None, None) => String::new(),
    };
    let is_shared = |here: &DataSource| report(state, to, &source).is_some_and(|there| there.id == here.id);
    !is_disposable(&service.spec, target)
        && report(state, container.node_id, &source).is_none_or(|here| here.has_data && !is_shared(here))
}

/// Declares the data of a service on a host disposable, and returns a description of each part. It deletes no files.
///
/// If data has stayed behind there, only that is affected. Otherwise the replicas may start elsewhere without their data.
///
/// # Errors
///
/// If no data is recorded there, or the service keeps running with it.
pub fn abandon(
    state: &mut State,
    service: &Service,
    host: &str,
    actor: &str,
    now_ms: u64,
) -> Result<Vec<String>, String> {
    let path = service.path();
    let is_there = |one: &DataLocation| one.host.eq_ignore_ascii_case(host) && one.usage != DataUsage::Abandoned;
    let all = of_service(state, service, 0).flat_map(|(name, data)| data.locations.iter().map(move |one| (name, one)));
    let mut chosen: Vec<(String, DataLocation)> =
        all.filter(|(_, one)| is_there(one)).map(|(name, one)| (name.clone(), one.clone())).collect();
    if chosen.is_empty() {
        return Err(format!("no bind mount or anonymous volume of {path} is known to have data on {host}"));
    }
    if chosen.iter().any(|(_, one)| one.usage == DataUsage::LeftBehind) {
        chosen.retain(|(_, one)| one.usage == DataUsage::LeftBehind);
    } else {
        let staying = state.containers_of(service.id).filter(|one| one.is_staying() && has_run(state, one));
        let in_use: BTreeSet<_> = staying.map(|one| (replica_name(&one.name), one.node_id)).collect();
        chosen.retain(|(replica, one)| is_gone(state, one) || !in_use.contains(&(replica.as_str(), one.node_id)));
    }
    if chosen.is_empty() {
        return Err(format!(
            "{path} still uses its data on {host}: stop the service first, or list the container paths of disposable \
             data in its label {DISPOSABLE_LABEL}"
        ));
    }
    // A renamed service would inherit the data again from the record of its former name.
    let is_affected = |data: &ReplicaData| {
        records::belongs_to(data, service) || (data.stack == service.stack && data.removed_ms.is_some())
    };
    for (replica, data) in state.replica_data.clone().iter().filter(|(_, data)| is_affected(data)) {
        let (is_own, mut data) = (records::belongs_to(data, service), ReplicaData::clone(data));
        let is_chosen = |one: &&mut DataLocation| {
            let is_same = |other: &DataLocation| (other.node_id, &other.source) == (one.node_id, &one.source);
            chosen.iter().any(|(name, other)| is_same(other) && (name == replica || !is_own))
        };
        data.locations.iter_mut().filter(is_chosen).for_each(|location| location.usage = DataUsage::Abandoned);
        store(state, replica, data, now_ms);
    }
    let lines: Vec<String> = chosen.iter().map(|(replica, one)| format!("{replica}: {}", describe(one))).collect();
    for line in &lines {
        state.record(now_ms, EventKind::DataAbandoned, path.clone(), format!("{line} on {host}, by {actor}"));
    }
    Ok(lines)
}
