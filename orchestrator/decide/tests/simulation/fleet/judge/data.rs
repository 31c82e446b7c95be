//! Volumes have one writer unless the user asked for more, and a container never starts without its data unnoticed.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::Assignment;
use remuda_api::link::AnonymousVolume;
use remuda_api::names::replica_name;
use remuda_api::update::UpdateOrder;
use remuda_decide::state::{Container, Phase, State};
use remuda_decide::{rollout, sidekicks, volumes};

use super::events;
use crate::fleet::disk::Data;
use crate::fleet::host::Host;
use crate::fleet::settings::{COMMON, PER_HOST};

#[derive(Default)]
pub struct Volumes {
    /// Volumes with several writers on purpose: a service and its replicas, or `start-first`.
    shared_by_replicas: BTreeSet<String>,
    /// Volumes that two services have mounted at the same time.
    shared_by_services: BTreeSet<String>,
    /// The host with the data of each local volume, and the generation that it had when the data was first written.
    homes: BTreeMap<String, (String, u64)>,
}

impl Volumes {
    pub fn changed(&mut self, before: &State, after: &State) -> Result<(), String> {
        let mut mounted = BTreeSet::new();
        for service in after.services.values().filter(|service| service.is_active()) {
            let primary = sidekicks::primary(after, service);
            let starts_first = |phase| rollout::pace(&primary.spec, phase).order == UpdateOrder::StartFirst;
            let is_shared =
                primary.scale_max() > 1 || starts_first(Phase::Updating) || starts_first(Phase::RollingBack);
            for key in volumes::keys(&service.spec) {
                let name = format!("{}_{key}", service.stack);
                if (is_shared && key.starts_with(COMMON)) || key.starts_with(PER_HOST) {
                    self.shared_by_replicas.insert(name.clone());
                }
                if !mounted.insert(key) {
                    self.shared_by_services.insert(key.to_owned());
                }
            }
        }
        for name in super::operations::committed(before, after).flat_map(|operation| operation.names()) {
            self.homes.insert(name.clone(), (after.volumes[&name].host.clone(), after.revision));
        }
        after.containers.values().try_for_each(|container| announced(before, after, container))
    }

    /// The server cannot know of data that only absent hosts had heard of when it resumed after a restore.
    pub fn resumed(&mut self, state: &State) {
        let known = state.restore.newest.generation.max(state.restore.known.generation);
        self.homes.retain(|_, (_, generation)| *generation <= known);
    }

    /// Checks what really runs, except on the volumes that are `given_up` on a host.
    pub fn looked(&mut self, state: &State, hosts: &[Host], given_up: &BTreeSet<(u32, String)>) -> Result<(), String> {
        let mut writers: Vec<(&Data, &Host, &String, &String)> = Vec::new();
        for host in hosts {
            for (name, unit) in host.units.iter().filter(|(_, unit)| unit.is_alive()) {
                // Only `on_partition` stops a container on a host that the server has given up.
                let is_placed = state.containers.get(name).is_some_and(|record| record.node_id == host.node_id);
                for data in unit.data.iter().filter(|data| is_placed || !matches!(data, Data::Network(_))) {
                    if matches!(data, Data::Local(volume) if given_up.contains(&(host.node_id, volume.clone()))) {
                        continue;
                    }
                    self.has_its_data(host, name, data)?;
                    let is_rival = |(other, at, _, service): &&(&Data, &Host, &String, &String)| {
                        *other == data
                            && (at.name == host.name || matches!(data, Data::Network(_)))
                            && !self.is_shared(data, **service == unit.service)
                    };
                    if let Some((_, _, other, _)) = writers.iter().find(is_rival) {
                        return Err(format!("{name} and {other} both write to {data:?}"));
                    }
                    writers.push((data, host, name, &unit.service));
                }
            }
            if let Some(volume) =
                host.disk.displaced.iter().find(|volume| reported(state, host.node_id).contains(volume))
            {
                return Err(format!("{} lost its anonymous volume, because two of its containers ran", volume.replica));
            }
        }
        Ok(())
    }

    fn is_shared(&self, data: &Data, is_one_service: bool) -> bool {
        let (Data::Local(name) | Data::Network(name)) = data else { return false };
        match is_one_service {
            true => self.shared_by_replicas.contains(name),
            false => self.shared_by_services.iter().any(|key| name.contains(key)),
        }
    }

    fn has_its_data(&mut self, host: &Host, container: &str, data: &Data) -> Result<(), String> {
        let Data::Local(volume) = data else { return Ok(()) };
        let generation = host.held.as_ref().map_or(0, |held| held.generation);
        let (home, _) = self.homes.entry(volume.clone()).or_insert_with(|| (host.name.clone(), generation));
        match *home == host.name || volume.contains(PER_HOST) {
            true => Ok(()),
            false => Err(format!("{container} runs on {} with an empty {volume}, whose data is on {home}", host.name)),
        }
    }
}

fn reported(state: &State, node_id: u32) -> &[AnonymousVolume] {
    state.nodes.get(&node_id).map_or(&[], |node| &node.facts.anonymous_volumes)
}

/// If a replica moves away from its anonymous volume, an event names that volume.
fn announced(before: &State, after: &State, container: &Container) -> Result<(), String> {
    let is_new = before.containers.get(&container.name).is_none_or(|held| held.node_id != container.node_id);
    if !is_new || container.node_id == 0 || !container.beside.is_empty() || before.restore.suspends(container.node_id) {
        return Ok(());
    }
    let replica = replica_name(&container.name);
    let earlier: Vec<u32> =
        before.containers_of_replica(replica).filter(|c| c.is_wanted()).map(|c| c.node_id).collect();
    let homes = earlier.iter().filter(|id| !earlier.contains(&container.node_id) && after.nodes.contains_key(id));
    let mut left = homes.flat_map(|id| reported(before, *id)).filter(|volume| volume.replica == replica).peekable();
    let is_named = |volume: &AnonymousVolume| events(before, after).any(|event| event.message.contains(&volume.name));
    match left.peek().is_none() || left.any(is_named) {
        true => Ok(()),
        false => Err(format!("{} leaves its anonymous volume behind, and no event names it", container.name)),
    }
}

/// An assignment demands only data that the host has, and has the secrets and configs of its containers.
pub fn assigned(state: &State, host: &Host, assignment: &Assignment) -> Result<(), String> {
    for container in assignment.containers.iter().filter(|container| !container.stop) {
        let mounts = container.engine.iter().flat_map(|engine| &engine.mounts);
        for mount in mounts.filter(|mount| !mount.volume_id.is_empty()) {
            if host.disk.named.iter().all(|volume| volume.id != mount.volume_id) {
                return Err(format!("{} needs data of {} that {} lacks", container.name, mount.source, host.name));
            }
        }
        let files =
            container.files.iter().filter(|file| !file.blob.starts_with(remuda_api::login::identity::BLOB_PREFIX));
        for file in files.filter(|file| !state.blobs.contains_key(&file.blob)) {
            let lost = remuda_decide::restore::view(state).missing_secrets;
            if state.restore.generation == 0 || !lost.iter().any(|name| file.blob.starts_with(name)) {
                return Err(format!("{} needs {}, which is gone", container.name, file.blob));
            }
        }
    }
    Ok(())
}
