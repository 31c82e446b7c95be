//! Recognizes a volume's data by the ID that is stored with it.
//!
//! Hosts report their volumes. A record takes its ID from its own host, and moves to another host only if that host
//! reports the same ID. Host names prove nothing, because a reinstalled machine has the same name and no data.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::event::EventKind;
use remuda_api::link::{HostVolume, LEGACY_VOLUME_ID_PREFIX, UNLABELLED_VOLUME_ID, VolumeInventory};
use remuda_api::resource::{HostState, VolumeState};

use super::used_by;
use crate::replicas::leave::leave;
use crate::state::{Container, Node, State, Volume};

/// How many abandoned volumes are remembered. They are stored in the fleet's record, which has to stay small.
const ABANDONED_MAX: usize = 256;

/// Applies the hosts' reports to the records: learns IDs, notes clones and moves a volume to the host that has its data.
pub fn follow(state: &mut State, now_ms: u64) {
    let (mut learned, mut clones) = (Vec::new(), Vec::new());
    let mut proofs: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for node in state.nodes.values() {
        for found in node.facts.volumes.iter().flat_map(|inventory| &inventory.volumes) {
            let Some(volume) = state.volumes.get(&found.name).filter(|volume| volume.node_id != 0) else { continue };
            if volume.node_id == node.id {
                if volume.id.is_empty() && is_current(state, node.id, found) {
                    learned.push((found.name.clone(), found.id.clone()));
                }
            } else if is_proof(volume, found) && is_ready(state, node.id) && !volume.clones.contains(&node.id) {
                match condition(state, volume) {
                    VolumeState::Present if is_ready(state, volume.node_id) => {
                        clones.push((found.name.clone(), node.id));
                    }
                    // While its host is only dead, the newer data may return: see `unconfirmed_copy`.
                    VolumeState::HostLeft | VolumeState::Missing => {
                        proofs.entry(found.name.clone()).or_default().push(node.id);
                    }
                    _ => {}
                }
            }
        }
    }
    let hosts = learned.iter().filter_map(|(name, _)| Some(state.volumes.get(name)?.node_id)).collect();
    learned
        .into_iter()
        .for_each(|(name, id)| edit(state, &name, |volume| (volume.id, volume.must_exist) = (id, false)));
    republish(state, &hosts);
    for (name, node_id) in clones {
        edit(state, &name, |volume| volume.clones.extend([node_id]));
    }
    for (name, hosts) in proofs {
        // With two copies, only an operator knows which one is newer.
        if let [node_id] = hosts[..] {
            assign(state, &name, node_id, "which has the volume with the same ID", now_ms);
        }
    }
}

/// A host that reports the same ID as a volume whose own host is dead. It may be a clone with older data, so it is used
/// only after an operator has adopted it or removed the dead host.
pub fn unconfirmed_copy<'a>(state: &'a State, volume: &'a Volume) -> Option<&'a Arc<Node>> {
    if condition(state, volume) != VolumeState::HostDown {
        return None;
    }
    let mut copies = reports(state, &volume.name).filter(|(node, _)| !volume.clones.contains(&node.id));
    copies.find(|(_, found)| is_proof(volume, found)).map(|(node, _)| node)
}

/// A report can still list a volume that was just deleted. It is believed again once a container runs on that volume.
fn is_current(state: &State, node_id: u32, found: &HostVolume) -> bool {
    let runs_there = |user: &&Container| user.node_id == node_id && user.is_alive();
    !is_abandoned(state, found) || used_by(state, &found.name).iter().any(runs_there)
}

fn is_proof(volume: &Volume, found: &HostVolume) -> bool {
    match volume.id.as_str() {
        UNLABELLED_VOLUME_ID => false,
        // Its host left before it reported an ID, for example because it ran release 0.1.0.
        "" => found.creator_node_id == volume.node_id,
        id => found.id == id,
    }
}

fn is_ready(state: &State, node_id: u32) -> bool {
    state.host_state(node_id) == HostState::Ready
}

