//! Which volumes have to stay together, where their data is, and which containers use them.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::spec::VolumeSpec;

use super::settings;
use crate::replicas::sidekicks;
use crate::state::{Container, OperationVolume, Service, State};
use crate::volumes::mounts::{is_written, running_revision};
use crate::volumes::options::{self, LOCAL, Place};
use crate::volumes::{self, anonymous, copies, unnamed};

pub(super) type Names = BTreeSet<String>;

/// The containers of a service that mount the same volumes, together with their sidekicks. There need not be any now.
pub(super) struct Unit<'a> {
    pub primary: &'a Service,
    /// See [`Container::seat`].
    pub ordinal: u32,
    pub volumes: Names,
}

impl<'a> Unit<'a> {
    pub fn uses(&self, names: &Names) -> bool {
        !self.volumes.is_disjoint(names)
    }

    pub fn services(&self, state: &'a State) -> impl Iterator<Item = &'a Service> + use<'a> {
        with_sidekicks(state, self.primary)
    }

    /// The primary's containers that run or are about to.
    pub fn containers(&self, state: &'a State) -> impl Iterator<Item = &'a Arc<Container>> + use<'a> {
        let ordinal = self.ordinal;
        state.containers_of(self.primary.id).filter(move |c| c.seat == ordinal && c.is_staying() && !c.is_done)
    }
}

fn with_sidekicks<'a>(state: &'a State, primary: &'a Service) -> impl Iterator<Item = &'a Service> {
    sidekicks::of(state, primary).map(Arc::as_ref).chain([primary])
}

fn names(state: &State, service: &Service, ordinal: u32) -> impl Iterator<Item = String> + use<> {
    volumes::mounted(state, service, ordinal).into_iter().map(|(name, _)| name)
}

/// The volumes that a new container of `service`, its primary or their sidekicks would mount.
pub(super) fn of_service(state: &State, service: &Service, ordinal: u32) -> Names {
    let all = with_sidekicks(state, sidekicks::primary(state, service));
    let all = all.flat_map(|one| names(state, one, ordinal).chain(names(state, &one.as_made_now(), ordinal)));
    all.chain(names(state, service, ordinal)).collect()
}

/// The volumes of the spec that a container runs, and of the one that its host may be about to apply.
pub(super) fn of_container(state: &State, container: &Container) -> Names {
    let Some(service) = state.services.get(&container.service_id) else { return Names::new() };
    let revisions = BTreeSet::from([running_revision(container), container.spec_revision]);
    revisions.into_iter().flat_map(|revision| names(state, &service.as_of(revision), container.seat)).collect()
}

/// Every unit that mounts a named volume.
pub(super) fn units(state: &State) -> Vec<Unit<'_>> {
    let mut units = Vec::new();
    for primary in state.services.values().filter(|service| service.sidekick_of == 0 && !service.removing) {
        let containers = || with_sidekicks(state, primary).flat_map(|one| state.containers_of(one.id));
        let has_mounts = |one: &Service| {
            let earlier = one.history.iter().map(|revision| &revision.spec);
            earlier.chain([&one.spec]).any(|spec| !spec.engine.mounts.is_empty())
        };
        if !with_sidekicks(state, primary).any(has_mounts) {
            continue;
        }
        for ordinal in ordinals(state, primary) {
            let mut volumes = of_service(state, primary, ordinal);
            let is_outdated = |c: &Container| state.services.get(&c.service_id).is_some_and(|one| !c.is_current(one));
            let outdated = containers().filter(|c| c.seat == ordinal && c.is_wanted() && is_outdated(c));
            volumes.extend(outdated.flat_map(|container| of_container(state, container)));
            units.extend((!volumes.is_empty()).then_some(Unit { primary, ordinal, volumes }));
        }
    }
    units
}

/// The ordinals that have containers, can get some, or have left volumes behind in a scale-down.
fn ordinals(state: &State, primary: &Service) -> BTreeSet<u32> {
    let mut all: BTreeSet<u32> = state.containers_of(primary.id).map(|container| container.seat).collect();
    if !volumes::has_seats(state, primary) {
        all.insert(0);
        return all;
    }
    let shared = of_service(state, primary, 0);
    let has_data =
        |ordinal| of_service(state, primary, ordinal).difference(&shared).any(|n| state.volumes.contains_key(n));
    let most = primary.scale_max() + state.volumes.len() as u32;
    all.extend((1..=most).take_while(|ordinal| *ordinal <= primary.scale_max() || has_data(*ordinal)));
    all
}

