//! The part of a stack that a deployment of one service must list.

use std::collections::BTreeMap;

use remuda_api::spec::{ServiceSpec, StackSpec};

use crate::publish::DEFAULT_NETWORK;

/// The service with the unchanged ones that validation needs beside it: dependencies, sidekicks and its primary.
pub fn related(stored: &StackSpec, name: &str, spec: ServiceSpec) -> BTreeMap<String, ServiceSpec> {
    let mut services = BTreeMap::new();
    let mut pending = vec![(name.to_owned(), spec)];
    while let Some((name, mut spec)) = pending.pop() {
        if services.contains_key(&name) {
            continue;
        }
        // Services can be removed one by one, so a dependency may be gone.
        spec.depends_on.retain(|other, _| stored.services.contains_key(other));
        let is_needed = |(other, its): &(&String, &ServiceSpec)| {
            spec.depends_on.contains_key(*other) || spec.sidekicks.contains(other) || its.sidekicks.contains(&name)
        };
        pending.extend(stored.services.iter().filter(is_needed).map(|(other, its)| (other.clone(), its.clone())));
        services.insert(name, spec);
    }
    services
}

/// Omits the networks and volumes that no listed service uses. They stay in the stack, and need no rights.
pub fn drop_unused(spec: &mut StackSpec) {
    let StackSpec { services, networks, volumes, .. } = spec;
    let is_attached = |service: &ServiceSpec, key: &str| {
        service.networks.contains_key(key) || (service.networks.is_empty() && key == DEFAULT_NETWORK)
    };
    networks.retain(|key, _| services.values().any(|service| is_attached(service, key)));
    let mounts = || services.values().flat_map(|service| &service.engine.mounts);
    volumes.retain(|key, _| mounts().any(|mount| mount.source == *key));
}
