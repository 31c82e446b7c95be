//! The list of containers that are newer than the backup, from which the operator keeps or removes them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::resource::NewerContainer;

use crate::blobs;
use crate::replicas::leave::leave;
use crate::state::{Container, Service, State};
use crate::text::shown;

/// The listed containers that still exist and have not been updated since.
pub(super) fn newer(state: &State) -> impl Iterator<Item = &Arc<Container>> {
    state.restore.containers.iter().filter_map(|(key, identity)| {
        state.containers.get(key).filter(|c| c.is_wanted() && (c.created_ms, c.program()) == *identity)
    })
}

/// The services that were removed after the backup and have not been started or removed again.
pub(super) fn stopped(state: &State) -> impl Iterator<Item = &Arc<Service>> {
    let services = state.restore.stopped.iter().filter_map(|id| state.services.get(id));
    services.filter(|service| !service.removing && service.rest.is_some())
}

pub(super) fn missing_secrets(state: &State) -> Vec<String> {
    let missing = blobs::users(state).into_keys().filter(|id| !state.blobs.contains_key(*id));
    missing.map(|id| id.split('@').next().unwrap_or(id).to_owned()).collect()
}

pub(super) fn listed(state: &State) -> Vec<NewerContainer> {
    let extra = extra(state);
    let view = |container: &Arc<Container>| NewerContainer {
        name: state.public_name(container).into_owned(),
        stack: container.stack.clone(),
        service: container.service.clone(),
        host: state.nodes.get(&container.node_id).map(|node| node.name.clone()).unwrap_or_default(),
        ip: container.ip.map(|ip| ip.to_string()),
        created: rfc3339(container.created_ms),
        is_extra: extra.contains(&container.name),
    };
    newer(state).map(view).collect()
}

/// Keys of the listed containers above their services' replica counts in the backup: those with the highest numbers.
fn extra(state: &State) -> BTreeSet<String> {
    let mut by_service: BTreeMap<u32, Vec<&Arc<Container>>> = BTreeMap::new();
    for container in newer(state).filter(|container| container.is_staying() && container.beside.is_empty()) {
        by_service.entry(container.service_id).or_default().push(container);
    }
    let mut keys = BTreeSet::new();
    for (id, mut containers) in by_service {
        let (Some(service), Some(before)) = (state.services.get(&id), state.restore.scales.get(&id)) else { continue };
        let count = before.map_or(containers.len(), |before| service.scale.saturating_sub(before) as usize);
        containers.sort_by_key(|container| Reverse(container.replica()));
        keys.extend(containers.into_iter().take(count).map(|container| container.name.clone()));
    }
    keys
}

/// The listed containers with these names.
fn chosen(state: &State, names: &[String]) -> Result<Vec<Arc<Container>>, String> {
    let listed: BTreeSet<&str> = newer(state).map(|container| container.name.as_str()).collect();
    let mut chosen = BTreeMap::new();
    for name in names {
        let Some(container) = state.container_named(name).filter(|found| listed.contains(found.name.as_str())) else {
            return Err(format!(
                "`{}` is not listed as newer than the backup: see `remuda resync status`",
                shown(name)
            ));
        };
        chosen.insert(&container.name, container.clone());
    }
    Ok(chosen.into_values().collect())
}

/// Takes containers off the list: the named ones, or all.
pub fn keep(state: &mut State, names: Option<&[String]>, now_ms: u64) -> Result<Vec<String>, String> {
    let containers = names.map_or_else(|| Ok(newer(state).cloned().collect()), |names| chosen(state, names))?;
    let extra = extra(state);
    let lines: Vec<String> = containers.iter().map(|c| format!("{}: kept", state.public_name(c))).collect();
    for container in &containers {
        let restore = Arc::make_mut(&mut state.restore);
        restore.containers.remove(&container.name);
        if let Some(scale) = restore.scales.get_mut(&container.service_id).filter(|_| extra.contains(&container.name)) {
            *scale = Some(scale.unwrap_or(0) + 1);
        }
    }
    if !lines.is_empty() {
        let message = format!("containers newer than the backup that were kept: {}", lines.len());
        state.record(now_ms, EventKind::StoreResynced, "server", message);
    }
    Ok(lines)
}

/// Stops extra containers, the named ones or all, and scales their services down. A service that the backup lacks is
/// removed with its last container. Named volumes are never deleted.
pub fn remove(state: &mut State, names: Option<&[String]>, now_ms: u64) -> Result<Vec<String>, String> {
    let extra = extra(state);
    let all = || Ok(extra.iter().filter_map(|key| state.containers.get(key).cloned()).collect());
    let containers: Vec<Arc<Container>> = names.map_or_else(all, |names| chosen(state, names))?;
    let mut by_service: BTreeMap<u32, Vec<&Arc<Container>>> = BTreeMap::new();
    for container in &containers {
        if !extra.contains(&container.name) {
            return Err(not_extra(state, container));
        }
        by_service.entry(container.service_id).or_default().push(container);
    }
    let mut lines: Vec<String> = containers.iter().map(|c| format!("{}: removed", state.public_name(c))).collect();
    for (id, containers) in by_service {
        lines.extend(scale_down(state, id, &containers, now_ms)?);
    }
    Ok(lines)
}

fn not_extra(state: &State, container: &Container) -> String {
    let (name, path) = (state.public_name(container), format!("{}/{}", container.stack, container.service));
    match container.beside.is_empty() {
        true => format!(
            "`{name}` is one of the replicas that {path} had in the backup, so it would only be replaced: keep it, \
             return to the backup's spec with `remuda rollout undo {path}`, or lower the count with `remuda scale`"
        ),
        false => format!("`{name}` is a sidekick and is removed together with its primary container"),
    }
}

fn scale_down(
    state: &mut State,
    id: u32,
    containers: &[&Arc<Container>],
    now_ms: u64,
) -> Result<Option<String>, String> {
    let Some(service) = state.services.get(&id).cloned() else { return Ok(None) };
    let is_last = state.containers_of(id).filter(|container| container.is_staying()).count() == containers.len();
    let is_removed = is_last && state.restore.scales.get(&id) == Some(&None);
    if service.is_global() && !is_removed {
        return Err(format!("{} runs on every host: name all of its containers to remove it", service.path()));
    }
    // They leave no vacancies, because nothing replaces them.
    let vacancies = state.vacancies.len();
    containers.iter().for_each(|container| leave(state, &container.name, now_ms));
    state.vacancies.truncate(vacancies);
    let (revision, scale) = (state.revision, service.scale.saturating_sub(containers.len() as u32));
    for member in state.services.values_mut().filter(|member| member.id == id || member.sidekick_of == id) {
        let member = Arc::make_mut(member);
        (member.scale, member.generation) = (scale, revision);
        member.removing |= is_removed;
    }
    state.stacks.get_mut(&service.stack).into_iter().for_each(|stack| Arc::make_mut(stack).generation = revision);
    let message = if is_removed { "removed".to_owned() } else { format!("scale {} -> {scale}", service.scale) };
    state.record(now_ms, EventKind::StoreResynced, service.path(), message.clone());
    Ok(Some(format!("{}: {message}", service.path())))
}
