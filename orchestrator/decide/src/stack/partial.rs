//! The part of a stack that a deployment of one service must list.

use std::collections::BTreeMap;

use remuda_api::spec::{ServiceSpec, StackSpec};

use crate::publish::DEFAULT_NETWORK;
use crate::{blobs, volumes};

/// The spec that deploys the services `names` of `whole`, and changes nothing else.
pub fn of<'a>(whole: &StackSpec, names: impl IntoIterator<Item = &'a str>) -> StackSpec {
    let named = names.into_iter().filter_map(|name| whole.services.get_key_value(name));
    let services = named.flat_map(|(name, spec)| related(whole, name, spec.clone())).collect();
    let mut part = StackSpec { services, ..whole.clone() };
    drop_unused(&mut part);
    // A volume that is neither listed nor mounted would lose these settings.
    for (key, volume) in whole.volumes.iter().filter(|(_, volume)| volume.backup.is_some() || volume.standby.is_some())
    {
        if !whole.services.values().any(|service| volumes::keys(service).contains(key.as_str())) {
            part.volumes.insert(key.clone(), volume.clone());
        }
    }
    blobs::name_again(&mut part);
    part
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_keeps_the_unmounted_volumes_that_are_backed_up() {
        let volumes = serde_json::json!({"saved": {"backup": {"target": "nas"}}, "plain": {}});
        let whole = serde_json::json!({"name": "s", "services": {"web": {}, "db": {}}, "volumes": volumes});
        let part = of(&serde_json::from_value(whole).expect("a spec"), ["web"]);
        assert!(part.services.keys().eq(["web"]) && part.volumes.keys().eq(["saved"]), "{part:?}");
    }
}
