//! Plans the secrets, configs, networks and node labels that a stack needs.

use std::collections::BTreeSet;

use remuda_api::blob::{BlobCreate, SECRETS_FOLDER};
use remuda_api::network::NetworkCreate;
use remuda_api::swarm::SwarmSecretImport;
use serde_json::Value;

use super::{Context, Stack};
use crate::objects::{Task, items, labels, namespace, text};

pub fn add(context: Context, stack: &mut Stack) {
    let before = stack.blockers.len();
    let named = |all: &'_ [Value], name: &str| all.iter().find(|one| one["Spec"]["Name"] == name).cloned();
    for name in stack.spec.secrets.clone().into_keys() {
        secret(context, &name, &named(&context.swarm.secrets, &name).unwrap_or_default()["Spec"], stack);
    }
    for name in stack.spec.configs.clone().into_keys() {
        config(context, &name, &named(&context.swarm.configs, &name).unwrap_or_default()["Spec"], stack);
    }
    networks(context, stack);
    node_labels(context, stack);
    if stack.services.iter().all(|member| member.is_imported) {
        stack.blockers.truncate(before);
    }
}

/// A running task that mounts the secret, and the path there.
fn source<'a>(context: Context<'a>, name: &str) -> Option<(&'a Task, String)> {
    let is_reachable = |task: &&Task| context.fleet.is_none_or(|fleet| fleet.nodes.contains_key(&task.node_id));
    context.swarm.tasks.iter().filter(|task| task.is_running()).filter(is_reachable).find_map(|task| {
        let reference = items(&task.spec["ContainerSpec"]["Secrets"]).iter().find(|one| one["SecretName"] == name)?;
        let file = reference["File"]["Name"].as_str()?;
        Some((task, if file.starts_with('/') { file.to_owned() } else { format!("{SECRETS_FOLDER}/{file}") }))
    })
}

pub fn unreadable_secrets(context: Context) -> Vec<String> {
    let names = context.swarm.secrets.iter().map(|secret| text(&secret["Spec"]["Name"]));
    let is_stored = |name: &str| context.fleet.is_some_and(|fleet| fleet.secrets.contains(name));
    names.filter(|name| source(context, name).is_none() && !is_stored(name)).map(str::to_owned).collect()
}

fn secret(context: Context, name: &str, spec: &Value, stack: &mut Stack) {
    if spec["Driver"]["Name"].is_string() {
        stack.differences.push(format!("secret {name} keeps its present value, and its driver is no longer asked"));
    }
    let is_stored = context.fleet.is_some_and(|fleet| fleet.secrets.contains(name));
    let create = format!("store it with `remuda secret create {name} FILE`");
    match source(context, name) {
        _ if spec["Templating"]["Name"].is_string() => {
            stack
                .blockers
                .extend((!is_stored).then(|| format!("secret {name} is a template: expand it, and {create}")));
        }
        Some((task, path)) => {
            if is_stored {
                stack.differences.push(format!(
                    "secret {name} exists in the fleet: the import compares the content, and fails if it differs"
                ));
            }
            let import = SwarmSecretImport { name: name.to_owned(), labels: labels(spec), task: task.id.clone(), path };
            stack.needs.secrets.push((context.host(&task.node_id).to_owned(), import));
        }
        None if is_stored || (context.fleet.is_none() && stack.services.iter().any(|it| it.stored.is_some())) => {}
        None => stack.blockers.push(format!("no running task mounts secret {name}, so it cannot be read: {create}")),
    }
}

fn config(context: Context, name: &str, spec: &Value, stack: &mut Stack) {
    let stored = context.fleet.and_then(|fleet| fleet.configs.get(name));
    if spec["Templating"]["Name"].is_string() {
        let why =
            format!("config {name} is a template: expand it, and store it with `remuda config create {name} FILE`");
        return stack.blockers.extend(stored.is_none().then_some(why));
    }
    match serde_json::from_value(spec["Data"].clone()) {
        Ok(content) if stored.is_some_and(|stored| *stored != content) => stack.blockers.push(format!(
            "config {name} exists in the fleet with other content: remove it with `remuda config rm {name}`"
        )),
        Ok(content) => stack.configs.push(BlobCreate { name: name.to_owned(), content, labels: labels(spec) }),
        Err(error) => stack.blockers.push(format!("cannot read config {name}: {error}")),
    }
}

fn networks(context: Context, stack: &mut Stack) {
    let targets = stack.services.iter().flat_map(|member| member.swarm.network_targets());
    for target in targets.map(str::to_owned).collect::<BTreeSet<_>>() {
        let Some(network) = context.swarm.network(&target) else { continue };
        let name = text(&network["Name"]);
        let is_encrypted = network["Options"].get("encrypted").is_some_and(|value| value != "false");
        if is_encrypted && !context.fleet.is_some_and(|fleet| fleet.is_encrypted) {
            let list = if context.fleet.is_some() { &mut stack.blockers } else { &mut stack.differences };
            list.push(format!("network {name} is encrypted: run `remuda env set encryption=wireguard` first"));
        }
        let is_attached = |task: &&Task| {
            task.is_active()
                && items(&task.networks_attachments).iter().any(|one| one["Network"]["ID"] == network["Id"])
        };
        for task in context.swarm.attachments.iter().filter(is_attached) {
            let (id, host) = (text(&task.spec["NetworkAttachmentSpec"]["ContainerID"]), context.host(&task.node_id));
            let id: String = id.chars().take(12).collect();
            stack.differences.push(format!(
                "the standalone container {id} on {host} is attached to network {name}, and loses its connection to the \
                 services: make it a service first"
            ));
        }
        let is_created =
            stack.spec.networks.values().any(|one| one.must_exist && one.external.as_deref() == Some(name));
        // A stack that moves separately may still be in Swarm.
        let is_defined = |owner: &str| {
            let mut users =
                context.swarm.services.iter().filter(|one| one.network_targets().any(|used| used == target));
            (owner == stack.name || stack.moves_with.contains(owner))
                && users.any(|user| namespace(&user.spec) == Some(owner))
        };
        if is_created && !namespace(network).is_some_and(is_defined) {
            let internal = network["Internal"] == true;
            stack.needs.networks.push(NetworkCreate { name: name.to_owned(), internal, labels: labels(network) });
        }
    }
}

fn node_labels(context: Context, stack: &mut Stack) {
    let Some(fleet) = context.fleet else { return };
    for node in &context.swarm.nodes {
        let Some((host, _)) = fleet.nodes.get(&node.id) else { continue };
        for (key, value) in labels(&node.spec) {
            let is_used = || {
                let mut constraints = stack.spec.services.values().flat_map(|service| &service.constraints);
                constraints.any(|constraint| constraint.key.strip_prefix("node.labels.") == Some(&key))
            };
            match host.labels.get(&key) {
                None => drop(stack.needs.labels.entry(host.name.clone()).or_default().insert(key, Some(value))),
                Some(other) if *other != value && is_used() => stack.blockers.push(format!(
                    "label {key} of host {} is `{other}`, but `{value}` in Swarm: change one of them",
                    host.name
                )),
                Some(_) => {}
            }
        }
    }
}
