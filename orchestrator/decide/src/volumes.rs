//! Named volumes: what they are called, which host has their data, who mounts them.
//!
//! The data of a `local` volume is on one host. Who mounts it first decides which, and from then on whoever mounts it
//! runs there and nowhere else: while that host is away they wait, they never begin with an empty volume of the same name
//! somewhere else. Containers that run once per host have a volume per host. Data that a network or another driver
//! brings to any host holds nobody. An external volume holds them where one of the fleet has this name and a host;
//! whether one of another origin is there, the engine of the host says.

pub mod adopt;
pub mod anonymous;
mod changed;
pub mod copies;
pub(crate) mod handover;
pub mod identity;
pub(crate) mod mounts;
pub(crate) mod name;
pub mod operations;
pub mod options;
pub(crate) mod seats;
pub mod unnamed;
pub mod writers;

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::spec::{ServiceSpec, VolumeSpec};

use crate::placement::place::Pin;
use crate::replicas::sidekicks;
use crate::replicas::templates::{self, Scope};
use crate::state::{Container, Service, State, Volume};
pub use adopt::view;
pub use changed::changed_options;
pub(crate) use mounts::meant;
pub use mounts::told;
use options::{LOCAL, Place};

/// Its data is on the host that made it.
pub(super) fn is_on_one_host(spec: &VolumeSpec) -> bool {
    !spec.external && matches!(options::place(spec), Place::Own | Place::Memory | Place::Host)
}

/// Keys of the volumes that a spec mounts by name.
pub fn keys(spec: &ServiceSpec) -> BTreeSet<&str> {
    let named = spec.engine.mounts.iter().filter(|mount| mount.kind == "volume" && !mount.source.is_empty());
    named.map(|mount| mount.source.as_str()).collect()
}

/// Each seat has its own; who runs once per host has that anyway.
pub(super) fn is_each(state: &State, service: &Service, key: &str, spec: &VolumeSpec) -> bool {
    let is_numbered = || templates::scope(service, &spec.full_name(&service.stack, key)) == Scope::Replica;
    (spec.per_container || (service.spec.templates && is_numbered())) && !sidekicks::primary(state, service).is_global()
}

/// Its containers, or those beside them, have volumes of their own.
pub fn has_seats(state: &State, service: &Service) -> bool {
    let Some(stack) = state.stacks.get(&service.stack) else { return false };
    let has_any = |one: &Service| {
        keys(&one.spec).into_iter().any(|key| stack.volumes.get(key).is_some_and(|spec| is_each(state, one, key, spec)))
    };
    has_any(service) || sidekicks::of(state, service).any(|sidekick| has_any(sidekick))
}

/// Volumes that a container of a service mounts by name; with `seat` 0 only those that all share.
pub(super) fn mounted(state: &State, service: &Service, seat: u32) -> Vec<(String, VolumeSpec)> {
    mounted_by_key(state, service, seat).into_iter().map(|(_, name, spec)| (name, spec)).collect()
}

/// The same with their keys. A volume whose name is still a template is not tracked.
fn mounted_by_key<'a>(state: &State, service: &'a Service, seat: u32) -> Vec<(&'a str, String, VolumeSpec)> {
    let tracked = |key: &'a str| {
        let (name, spec) = meant(state, service, seat, key);
        let is_known = templates::scope(service, &name) == Scope::Service;
        (is_known && (seat != 0 || !is_each(state, service, key, &spec))).then_some((key, name, spec))
    };
    keys(&service.spec).into_iter().filter_map(tracked).collect()
}

/// Whether the volume `name` is among those of [`mounted`].
fn is_mounted_by(state: &State, service: &Service, ordinal: u32, name: &str) -> bool {
    mounted_by_key(state, service, ordinal).iter().any(|(_, other, _)| other == name)
}

