//! Warnings about data that a deployment leaves behind, takes over or lets two containers write to.

use std::collections::BTreeSet;

use remuda_api::link::{AnonymousVolume, RETIRED_VOLUME_DAYS};
use remuda_api::resource::HostState;
use remuda_api::spec::StackSpec;
use remuda_api::update::UpdateOrder;

use crate::placement::place::{self, Candidate};
use crate::placement::runtime;
use crate::placement::whole::Whole;
use crate::replicas::{sidekicks, single};
use crate::rollouts::rollout;
use crate::state::{Claim, Container, Node, Phase, Service, State, replica_name};
use crate::volumes::unnamed::hosts::Needs;
use crate::volumes::{self, anonymous, copies, writers};

/// `state` is `before` with `spec` declared.
pub(super) fn warnings(before: &State, state: &State, spec: &StackSpec) -> Vec<String> {
    let mut lines = Vec::new();
    for service in state.services_of(&spec.name).filter(|service| service.spec.has_containers()) {
        let is_named = spec.services.contains_key(&service.name);
        if is_named || (service.removing && service.generation == state.revision) {
            lines.extend(of_anonymous_volumes(before, state, service));
        }
        if is_named {
            let seats = if volumes::has_seats(state, service) { sidekicks::primary(state, service).scale } else { 0 };
            lines.extend((0..=seats).flat_map(|seat| copies::warnings(state, service, seat)));
            lines.extend(of_start_first(state, service));
            lines.extend(of_bind_sources(state, service));
        }
        if is_named && !before.services.contains_key(&service.id) {
            lines.extend(of_rename(state, service, spec));
        }
    }
    let mut seen = BTreeSet::new();
    lines.retain(|line| seen.insert(line.clone()));
    lines
}

fn of_anonymous_volumes(before: &State, state: &State, service: &Service) -> Vec<String> {
    let used: Vec<_> = anonymous::of_service(state, service).into_iter().filter(|(_, one)| !one.is_unused).collect();
    if used.is_empty() {
        return Vec::new();
    }
    let hosts = place::hosts(state);
    let is_changed = service.generation == state.revision;
    let lost = used.into_iter().filter(|_| is_changed).filter_map(|(node, volume)| {
        let kept = format!("{} keeps the data for at least {RETIRED_VOLUME_DAYS} days,", node.name);
        let (cause, kept) = match service.spec.engine.mount_at(&volume.target) {
            _ if service.removing => ("is removed and leaves", kept),
            _ if must_move(state, service, (node, volume), &hosts) => ("has to change hosts and leaves", kept),
            Some(mount) if !mount.is_anonymous() => {
                ("gets a new mount in place of", format!("the data is not copied, and stays on {}", node.name))
            }
            None if was_declared(before, service, volume) => {
                ("no longer declares", format!("unless its image does, the data stays unused on {}", node.name))
            }
            _ => return None,
        };
        let AnonymousVolume { name, replica, target, .. } = volume;
        Some(format!("{replica} {cause} its anonymous volume at {target}: {kept} in the Docker volume {name}"))
    });
    let mut targets = anonymous::targets(state, service);
    // Another image may declare other paths.
    let has_same_image = before.services.get(&service.id).is_some_and(|old| old.spec.image == service.spec.image);
    targets.retain(|_| !service.removing && has_same_image);
    lost.chain(AnonymousVolume::image_warnings(&service.name, &service.spec.engine, &targets)).collect()
}

/// Names the replicas whose constraints exclude the only host with the files of their bind sources.
fn of_bind_sources(state: &State, service: &Service) -> Vec<String> {
    let claim = Claim::default();
    let excluded = |container: &Container| {
        let needs = Needs::of(state, service, container)?;
        let home = place::host(state.nodes.get(&needs.sole_host()?)?, HostState::Ready);
        place::lack_of_label(&place::wish(state, service, container.runtime, &claim, 0), &home)?;
        Some(format!(
            "{} has to change hosts, but {}: it moves only to a host with a copy at the same path, or after `remuda \
             volume abandon {} {}`",
            replica_name(&container.name),
            needs.location(),
            service.path(),
            home.name
        ))
    };
    state.containers_of(service.id).filter_map(|container| excluded(container)).collect()
}

fn was_declared(before: &State, service: &Service, volume: &AnonymousVolume) -> bool {
    before.services.get(&service.id).is_some_and(|old| old.spec.engine.mount_at(&volume.target).is_some())
}

/// Whether the service's spec keeps the replica of this volume from staying on its host.
fn must_move(state: &State, service: &Service, (node, volume): (&Node, &AnonymousVolume), hosts: &[Candidate]) -> bool {
    let primary = sidekicks::primary(state, service);
    let current = state.containers_of_replica(&volume.replica).find(|one| one.is_wanted() && one.node_id == node.id);
    let Ok(whole) = Whole::of(state, primary, current.map_or(0, |container| container.seat)) else { return false };
    let wish = whole.wish(state, primary, runtime::of(state, primary), 0);
    let Some(host) = hosts.iter().find(|host| host.node_id == node.id) else { return false };
    if primary.program() != state.revision {
        return place::lack_of_label(&wish, host).is_some();
    }
    let Some(mut home) = anonymous::as_candidate(state, &wish, host) else { return true };
    let lead = current.map(|container| state.containers.get(&container.beside).unwrap_or(container));
    let group = state
        .containers
        .values()
        .filter(|one| lead.is_some_and(|lead| one.name == lead.name || one.beside == lead.name));
    group.for_each(|container| home.give_back(container.service_id, &container.claim));
    place::lack(&wish, &Candidate { state: HostState::Ready, ..home }).is_some()
}

fn of_start_first(state: &State, service: &Service) -> Option<String> {
    let starts_first = |phase| rollout::pace(&service.spec, phase).order == UpdateOrder::StartFirst;
    let is_in_place = service.is_global() || service.sidekick_of != 0 || service.spec.job;
    if !(starts_first(Phase::Updating) || starts_first(Phase::RollingBack))
        || is_in_place
        || single::takes_turns(state, service)
    {
        return None;
    }
    let group = || sidekicks::of(state, service).map(|one| &**one).chain([service]);
    let has_anonymous = |one: &Service| {
        one.spec.engine.mounts.iter().any(|mount| mount.is_anonymous()) || !anonymous::of_service(state, one).is_empty()
    };
    let effect = match group().any(has_anonymous) {
        true => "an anonymous volume: each old container stops before its replacement gets the volume".to_owned(),
        false => format!(
            "writes to {}: the old and the new container do so at the same time, which can corrupt a database. Use \
             `order: stop-first` unless the application supports several writers",
            group().flat_map(|one| writers::local_data(state, one)).next()?
        ),
    };
    Some(format!("service {} has `order: start-first` and {effect}", service.name))
}

/// A service that is renamed without `--prune` keeps running under its old name.
fn of_rename(state: &State, created: &Service, spec: &StackSpec) -> Option<String> {
    let data = writers::local_data(state, created);
    let mut unnamed =
        state.services_of(&spec.name).filter(|old| old.is_active() && !spec.services.contains_key(&old.name));
    unnamed.find_map(|old| {
        let shared = writers::local_data(state, old).intersection(&data).next()?.clone();
        Some(format!(
            "service {} writes to {shared}, and so does {}, which is not in the file and keeps running. If you renamed \
             the service, deploy with --prune",
            created.name, old.name
        ))
    })
}
