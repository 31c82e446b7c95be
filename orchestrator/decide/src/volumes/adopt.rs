//! An operator's decisions about a volume's data: use the data on a host, abandon it, or delete it.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::{self, VolumeDetails, VolumeState};

use super::identity::{self, condition, inventory, placed_users, reports};
use super::operations;
use super::options::LOCAL;
use crate::state::{Node, State, Volume};
use crate::volumes;

/// Why a request about a volume was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejected {
    UnknownVolume,
    UnknownHost(String),
    /// The text names the conflict and the next step.
    Conflict(String),
}

/// Ties a volume to the data that a host has. Without `host`, exactly one host must report a volume of this name.
///
/// # Errors
///
/// If the host reports no such volume, or a container still runs on the data of another host.
pub fn adopt(state: &mut State, name: &str, host: Option<&str>, by: &str, now_ms: u64) -> Result<(), Rejected> {
    let recorded = state.volumes.get(name).cloned();
    if recorded.is_none() && reports(state, name).next().is_none() {
        return Err(Rejected::UnknownVolume);
    }
    if recorded.as_deref().is_some_and(has_no_single_host) {
        return Err(Rejected::Conflict(format!(
            "volume {name} is not tied to one host: it is on shared storage, or each host has its own copy"
        )));
    }
    let node = chosen_host(state, name, host)?;
    if inventory(state, node.id).is_some_and(|inventory| inventory.lacks(name)) {
        let others: Vec<&str> = reports(state, name).map(|(other, _)| other.name.as_str()).collect();
        let next = match others.is_empty() {
            true => "no other host reports one either. Hosts report new volumes within 10 seconds".to_owned(),
            false => format!("a volume of this name is on {}", others.join(", ")),
        };
        return Err(Rejected::Conflict(format!("host {} has no volume {name}; {next}", node.name)));
    }
    require_stopped(state, name, |node_id| node_id != node.id)?;
    if operations::is_retiring(state, name, node.id) {
        return Err(Rejected::Conflict(format!(
            "the data of volume {name} on {} was replaced and is becoming an old copy. To use it again, export that \
             copy and import the archive; `remuda volume inspect {name}` lists the copies",
            node.name
        )));
    }
    if recorded.is_some_and(|volume| volume.node_id == node.id && condition(state, &volume) == VolumeState::Present) {
        return Ok(());
    }
    release(state, name, now_ms)?;
    // It stays external until a stack declares it.
    let unowned = || Volume { name: name.to_owned(), driver: LOCAL.into(), is_external: true, ..Volume::default() };
    state.volumes.entry(name.to_owned()).or_insert_with(|| Arc::new(unowned()));
    identity::assign(state, name, node.id, &format!("adopted by {by}"), now_ms);
    Ok(())
}

fn release(state: &mut State, name: &str, now_ms: u64) -> Result<(), Rejected> {
    operations::request::release(state, name, now_ms).map_err(|error| Rejected::Conflict(error.to_string()))
}

fn has_no_single_host(volume: &Volume) -> bool {
    let is_local = volume.driver.is_empty() || volume.driver == LOCAL;
    !is_local || (!volume.is_external && volume.node_id == 0 && !volume.copies.is_empty())
}