/// Whether a container would leave data behind if it moved to another host: a local or external volume, an anonymous
/// volume or a writable bind mount.
pub fn has_local_data(state: &State, service: &Service, seat: u32) -> bool {
    service.spec.engine.mounts.iter().any(|mount| match mount.kind.as_str() {
        "volume" if mount.source.is_empty() => true,
        "volume" => {
            let (_, spec) = meant(state, service, seat, &mount.source);
            spec.external || is_on_one_host(&spec)
        }
        "bind" => !mount.read_only && !service.spec.is_read_only_socket(mount),
        _ => false,
    })
}

/// The container paths of the data that a replacement does not get if it `moves` to another host: anonymous volumes,
/// writable bind mounts and named volumes that did not tie it to its host.
pub fn left_behind(state: &State, service: &Service, seat: u32, moves: bool) -> Vec<String> {
    let is_left = |mount: &&Mount| match mount.kind.as_str() {
        "volume" if mount.source.is_empty() => moves,
        "volume" => {
            let (_, spec) = meant(state, service, seat, &mount.source);
            moves && !mount.read_only && (spec.external || is_on_one_host(&spec))
        }
        "bind" => moves && !mount.read_only && !service.spec.is_read_only_socket(mount),
        _ => false,
    };
    service.spec.engine.mounts.iter().filter(is_left).map(|mount| mount.target.clone()).collect()
}

/// A volume that no stack has to declare: whoever mounts one of this name gets it. Its data begins where it is mounted first.
pub fn create(state: &mut State, name: &str, spec: VolumeSpec) {
    // A volume that was adopted before keeps its data.
    let adopted = state.volumes.get(name).filter(|held| held.is_external && held.node_id != 0);
    let adopted = adopted.map(|held| Volume { is_external: false, ..Volume::clone(held) });
    let volume = Volume {
        name: name.to_owned(),
        driver: spec.driver.clone().unwrap_or_else(|| LOCAL.into()),
        host_path: options::host_path(&spec).unwrap_or_default().to_owned(),
        created: Some(VolumeSpec { name: Some(name.to_owned()), ..spec }),
        ..adopted.unwrap_or_default()
    };
    state.volumes.insert(name.to_owned(), Arc::new(volume));
    let mounts = |service: &&Arc<Service>| mounted(state, service, 0).iter().any(|(other, _)| other == name);
    let waiting: Vec<Arc<Service>> = state.services.values().filter(mounts).cloned().collect();
    for service in waiting {
        if let Some(held) = state.services.get_mut(&service.id) {
            // Hosts are told its containers anew.
            Arc::make_mut(held).generation = state.revision;
        }
        declare(state, &service.stack);
    }
}

/// Nobody knows any more where its data was: who mounts it begins with an empty one. One that was created stays known.
pub fn forget_data(state: &mut State, name: &str) {
    let Some(held) = state.volumes.remove(name) else { return };
    if let Some(created) = held.created.clone() {
        create(state, name, created);
    }
}

/// Remembers the volumes that services of a stack mount, and that those of containers in place are there.
pub fn declare(state: &mut State, stack: &str) {
    let services: Vec<Arc<Service>> = state.services_of(stack).filter(|service| !service.removing).cloned().collect();
    for service in &services {
        for (name, spec) in mounted(state, service, 0) {
            remember(state, stack, name, &spec);
        }
        let current = state.containers_of(service.id).filter(|c| c.program() == service.program());
        // A host that is gone has nothing for those that wait for another one.
        let is_there = |id: u32| state.nodes.contains_key(&id) && !state.is_lost(id);
        let hosts: Vec<(u32, u32)> =
            current.filter(|c| c.is_wanted() && is_there(c.node_id)).map(|c| (c.seat, c.node_id)).collect();
        hosts.into_iter().for_each(|(seat, node_id)| settle(state, service, seat, node_id));
    }
}

