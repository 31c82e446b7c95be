//! Lists the objects of a Swarm that no import takes.

use serde_json::Value;

use crate::objects::{Service, Snapshot, items, text};

/// One note for each kind. The plan has separate entries for secrets and for standalone containers on used networks.
pub fn notes(swarm: &Snapshot) -> Vec<String> {
    let is_attached = |network: &Value| {
        let mut targets = swarm.services.iter().flat_map(Service::network_targets);
        targets.any(|target| network["Id"] == target || network["Name"] == target)
    };
    let networks = swarm.networks.iter().filter(|one| one["Driver"] == "overlay" && one["Ingress"] != true);
    let networks: Vec<&str> = networks.filter(|one| !is_attached(one)).map(|one| text(&one["Name"])).collect();
    let is_mounted = |name: &&str| {
        let mut used = swarm.services.iter().flat_map(|it| items(&it.spec["TaskTemplate"]["ContainerSpec"]["Configs"]));
        used.any(|config| config["ConfigName"] == *name)
    };
    let configs = swarm.configs.iter().map(|one| text(&one["Spec"]["Name"])).filter(|name| !is_mounted(name)).collect();
    let note = |(kind, mut names): (&str, Vec<&str>)| {
        names.sort_unstable();
        (!names.is_empty())
            .then(|| format!("no service uses these {kind}, so they stay in Swarm: {}", names.join(", ")))
    };
    [("networks", networks), ("configs", configs)].into_iter().filter_map(note).collect()
}