fn chosen_host(state: &State, name: &str, host: Option<&str>) -> Result<Arc<Node>, Rejected> {
    if let Some(host) = host {
        return state.node_by_name(host).cloned().ok_or_else(|| Rejected::UnknownHost(host.to_owned()));
    }
    let hosts: Vec<&Arc<Node>> = reports(state, name).map(|(node, _)| node).collect();
    let found = match hosts[..] {
        [only] => return Ok(only.clone()),
        [] => "no host reports".to_owned(),
        _ => format!("{} each have", hosts.iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")),
    };
    Err(Rejected::Conflict(format!(
        "{found} a volume named {name}: name the host that has the data, as in `remuda volume adopt {name} HOST`"
    )))
}

/// A running container writes to the data that it has, so its volume cannot be exchanged.
fn require_stopped(state: &State, name: &str, is_chosen: impl Fn(u32) -> bool) -> Result<(), Rejected> {
    let Some(user) = placed_users(state, name).find(|user| is_chosen(user.node_id) && user.is_alive()) else {
        return Ok(());
    };
    let host = state.nodes.get(&user.node_id).map(|node| node.name.as_str()).unwrap_or_default();
    Err(Rejected::Conflict(format!(
        "{} is running with the data of volume {name} on {host}, which would no longer be used: stop it first with \
         `remuda stop {}/{}`",
        state.public_name(user),
        user.stack,
        user.service
    )))
}

/// Gives up the data of a volume whose host is lost or no longer has it. Its containers are scheduled again.
///
/// # Errors
///
/// If its host is available and may have the data, or if a host has another volume of this name.
pub fn abandon(state: &mut State, name: &str, now_ms: u64) -> Result<(), Rejected> {
    let volume = state.volumes.get(name).cloned().ok_or(Rejected::UnknownVolume)?;
    if matches!(condition(state, &volume), VolumeState::Present | VolumeState::Unverified) {
        return Err(Rejected::Conflict(format!(
            "volume {name} is on {}, which is not lost: moving the service would abandon its data, so this is only \
             allowed when the host is dead or no longer has the volume",
            volume.host
        )));
    }
    let is_old_copy = |node: &&Arc<Node>| volume.node_id != 0 && !volume.copies.contains(&node.id);
    if let Some(node) = reports(state, name).map(|(node, _)| node).find(is_old_copy) {
        return Err(Rejected::Conflict(format!(
            "{0} has another volume named {name}, which may hold older data. To use it, run `remuda volume adopt {name} \
             {0}`. To start with an empty volume, first run `docker volume rm {name}` on {0}",
            node.name
        )));
    }
    require_stopped(state, name, |node_id| node_id == volume.node_id)?;
    release(state, name, now_ms)?;
    identity::evict(state, name, |node_id| node_id == volume.node_id, now_ms);
    identity::mark_abandoned(state, name);
    volumes::forget_data(state, name);
    state.record(now_ms, EventKind::VolumeRemoved, name, format!("abandoned its data on {}", volume.host));
    Ok(())
}

/// The hosts of the fleet from which a removal deletes the volume. Remuda never deletes an external one.
pub fn stored_on(state: &State, volume: &Volume) -> BTreeSet<u32> {
    let holders = volume.copies.iter().copied().chain([volume.node_id]);
    holders.filter(|id| !volume.is_external && state.nodes.contains_key(id)).collect()
}

/// Removes the record of a volume that the hosts in `deleted_on` have deleted.
pub fn remove(state: &mut State, name: &str, deleted_on: &BTreeSet<u32>, now_ms: u64) {
    identity::mark_abandoned(state, name);
    let Some(volume) = state.volumes.remove(name) else { return };
    // Their next reports may arrive after a new volume of this name has been scheduled.
    for node in state.nodes.values_mut().filter(|node| deleted_on.contains(&node.id)) {
        if let Some(inventory) = &mut Arc::make_mut(node).facts.volumes {
            inventory.volumes.retain(|found| found.name != name);
        }
    }
    let message = match condition(state, &volume) {
        VolumeState::HostLeft => format!("abandoned its data on {}, which left the fleet", volume.host),
        _ if volume.is_external => "removed the record; the data of an external volume is not deleted".to_owned(),
        _ => "removed with its data".to_owned(),
    };
    state.record(now_ms, EventKind::VolumeRemoved, name, message);
}

/// As people see it.
pub fn view(state: &State, volume: &Volume) -> resource::Volume {
    resource::Volume {
        name: volume.name.clone(),
        stack: Some(volume.stack.clone()).filter(|stack| !stack.is_empty()),
        driver: volume.driver.clone(),
        host: (volume.node_id != 0).then(|| volume.host.clone()),
        used_by: volumes::user_names(state, &volume.name),
        size_bytes: operations::view::size_bytes(state, volume),
        backup: operations::view::backup(state, volume, state.observed_ms),
        standby: operations::view::standby(state, volume, state.observed_ms),
        operation: operations::view::current(state, &volume.name),
    }
}

/// A volume as `remuda volume inspect` shows it.
pub fn details(state: &State, volume: &Volume) -> VolumeDetails {
    let listed = view(state, volume);
    let stored = stored_on(state, volume);
    let others = reports(state, &volume.name).map(|(node, _)| node);
    let others = others.filter(|node| node.id != volume.node_id && !volume.copies.contains(&node.id));
    VolumeDetails {
        name: listed.name,
        stack: listed.stack,
        driver: listed.driver,
        external: volume.is_external,
        id: Some(volume.id.clone()).filter(|id| !id.is_empty()),
        state: condition(state, volume),
        host: listed.host,
        stored_on: stored.iter().filter_map(|id| Some(state.nodes.get(id)?.name.clone())).collect(),
        also_found_on: others.map(|node| node.name.clone()).collect(),
        used_by: listed.used_by,
        size_bytes: listed.size_bytes,
        backup: listed.backup,
        standby: listed.standby,
        operation: listed.operation,
        copies: operations::copies::of(state, &volume.name).into_iter().map(|found| found.copy).collect(),
    }
}
