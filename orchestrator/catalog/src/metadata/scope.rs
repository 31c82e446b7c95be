//! What a client of the metadata API sees: all hosts, its own stack, and the services with which it shares a network.

use std::collections::BTreeSet;

use remuda_api::policy::Isolation;
use remuda_api::spec::NetworkMode;
use remuda_decide::state::{Container, Service, State};

use super::objects::Object;

/// Stands for the network that joins the `default` networks of all stacks.
const FLAT: &str = "";

pub(super) struct Scope<'a> {
    pub state: &'a State,
    node_id: u32,
    /// None for a client in the host's network namespace, which can be any process of the host.
    container: Option<&'a Container>,
    networks: BTreeSet<String>,
}

impl<'a> Scope<'a> {
    /// None if the host has no such container. For an empty name, it must have one on its own network.
    pub(super) fn of(state: &'a State, node_id: u32, container: &str) -> Option<Self> {
        if container.is_empty() {
            let mut local = state.containers.values().filter(|container| container.node_id == node_id);
            let mode = |id: u32| state.services.get(&id).map(|service| service.spec.network_mode);
            let has_client = local.any(|container| mode(container.service_id) == Some(NetworkMode::Host));
            return has_client.then(|| Scope { state, node_id, container: None, networks: [FLAT.to_owned()].into() });
        }
        let container = state.containers.get(container).filter(|container| container.node_id == node_id)?;
        let networks = networks(state, state.services.get(&container.service_id)?);
        Some(Scope { state, node_id, container: Some(container), networks })
    }

    pub(super) fn is_own_stack(&self, stack: &str) -> bool {
        self.container.is_some_and(|container| container.stack == stack)
    }

    fn sees(&self, service: &Service) -> bool {
        self.is_own_stack(&service.stack) || !networks(self.state, service).is_disjoint(&self.networks)
    }

    pub(super) fn services_of(&self, stack: &str) -> Vec<Object<'a>> {
        let services = self.state.services.values().filter(|service| service.stack == stack && self.sees(service));
        services.map(|service| Object::Service(service)).collect()
    }

    /// Those that have a host, by replica number. Containers that are kept for a rollback are left out.
    pub(super) fn containers_of(&self, service: &Service) -> Vec<Object<'a>> {
        let placed =
            self.state.containers_of(service.id).filter(|container| container.node_id != 0 && !container.is_kept);
        let mut containers: Vec<&'a Container> = placed.map(|container| &**container).collect();
        containers.sort_by_key(|container| container.replica());
        containers.into_iter().map(Object::Container).collect()
    }

    /// An object below `self`.
    pub(super) fn own(&self, key: &str) -> Option<Object<'a>> {
        match key {
            "host" => Some(Object::Host(self.state.nodes.get(&self.node_id)?)),
            "container" => self.container.map(Object::Container),
            "service" => Some(Object::Service(self.state.services.get(&self.container?.service_id)?)),
            "stack" => Some(Object::Stack(&self.container?.stack)),
            _ => None,
        }
    }

    /// The objects of a top-level list.
    pub(super) fn all(&self, collection: &str) -> Option<Vec<Object<'a>>> {
        let services = self.state.services.values().filter(|service| self.sees(service));
        Some(match collection {
            "hosts" => self.state.nodes.values().map(|node| Object::Host(node)).collect(),
            "services" => services.map(|service| Object::Service(service)).collect(),
            "containers" => services.flat_map(|service| self.containers_of(service)).collect(),
            "stacks" => {
                let names: BTreeSet<&'a str> = services.map(|service| service.stack.as_str()).collect();
                names.into_iter().map(Object::Stack).collect()
            }
            _ => return None,
        })
    }
}

/// The fleet-wide names of a service's networks.
fn networks(state: &State, service: &Service) -> BTreeSet<String> {
    let owner = state.services.get(&service.sidekick_of).filter(|_| !service.spec.network_mode.is_reachable());
    let attached = &owner.map_or(service, |owner| &**owner).spec.networks;
    let stack = state.stacks.get(&service.stack);
    let full_name = |name: &str| {
        let spec = stack.and_then(|stack| stack.networks.get(name)).cloned().unwrap_or_default();
        let is_flat = name == "default" && !spec.internal && state.fleet.settings.isolation == Isolation::Flat;
        spec.external.unwrap_or_else(|| if is_flat { FLAT.to_owned() } else { format!("{}_{name}", service.stack) })
    };
    attached.keys().map(String::as_str).chain(attached.is_empty().then_some("default")).map(full_name).collect()
}