pub(super) fn inventory(state: &State, node_id: u32) -> Option<&VolumeInventory> {
    state.nodes.get(&node_id)?.facts.volumes.as_ref()
}

/// The hosts that report a volume of this name, except lost ones.
pub(super) fn reports<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = (&'a Arc<Node>, &'a HostVolume)> {
    let found = state.nodes.values().filter_map(move |node| Some((node, node.facts.volumes.as_ref()?.get(name)?)));
    found.filter(|(node, _)| !state.is_lost(node.id))
}

/// Whether the host of a volume has its data.
pub fn condition(state: &State, volume: &Volume) -> VolumeState {
    let inventory = inventory(state, volume.node_id);
    let has_existed = !volume.id.is_empty() || volume.must_exist;
    match inventory.and_then(|inventory| inventory.get(&volume.name)) {
        _ if volume.node_id == 0 => VolumeState::Unbound,
        _ if !state.nodes.contains_key(&volume.node_id) => VolumeState::HostLeft,
        _ if state.is_lost(volume.node_id) => VolumeState::HostDown,
        Some(found) if found.id == volume.id => VolumeState::Present,
        Some(_) if !volume.id.is_empty() => VolumeState::Replaced,
        None if has_existed && inventory.is_some_and(|inventory| inventory.lacks(&volume.name)) => VolumeState::Missing,
        _ => VolumeState::Unverified,
    }
}

/// The host of a volume that this fleet created but has no record of, as after the restore of an older backup.
///
/// # Errors
///
/// If several hosts have one. The text is the reason why a container is pending.
pub(super) fn unrecorded_host<'a>(state: &'a State, name: &'a str) -> Result<Option<&'a Arc<Node>>, String> {
    if state.volumes.get(name).is_some_and(|volume| !volume.copies.is_empty()) {
        return Ok(None);
    }
    // Release 0.1.0 did not remember which volumes were abandoned.
    let is_wanted = |found: &HostVolume| {
        found.creator_node_id != 0 && !found.id.starts_with(LEGACY_VOLUME_ID_PREFIX) && !is_abandoned(state, found)
    };
    let mut hosts = reports(state, name).filter(|(_, found)| is_wanted(found)).map(|(node, _)| node);
    match (hosts.next(), hosts.next()) {
        (Some(first), Some(second)) => Err(format!(
            "volume {name} exists on both {} and {}: choose the data to use with `remuda volume adopt {name} HOST`",
            first.name, second.name
        )),
        (only, _) => Ok(only),
    }
}

/// Makes the mounts of a container on this host demand the existing data, so that the agent creates no empty volume.
pub fn require(state: &State, node_id: u32, mounts: &mut [Mount]) {
    for mount in mounts.iter_mut().filter(|mount| mount.kind == "volume") {
        // With options, the data is outside the volume, and creating the volume again loses nothing.
        let holds_data = mount.driver_options.is_empty();
        let volume = state.volumes.get(&mount.source).filter(|volume| volume.node_id == node_id && holds_data);
        mount.volume_id = volume.map(|volume| volume.id.clone()).unwrap_or_default();
        // Agents of release 0.1.0 know only this flag.
        mount.is_external |= volume.is_some_and(|volume| volume.must_exist);
    }
}