/// The record of a volume that `stack` mounts; one that was only mentioned before becomes that of who declares it.
fn remember<'a>(state: &'a mut State, stack: &str, name: String, spec: &VolumeSpec) -> &'a mut Arc<Volume> {
    let mentioned = || Arc::new(Volume { name: name.clone(), is_external: true, ..Volume::default() });
    let held = state.volumes.entry(name.clone()).or_insert_with(mentioned);
    let driver = spec.driver.clone().unwrap_or_else(|| LOCAL.into());
    // A restore or an import can create a volume before a stack declares it.
    let is_unowned = held.is_external || (held.stack.is_empty() && held.created.is_none());
    if held.driver.is_empty() || (is_unowned && !spec.external) {
        let volume = Arc::make_mut(held);
        volume.stack = if spec.external { String::new() } else { stack.to_owned() };
        (volume.driver, volume.is_external) = (driver, spec.external);
        // Where others found it, it was there before: nothing of ours.
        volume.copies.clear();
    }
    if let Some(path) = options::host_path(spec).filter(|path| held.host_path != *path) {
        Arc::make_mut(held).host_path = path.to_owned();
    }
    held
}

/// The host that the container on `seat` must run on for its data. Errors when volumes of it are on several hosts.
pub fn pin(state: &State, service: &Service, seat: u32) -> Result<Option<Pin>, String> {
    if sidekicks::primary(state, service).is_global() {
        return Ok(None);
    }
    let mut found: Option<Pin> = None;
    let is_somewhere = |spec: &VolumeSpec| spec.external || is_on_one_host(spec);
    for (name, spec) in mounted(state, service, seat).into_iter().filter(|(_, spec)| is_somewhere(spec)) {
        let home = match state.volumes.get(&name).filter(|volume| volume.node_id != 0) {
            Some(volume) => Some((volume.node_id, volume.host.clone())),
            None => copies::existing_host(state, &name, &spec)?.map(|node| (node.id, node.name.clone())),
        };
        let Some((node_id, host)) = home else { continue };
        match &found {
            Some(other) if other.node_id != node_id => {
                let (a, b) = (format!("{} is on {}", other.volume, other.host), format!("{name} is on {host}"));
                return Err(format!("volume {a} and volume {b}: no host has both"));
            }
            _ => found = Some(Pin { volume: name, node_id, host }),
        }
    }
    Ok(found)
}

/// A container of `service` was given this host: the volumes it mounts are there from now on.
pub fn settle(state: &mut State, service: &Service, seat: u32, node_id: u32) {
    let is_global = sidekicks::primary(state, service).is_global();
    let host = state.nodes.get(&node_id).map(|node| node.name.clone()).unwrap_or_default();
    for (key, name, spec) in mounted_by_key(state, service, seat) {
        // Somebody may have removed it and its record since it was declared.
        let held = remember(state, &service.stack, name, &spec);
        changed::note(held, &service.stack, key, &spec);
        let decides = !is_global && is_on_one_host(&spec);
        let is_anothers = spec.external && !held.is_external;
        if decides && held.node_id == 0 {
            let volume = Arc::make_mut(held);
            (volume.node_id, volume.host) = (node_id, host.clone());
        } else if !decides && !is_anothers && !held.copies.contains(&node_id) {
            Arc::make_mut(held).copies.insert(node_id);
        }
    }
}

/// Removes the records of unused volumes without data, and the copies of hosts that left. A volume whose host left
/// keeps that node ID until a host proves that it has the data ([`identity`]) or an operator decides ([`adopt`]).
pub fn follow_hosts(state: &mut State) {
    let State { volumes, nodes, services, stacks, .. } = state;
    let of_stack = |service: &Service, key: &str| stacks.get(&service.stack).and_then(|s| s.volumes.get(key)).cloned();
    let name = |service: &Service, key: &str| of_stack(service, key).unwrap_or_default().full_name(&service.stack, key);
    if volumes.is_empty() {
        return;
    }
    let used: BTreeSet<String> =
        services.values().flat_map(|s| keys(&s.spec).into_iter().map(|key| name(s, key)).collect::<Vec<_>>()).collect();
    let has_left = |held: &Arc<Volume>| held.copies.iter().chain(&held.clones).any(|id| !nodes.contains_key(id));
    if volumes.values().any(has_left) {
        for held in volumes.values_mut().filter(|held| has_left(held)).map(Arc::make_mut) {
            held.copies.retain(|id| nodes.contains_key(id));
            held.clones.retain(|id| nodes.contains_key(id));
        }
    }
    volumes.retain(|name, held| {
        let has_data = held.node_id != 0 || !held.copies.is_empty() || !held.retirements.is_empty();
        held.created.is_some() || has_data || used.contains(name)
    });
}

