//! Which endpoints and container records can differ between two states, so that the ledger need not derive the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::resource::HostState;

use crate::state::{Container, State};

pub(super) struct Affected<'a> {
    /// All containers of the affected services, in the new state.
    pub containers: Vec<&'a Arc<Container>>,
    /// The endpoint ids to remove, unless they are derived again.
    pub old_endpoints: Vec<u32>,
    /// The hosts whose list of containers can differ, each with all its containers in key order.
    pub hosts: BTreeMap<u32, Vec<&'a Arc<Container>>>,
    /// The hosts whose own name, address or state has changed. None of their records can be reused.
    pub changed_hosts: BTreeSet<u32>,
}

impl<'a> Affected<'a> {
    /// The unit is the service, because a container's name, weight and standing depend on the service's other containers.
    pub fn between(old: &State, new: &'a State) -> Affected<'a> {
        let mut services: BTreeSet<u32> = new.services.differences(&old.services).iter().map(|(id, ..)| **id).collect();
        let sidekicks = new.services.values().filter(|service| services.contains(&service.sidekick_of));
        services.extend(sidekicks.map(|service| service.id).collect::<Vec<_>>());
        for (name, ..) in new.stacks.differences(&old.stacks) {
            services.extend(new.services_of(name).map(|service| service.id));
        }
        let changed_hosts = changed_hosts(old, new);
        let mut hosts: BTreeMap<u32, Vec<_>> = changed_hosts.iter().map(|id| (*id, Vec::new())).collect();
        if !changed_hosts.is_empty() {
            let on_them = new.containers.values().filter(|container| changed_hosts.contains(&container.node_id));
            services.extend(on_them.map(|container| container.service_id));
        }
        let mut old_endpoints = Vec::new();
        for (key, before, _) in new.containers.differences(&old.containers) {
            services.extend(new.containers_of_replica(key).chain(before).map(|container| container.service_id));
            old_endpoints.extend(before.map(|container| container.endpoint_id));
            hosts.extend(before.map(|container| (container.node_id, Vec::new())));
        }
        let containers: Vec<_> = new.containers.values().filter(|c| services.contains(&c.service_id)).collect();
        // An endpoint with its host's address goes with that host, even if the container's record is the same.
        old_endpoints.extend(containers.iter().map(|container| container.endpoint_id));
        hosts.extend(containers.iter().map(|container| (container.node_id, Vec::new())));
        for container in new.containers.values() {
            hosts.get_mut(&container.node_id).into_iter().for_each(|placed| placed.push(container));
        }
        Affected { containers, old_endpoints, hosts, changed_hosts }
    }
}

/// The hosts that have changed in a way that shows in the records of their containers.
fn changed_hosts(old: &State, new: &State) -> BTreeSet<u32> {
    fn visible(state: &State, id: u32) -> impl PartialEq {
        let facts = state.nodes.get(&id).map(|node| (&node.name, &node.facts.underlay_ip, &node.facts.arch));
        let standing = [state.is_lost(id), state.is_avoided(id), state.host_state(id) == HostState::Dead];
        (facts, standing, super::is_kernel_alive(state, id), state.fleet.settings.host_access)
    }
    let ids = new.nodes.keys().chain(old.nodes.keys().filter(|id| !new.nodes.contains_key(id)));
    ids.copied().filter(|id| visible(old, *id) != visible(new, *id)).collect()
}
