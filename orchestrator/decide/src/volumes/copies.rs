//! Data that a host has under the name of a volume that is tied to no host: from Swarm or Compose, or abandoned.
//!
//! A container runs where such data is, unless an operator abandoned it. In that case it never runs there.

use std::sync::Arc;

use remuda_api::link::HostVolume;
use remuda_api::spec::VolumeSpec;

use super::identity::{self, inventory, is_abandoned};
use super::options::{self, Place};
use crate::replicas::sidekicks;
use crate::state::{Node, Service, State};
use crate::volumes;

/// The hosts that have a volume of this name, lost ones included, and whether its data was abandoned.
fn holders<'a>(state: &'a State, name: &str) -> impl Iterator<Item = (&'a Arc<Node>, bool)> {
    state
        .nodes
        .values()
        .filter_map(move |node| Some((node, is_abandoned(state, inventory(state, node.id)?.get(name)?))))
}

/// Whether the volume's data will be on the host of its first container, and there has been none yet.
fn is_unplaced(state: &State, name: &str, spec: &VolumeSpec) -> bool {
    let has_data = state.volumes.get(name).is_some_and(|volume| volume.node_id != 0 || !volume.copies.is_empty());
    !spec.external && options::place(spec) == Place::Own && !has_data
}

/// The hosts whose data a volume that is tied to no host could use.
fn candidates<'a>(state: &'a State, name: &str, spec: &VolumeSpec) -> Vec<&'a Arc<Node>> {
    let is_untied = state.volumes.get(name).is_none_or(|volume| volume.is_external && volume.node_id == 0);
    if !(is_unplaced(state, name, spec) || (spec.external && is_untied)) {
        return Vec::new();
    }
    // Removing the record of an external volume does not abandon its data.
    holders(state, name).filter(|(_, is_abandoned)| spec.external || !is_abandoned).map(|(node, _)| node).collect()
}

/// The host that already has the data of a volume that is tied to no host.
///
/// # Errors
///
/// If several hosts have different data. The text is the reason why a container is pending.
pub(super) fn existing_host<'a>(
    state: &'a State,
    name: &'a str,
    spec: &VolumeSpec,
) -> Result<Option<&'a Arc<Node>>, String> {
    if is_unplaced(state, name, spec)
        && let Some(node) = identity::unrecorded_host(state, name)?
    {
        return Ok(Some(node));
    }
    let found = candidates(state, name, spec);
    match found[..] {
        // A host whose agent reports no volumes may have the one that is in use.
        [only] => {
            let mut used_on = state.volumes.get(name).into_iter().flat_map(|volume| &volume.copies);
            let lacks = |id: u32| inventory(state, id).is_some_and(|inventory| inventory.lacks(name));
            Ok(used_on.all(|id| *id == only.id || lacks(*id)).then_some(only))
        }
        // An external volume that several hosts have is often the same network share.
        [_, _, ..] if !spec.external => Err(on_several_hosts(name, &found)),
        _ => Ok(None),
    }
}

fn on_several_hosts(name: &str, hosts: &[&Arc<Node>]) -> String {
    let names: Vec<&str> = hosts.iter().map(|node| node.name.as_str()).collect();
    format!(
        "volume {name} exists on {}: choose the data to use with `remuda volume adopt {name} HOST`",
        names.join(", ")
    )
}

/// The named volumes that tie a container and its sidekicks to a host. A global service has none.
fn of_group(state: &State, service: &Service, seat: u32) -> Vec<(String, VolumeSpec)> {
    if sidekicks::primary(state, service).is_global() {
        return Vec::new();
    }
    let group = sidekicks::of(state, service).map(Arc::as_ref).chain([service]);
    group.flat_map(|one| volumes::mounted(state, one, seat)).collect()
}

/// The hosts on which a container would find abandoned data instead of an empty volume, each with an explanation.
pub fn abandoned_hosts(state: &State, service: &Service, seat: u32) -> Vec<(u32, String)> {
    let mut hosts = Vec::new();
    for (name, _) in of_group(state, service, seat).iter().filter(|(name, spec)| is_unplaced(state, name, spec)) {
        for (node, _) in holders(state, name).filter(|(_, is_abandoned)| *is_abandoned) {
            let why = format!(
                "{0} is not used, because it has abandoned data of volume {name}: run `docker volume rm {name}` there, \
                 or use that data with `remuda volume adopt {name} {0}`",
                node.name
            );
            hosts.push((node.id, why));
        }
    }
    hosts
}

/// The warnings of a deployment about the data that hosts already have for a container's volumes.
pub fn warnings(state: &State, service: &Service, seat: u32) -> Vec<String> {
    let of_volume = |(name, spec): (String, VolumeSpec)| match existing_host(state, &name, &spec) {
        Ok(Some(node)) => Some(format!(
            "volume {name} already exists on {0}, so its containers run there with that data. To confirm this, run \
             `remuda volume adopt {name} {0}`",
            node.name
        )),
        Ok(None) => Some(candidates(state, &name, &spec))
            .filter(|all| all.len() > 1)
            .map(|all| format!("{}, unless it is on shared storage", on_several_hosts(&name, &all))),
        Err(why) => Some(why),
    };
    let abandoned = abandoned_hosts(state, service, seat).into_iter().map(|(_, why)| why);
    of_group(state, service, seat).into_iter().filter_map(of_volume).chain(abandoned).collect()
}

/// Whether a volume on a host holds data that the fleet uses or may use again. An outdated copy does not.
pub(super) fn is_kept(state: &State, node_id: u32, found: &HostVolume) -> bool {
    match state.volumes.get(&found.name).filter(|volume| volume.node_id != 0 || !volume.copies.is_empty()) {
        Some(volume) if volume.node_id == node_id => volume.id.is_empty() || volume.id == found.id,
        Some(volume) => volume.copies.contains(&node_id),
        None => found.creator_node_id != 0 && !is_abandoned(state, found),
    }
}
