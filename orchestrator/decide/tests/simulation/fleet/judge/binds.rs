//! A replica that has had data in a bind source is never scheduled on a host that lacks that source, unless a user has
//! asked a volume operation to leave it behind. Neither is a replica that is added beside one with such data.

use std::collections::BTreeSet;

use remuda_api::link::DataSource;
use remuda_api::names::replica_name;
use remuda_decide::sidekicks;
use remuda_decide::state::{Container, DataUsage, State};
use remuda_decide::volumes::anonymous;

use crate::fleet::host::Host;

#[derive(Default)]
pub struct Binds {
    /// The replicas and paths whose data a host has reported while they ran there.
    with_data: BTreeSet<(String, String)>,
}

/// The bind sources of a container, unless its service is global.
fn sources(state: &State, container: &Container) -> Vec<(String, String)> {
    let service = state.services.get(&container.service_id).filter(|one| !sidekicks::primary(state, one).is_global());
    let mounts = service.into_iter().flat_map(|one| &one.spec_as_of(container.spec_revision).engine.mounts);
    let replica = replica_name(&container.name);
    mounts
        .filter(|mount| DataSource::is_tracked(mount))
        .map(|mount| (replica.to_owned(), mount.source.clone()))
        .collect()
}

/// Whether the server shows that the data has stayed behind.
fn is_left_behind(state: &State, replica: &str, source: &str) -> bool {
    let locations = || state.replica_data.get(replica).into_iter().flat_map(|data| &data.locations);
    let has = |usage| locations().any(|location| location.source == source && location.usage == usage);
    has(DataUsage::LeftBehind) && !has(DataUsage::Current)
}

/// Whether a container that was just placed replaces no other one, and returns to no anonymous volume.
fn is_added(before: &State, after: &State, container: &Container) -> bool {
    let has_predecessor = before.containers_of_replica(&container.name).any(|old| old.node_id != 0);
    let mut past = after.histories.get(replica_name(&container.name)).into_iter().flat_map(|one| &one.containers);
    let beside = after.containers.values().filter(|other| other.beside == container.name);
    let mut group = beside.map(|other| other.name.as_str()).chain([container.name.as_str()]);
    // A restored server learns of containers that were placed earlier.
    before.restore.awaited.is_empty()
        && container.beside.is_empty()
        && !has_predecessor
        && !past.any(|old| old.ended_ms >= container.created_ms)
        && !group.any(|name| after.nodes.keys().any(|id| anonymous::of_replica(after, *id, name).next().is_some()))
}

/// Whether the server knows of data in a source, and only other replicas of the service have had any there.
fn has_only_sibling_data(state: &State, container: &Container, source: &str) -> bool {
    let all =
        state.replica_data.values().filter(|one| one.stack == container.stack && one.service == container.service);
    let all = all.flat_map(|data| data.locations.iter().map(move |location| (data.replica, location)));
    let found: Vec<_> = all.filter(|(_, location)| location.source == source).collect();
    found.iter().all(|(replica, _)| *replica != container.replica())
        && found.iter().any(|(_, location)| location.usage == DataUsage::Current)
}

impl Binds {
    pub fn changed(&mut self, before: &State, after: &State, hosts: &[Host]) -> Result<(), String> {
        if after.volume_operations.values().any(|one| one.is_running() && one.leave_other_data && one.is_committed()) {
            self.with_data.retain(|(replica, source)| !is_left_behind(after, replica, source));
        }
        for container in after.containers.values().filter(|container| container.node_id != 0) {
            let Some(host) = hosts.iter().find(|host| host.node_id == container.node_id) else { continue };
            let is_new = before.containers.get(&container.name).is_none_or(|old| old.node_id != host.node_id);
            let runs = container.is_running() && container.is_staying() && !after.is_down(host.node_id);
            for key in sources(after, container) {
                let joins_data = || {
                    [before, after].iter().all(|state| has_only_sibling_data(state, container, &key.1))
                        && is_added(before, after, container)
                };
                if is_new && !host.disk.binds.contains(&key.1) && (self.with_data.contains(&key) || joins_data()) {
                    return Err(format!("{} starts on {} with an empty {}", container.name, host.name, key.1));
                }
                let node = after.nodes.get(&host.node_id);
                if runs && node.is_some_and(|node| DataSource::find(&node.facts.data_sources, &key.1).is_some()) {
                    self.with_data.insert(key);
                }
            }
        }
        Ok(())
    }
}
