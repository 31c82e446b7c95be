//! A replica that has had data in a bind source is never scheduled on a host that lacks that source, unless a user has
//! asked a volume operation to leave it behind.

use std::collections::BTreeSet;

use remuda_api::link::DataSource;
use remuda_api::names::replica_name;
use remuda_decide::sidekicks;
use remuda_decide::state::{Container, DataUsage, State};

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
                if is_new && self.with_data.contains(&key) && !host.disk.binds.contains(&key.1) {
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