/// Ties a volume to the data on this host, and replaces its containers on other hosts.
pub(super) fn assign(state: &mut State, name: &str, node_id: u32, why: &str, now_ms: u64) {
    let (Some(node), Some(before)) = (state.nodes.get(&node_id).cloned(), state.volumes.get(name).cloned()) else {
        return;
    };
    let id = inventory(state, node_id).and_then(|inventory| inventory.get(name)).map(|found| found.id.clone());
    edit(state, name, |volume| {
        // If the previous host comes back, its data is out of date.
        volume.clones.extend(Some(volume.node_id).filter(|previous| *previous != 0));
        volume.clones.remove(&node_id);
        (volume.node_id, volume.host, volume.must_exist) = (node_id, node.name.clone(), id.is_none());
        (volume.id, volume.generation) = (id.unwrap_or_default(), None);
        volume.standby.is_outdated = volume.standby.copy.is_some();
    });
    evict(state, name, |host| host != node_id, now_ms);
    republish(state, &BTreeSet::from([node_id]));
    let previous = match before.node_id {
        0 => String::new(),
        previous if previous == node_id => String::new(),
        previous if state.nodes.contains_key(&previous) => {
            format!("; it was on {}, where any newer data is no longer used", before.host)
        }
        _ => format!("; it was on {}", before.host),
    };
    state.record(now_ms, EventKind::VolumeAdopted, name, format!("now on {}, {why}{previous}", node.name));
}

/// The containers that follow a volume to its host and are on a host that is neither lost nor removed.
pub(super) fn placed_users<'a>(state: &'a State, name: &str) -> impl Iterator<Item = &'a Container> + use<'a> {
    let is_global = |user: &Container| state.containers.get(&user.beside).map_or(user, Arc::as_ref).pinned_node != 0;
    used_by(state, name).into_iter().filter(move |user| {
        state.nodes.contains_key(&user.node_id) && !state.is_lost(user.node_id) && !user.is_done && !is_global(user)
    })
}

/// Replaces the containers that mount a volume on the chosen hosts. A sidekick moves with its primary.
pub(super) fn evict(state: &mut State, name: &str, is_chosen: impl Fn(u32) -> bool, now_ms: u64) {
    let users = placed_users(state, name).filter(|user| is_chosen(user.node_id));
    let primaries = users.map(|user| state.containers.get(&user.beside).map_or(user, Arc::as_ref));
    let names: BTreeSet<String> = primaries.filter(|user| user.is_wanted()).map(|user| user.name.clone()).collect();
    for name in names {
        leave(state, &name, now_ms);
    }
}

/// Assignments are cached by the address of a container's record. A new address makes [`require`] run again.
fn republish(state: &mut State, hosts: &BTreeSet<u32>) {
    if hosts.is_empty() {
        return;
    }
    for container in state.containers.values_mut().filter(|container| hosts.contains(&container.node_id)) {
        *container = Arc::new(Container::clone(container));
    }
}

/// Records that the data of this volume is no longer needed, on any host.
pub(super) fn mark_abandoned(state: &mut State, name: &str) {
    let found = state.nodes.values().filter_map(|node| node.facts.volumes.as_ref()?.get(name));
    let recorded = state.volumes.get(name).map(|volume| &volume.id).filter(|id| !id.is_empty());
    let replaced = state.volumes.get(name).into_iter().flat_map(|volume| &volume.retirements).map(|one| &one.id);
    let ids = found.map(|found| &found.id).chain(recorded).chain(replaced);
    let keys: BTreeSet<String> = ids.map(|id| key(name, id)).collect();
    if keys.is_empty() {
        return;
    }
    let abandoned = &mut Arc::make_mut(&mut state.fleet).abandoned_volumes;
    abandoned.retain(|held| !keys.contains(held));
    abandoned.extend(keys);
    abandoned.drain(..abandoned.len().saturating_sub(ABANDONED_MAX));
}

pub(super) fn is_abandoned(state: &State, found: &HostVolume) -> bool {
    let mut replaced = state.volumes.get(&found.name).into_iter().flat_map(|volume| &volume.retirements);
    replaced.any(|one| one.id == found.id) || state.fleet.abandoned_volumes.contains(&key(&found.name, &found.id))
}

/// The volumes that one host created under release 0.1.0 share an ID, so the name is part of the key.
fn key(name: &str, id: &str) -> String {
    format!("{name}/{id}")
}

pub(super) fn edit(state: &mut State, name: &str, change: impl FnOnce(&mut Volume)) {
    if let Some(volume) = state.volumes.get_mut(name) {
        change(Arc::make_mut(volume));
    }
}