/// A volume with its host and ID. The host is 0 if it has no data on one host.
pub(super) fn locate(state: &State, name: &str) -> OperationVolume {
    let mut found = OperationVolume { name: name.to_owned(), ..OperationVolume::default() };
    let Some(volume) = state.volumes.get(name) else { return found };
    (found.stack, found.node_id, found.id) = (volume.stack.clone(), volume.node_id, volume.id.clone());
    // An external volume that only one host has ties its containers to that host without being adopted.
    if volume.node_id == 0
        && volume.is_external
        && let Ok(Some(node)) = copies::existing_host(state, name, &VolumeSpec { external: true, ..Default::default() })
        && let Some(reported) = node.facts.volumes.as_ref().and_then(|inventory| inventory.get(name))
    {
        (found.node_id, found.id) = (node.id, reported.id.clone());
    }
    found
}

/// Where the data of a volume is. A volume without a record will be an ordinary one.
pub(super) fn place(state: &State, name: &str) -> Place {
    let Some(volume) = state.volumes.get(name) else { return Place::Own };
    let spec = volume.created.as_ref().or_else(|| Some(settings::declared(state, volume)?.spec));
    match () {
        () if !volume.host_path.is_empty() => Place::Host,
        () if !volume.driver.is_empty() && volume.driver != LOCAL => Place::Driver,
        () => spec.map_or(Place::Own, options::place),
    }
}

/// The volumes on the host of `first` that units connect with it, directly or not. It comes first.
pub(super) fn connected(state: &State, units: &[Unit], first: &OperationVolume) -> Vec<OperationVolume> {
    let (mut group, mut seen) = (vec![first.clone()], Names::from([first.name.clone()]));
    let mut at = 0;
    while let Some(name) = group.get(at).map(|volume| volume.name.clone()) {
        let mounted = units.iter().filter(|unit| unit.volumes.contains(&name)).flat_map(|unit| &unit.volumes);
        let new = mounted.filter(|other| seen.insert((*other).clone())).map(|other| locate(state, other));
        group.extend(new.filter(|other| other.node_id == first.node_id));
        at += 1;
    }
    group
}

/// Separates the names of the tmpfs volumes from the volumes that have data.
pub(super) fn split_tmpfs(state: &State, group: Vec<OperationVolume>) -> (Vec<OperationVolume>, Vec<String>) {
    let (tmpfs, data): (Vec<_>, Vec<_>) = group.into_iter().partition(|one| place(state, &one.name) == Place::Memory);
    (data, tmpfs.into_iter().map(|volume| volume.name).collect())
}

/// The containers on the chosen hosts that mount one of these volumes, or whose primary or sidekick does.
pub(super) fn users(state: &State, names: &Names, is_chosen: impl Fn(u32) -> bool) -> Vec<Arc<Container>> {
    let uses = |container: &Container| {
        let service = state.services.get(&container.service_id);
        !of_container(state, container).is_disjoint(names)
            || service.is_some_and(|service| !of_service(state, service, container.seat).is_disjoint(names))
    };
    state.containers.values().filter(|c| is_chosen(c.node_id) && uses(c)).cloned().collect()
}

/// Describes data of a unit that stays on `node_id` when its volumes leave: an anonymous volume or a writable bind mount.
pub(super) fn other_data(state: &State, unit: &Unit, node_id: u32) -> Option<String> {
    unit.services(state).find_map(|service| {
        let is_needed = |target: &str| !unnamed::is_disposable(&service.spec, target);
        let declared = service.spec.engine.mounts.iter().filter(|mount| is_needed(&mount.target)).find_map(|mount| {
            match mount.kind.as_str() {
                "bind" if is_written(mount) => Some(("a writable bind mount", &mount.target)),
                _ if mount.is_anonymous() => Some(("an anonymous volume", &mount.target)),
                _ => None,
            }
        });
        let own = state.containers_of(service.id).filter(|container| container.seat == unit.ordinal);
        let mut reported = own.flat_map(|container| anonymous::of_replica(state, node_id, &container.name));
        let reported = reported
            .find(|volume| !volume.is_unused && is_needed(&volume.target))
            .map(|volume| ("an anonymous volume", &volume.target));
        declared.or(reported).map(|(what, target)| format!("service {} has {what} at {target}", service.path()))
    })
}