/// Containers that mount a volume, placed or not, by name.
pub fn used_by<'a>(state: &'a State, volume: &str) -> Vec<&'a Container> {
    let mounts = |service: &Service, seat| mounted(state, service, seat).iter().any(|(name, _)| name == volume);
    let may = state.services.values().filter(|service| mounts(service, 0) || has_seats(state, service));
    let users = may.flat_map(|service| state.containers_of(service.id).filter(|held| mounts(service, held.seat)));
    let mut users: Vec<&Container> = users.map(|held| &**held).collect();
    users.sort_by_key(|container| &container.name);
    users
}

/// Whether a service has no containers now but starts them by itself: it sleeps, or is a job between two runs.
pub fn is_dormant(state: &State, service: &Service) -> bool {
    let primary = sidekicks::primary(state, service);
    service.is_active() && primary.is_active() && primary.scale_factor() == 0
}

/// The containers that mount a volume, and as `stack/service` the dormant services that will mount it again.
pub fn user_names(state: &State, volume: &str) -> Vec<String> {
    let containers = used_by(state, volume);
    let will_mount = |service: &&Arc<Service>| {
        let mut seats = 0..=sidekicks::primary(state, service).scale_max();
        containers.iter().all(|container| container.service_id != service.id)
            && seats.any(|seat| mounted(state, service, seat).iter().any(|(name, _)| name == volume))
    };
    let dormant = state.services.values().filter(|service| is_dormant(state, service)).filter(will_mount);
    let names = containers.iter().map(|container| state.public_name(container).into_owned());
    names.chain(dormant.map(|service| service.path())).collect()
}

#[cfg(test)]
mod tests {
    pub(crate) mod data;
    pub(crate) mod handover;
    pub(crate) mod seats;
    pub(crate) mod writers;

    use super::*;

    fn spec(driver: Option<&str>, options: &[(&str, &str)]) -> VolumeSpec {
        let driver_options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        VolumeSpec { driver: driver.map(str::to_owned), driver_options, ..VolumeSpec::default() }
    }

    #[test]
    fn data_that_a_network_brings_holds_nobody() {
        assert!(is_on_one_host(&spec(None, &[])));
        assert!(is_on_one_host(&spec(Some("local"), &[("type", "tmpfs")])));
        assert!(!is_on_one_host(&spec(
            Some("local"),
            &[("type", "nfs"), ("o", "addr=192.0.2.1"), ("device", ":/data")]
        )));
        let bind = [("type", "nfs"), ("o", "bind"), ("device", "nas:/data")];
        assert!(is_on_one_host(&spec(None, &bind)), "a bind is of the host whatever its type says");
        assert!(!is_on_one_host(&spec(Some("rancher-nfs"), &[])));
        assert!(!is_on_one_host(&VolumeSpec { external: true, ..VolumeSpec::default() }));
    }

    #[test]
    fn a_volume_is_called_by_stack_and_key_unless_it_has_a_name() {
        let named = VolumeSpec { name: Some("data".into()), ..VolumeSpec::default() };
        let external = VolumeSpec { external: true, ..VolumeSpec::default() };
        let names = [&VolumeSpec::default(), &named, &external].map(|spec| spec.full_name("shop", "db"));
        assert_eq!(names, ["shop_db", "data", "db"]);
    }
}
