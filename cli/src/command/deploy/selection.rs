//! The part of a stack that `remuda up SERVICE…` deploys.

use std::collections::BTreeSet;

use remuda_api::spec::{ServiceSpec, StackSpec, VolumeSpec};

use crate::client::name;
use crate::common::failure::Failure;

/// The network of a service that lists none.
const DEFAULT_NETWORK: &str = "default";

/// The services `names` and those that they need, with the networks, volumes, secrets and configs that these use.
pub fn select(mut spec: StackSpec, names: &[String]) -> Result<StackSpec, Failure> {
    if let Some(unknown) = names.iter().find(|name| !spec.services.contains_key(*name)) {
        let known: Vec<String> = spec.services.into_keys().collect();
        let message = format!("the Compose file has no service `{unknown}`; nothing was changed");
        return Err(Failure::new(message).advice(name::instead(unknown, &known, "remuda config")));
    }
    let (mut selected, mut pending) = (BTreeSet::new(), names.to_vec());
    while let Some(name) = pending.pop() {
        if let Some(service) = spec.services.get(&name).filter(|_| selected.insert(name.clone())) {
            pending.extend(needed_by(&spec, &name, service).cloned());
        }
    }
    spec.services.retain(|name, _| selected.contains(name));
    let StackSpec { services, networks, volumes, secrets, configs, .. } = &mut spec;
    let uses = |is_user: &dyn Fn(&ServiceSpec) -> bool| services.values().any(is_user);
    networks.retain(|key, _| {
        uses(&|service| service.networks.contains_key(key) || (service.networks.is_empty() && key == DEFAULT_NETWORK))
    });
    secrets.retain(|key, _| uses(&|service| service.secrets.iter().any(|file| file.source == *key)));
    configs.retain(|key, _| uses(&|service| service.configs.iter().any(|file| file.source == *key)));
    // The server ends the backups of a volume that is neither listed nor mounted by a deployed service.
    volumes.retain(|key, volume| is_protected(volume) || uses(&|service| mounts(service, key)));
    Ok(spec)
}

/// The dependencies, links, targets and sidekicks of a service within its stack, and its primary if it is a sidekick.
fn needed_by<'a>(spec: &'a StackSpec, name: &'a String, service: &'a ServiceSpec) -> impl Iterator<Item = &'a String> {
    let aliased = service.external.iter().flat_map(|external| &external.services);
    let links = service.links.iter().chain(aliased).map(|link| (link.stack.as_str(), &link.service));
    let balanced =
        service.balancer.iter().flat_map(|balancer| &balancer.rules).map(|rule| (&rule.stack, &rule.service));
    let proxied = service.proxy.iter().flat_map(|proxy| &proxy.rules).map(|rule| (&rule.stack, &rule.service));
    let rules = balanced.chain(proxied).map(|(stack, target)| (stack.as_deref().unwrap_or_default(), target));
    let targets = links.chain(rules).filter(|(stack, _)| stack.is_empty() || *stack == spec.name);
    let primaries = spec.services.iter().filter(|(_, other)| other.sidekicks.contains(name)).map(|(other, _)| other);
    service.depends_on.keys().chain(&service.sidekicks).chain(primaries).chain(targets.map(|(_, target)| target))
}

fn mounts(service: &ServiceSpec, volume: &str) -> bool {
    service.engine.mounts.iter().any(|mount| mount.kind == "volume" && mount.source == volume)
}

fn is_protected(volume: &VolumeSpec) -> bool {
    volume.backup.is_some() || volume.standby.is_some() || volume.snapshot.is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn selected(names: &[&str]) -> StackSpec {
        let mount = |volume: &str| json!({"mounts": [{"kind": "volume", "source": volume, "target": "/data"}]});
        let file = |source: &str| json!([{"source": source, "target": "/file", "uid": 0, "gid": 0, "mode": 0}]);
        let link = |stack: &str, service: &str| json!({"name": service, "stack": stack, "service": service});
        let backup = json!({"backup": {"target": "nas"}});
        let whole = json!({
            "name": "shop",
            "services": {
                "lb": {"balancer": {"rules": [{"source_port": 80, "target_port": 80, "service": "web"}]}},
                "web": {"depends_on": {"api": "service_started"}, "sidekicks": ["log"], "secrets": file("tls")},
                "log": {},
                "api": {"links": [link("", "cache"), link("other", "db")], "engine": mount("uploads")},
                "cache": {"links": [link("shop", "api")]},
                "db": {"networks": {"back": {}}, "engine": mount("data"), "secrets": file("password"), "configs": file("cnf")},
            },
            "networks": {"default": {}, "back": {}},
            "volumes": {"uploads": {}, "data": backup, "archive": backup, "unused": {}},
            "secrets": {"tls": {}, "password": {}},
            "configs": {"cnf": {}},
        });
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        select(serde_json::from_value(whole).expect("a spec"), &names).expect("known services")
    }

    #[test]
    fn a_service_comes_with_what_it_needs_but_not_with_what_needs_it() {
        for (names, expected) in [
            (&["db"][..], "db"),
            (&["api", "db"], "api cache db"),
            (&["log"], "api cache log web"),
            (&["lb"], "api cache lb log web"),
        ] {
            assert_eq!(selected(names).services.into_keys().collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn the_resources_of_other_services_are_left_out_and_every_volume_keeps_its_backups() {
        let part = selected(&["web"]);
        assert!(part.networks.keys().eq(["default"]), "{part:?}");
        assert!(part.volumes.keys().eq(["archive", "data", "uploads"]), "{part:?}");
        assert!(part.secrets.keys().eq(["tls"]) && part.configs.is_empty(), "{part:?}");
    }
}
