//! The requests to the fleet: what the plan needs to know, and the preparation of a stack.

use std::time::Duration;

use hyper::Method;
use remuda_api::apply::{StackApplied, StackApply};
use remuda_api::blob::Blob;
use remuda_api::encryption::Encryption;
use remuda_api::environment::EnvironmentSettings;
use remuda_api::image::ResolveImage;
use remuda_api::network::Network;
use remuda_api::resource::{Host, HostPatch, Version, VolumeAdopt};
use remuda_api::spec::DockerSocket;
use remuda_api::swarm::SwarmNode;
use remuda_client::client::{Client, Refusal};
use remuda_client::common::failure::Failure;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::objects::{Snapshot, text};
use crate::plan::{Fleet, Member, Plan, Stack};
use crate::record::ORIGIN_LABEL;

/// A host lists its volumes every 10 seconds, so a new one may not be known yet.
const ADOPT_ATTEMPTS_MAX: usize = 24;
const ADOPT_INTERVAL: Duration = Duration::from_millis(500);

pub async fn swarm_node(client: &Client, host: &str, tasks_only: bool) -> Result<SwarmNode, Failure> {
    let query = [("tasks_only", if tasks_only { "true" } else { "false" })];
    client.look_up_query(&["hosts", host, "swarm"], &query).await.map_err(Refusal::into_failure)
}

async fn find<T: DeserializeOwned>(client: &Client, path: &[&str]) -> Result<Option<T>, Failure> {
    match client.look_up(path).await {
        Err(Refusal::NotFound(_)) => Ok(None),
        found => found.map(Some).map_err(Refusal::into_failure),
    }
}

pub async fn read(client: &Client, swarm: &Snapshot) -> Result<Fleet, Failure> {
    let settings: EnvironmentSettings = client.get(&["environment"]).await?;
    let version: Version = client.get(&["version"]).await?;
    let mut fleet = Fleet {
        services: client.get(&["services"]).await?,
        containers: client.get(&["containers"]).await?,
        secrets: client.get::<Vec<Blob>>(&["secrets"]).await?.into_iter().map(|secret| secret.name).collect(),
        networks: client.get::<Vec<Network>>(&["networks"]).await?.into_iter().map(|network| network.name).collect(),
        ignores_swarm_roles: ["0.1.", "0.2."].iter().any(|old| version.product.starts_with(old)),
        has_read_only_socket: settings.docker_socket == DockerSocket::ReadOnly,
        is_encrypted: settings.encryption != Encryption::Off,
        ..Fleet::default()
    };
    let mut hosts: Vec<Host> = client.get(&["hosts"]).await?;
    hosts.retain(|host| host.engine.is_some());
    let answers = futures::future::join_all(hosts.iter().map(|host| swarm_node(client, &host.name, false))).await;
    // A key without the permission, or an old server, fails for every host.
    let is_hopeless = answers.iter().all(Result::is_err);
    for (host, answer) in hosts.into_iter().zip(answers) {
        match answer {
            Ok(node) if swarm.node(&node.node_id).is_some() => {
                drop(fleet.nodes.insert(node.node_id.clone(), (host, node)))
            }
            Ok(_) => {}
            Err(failure) if is_hopeless => return Err(failure),
            Err(failure) => fleet.silent.push(failure.to_string()),
        }
    }
    for name in swarm.configs.iter().map(|config| text(&config["Spec"]["Name"])) {
        let content = find::<Blob>(client, &["configs", name]).await?.and_then(|config| config.content);
        fleet.configs.extend(content.map(|content| (name.to_owned(), content)));
    }
    let recorded = swarm.services.iter().filter_map(|service| crate::record::Record::of(service).ok().flatten());
    let mounted = fleet.nodes.values().flat_map(|(_, node)| &node.tasks).flat_map(|task| task.volumes.clone());
    let volumes = mounted.chain(recorded.flat_map(|record| record.volumes).map(|volume| volume.mount));
    let names: std::collections::BTreeSet<String> =
        volumes.filter(|one| !one.is_anonymous).map(|one| one.name).collect();
    for name in names {
        let found = find(client, &["volumes", &name]).await?;
        fleet.volumes.extend(found.map(|volume| (name, volume)));
    }
    Ok(fleet)
}

/// The request that declares some services of a stack with their ports held, either stopped or started.
pub fn declaration(stack: &Stack, members: &[&Member], starts: bool) -> StackApply {
    let mut spec = stack.spec.clone();
    spec.services.retain(|name, service| {
        let member = members.iter().find(|member| member.stack == stack.name && member.service == *name);
        service.service_labels.extend(member.map(|member| (ORIGIN_LABEL.to_owned(), member.swarm.id.clone())));
        service.start_on_create = starts;
        member.is_some()
    });
    // The digest that Swarm runs is part of the name. A tag without one must not be resolved to newer content.
    let (resolve_image, cause) = (ResolveImage::Never, "imported from Swarm".to_owned());
    StackApply { spec, hold_ports: true, resolve_image, cause, ..StackApply::default() }
}

pub async fn apply(client: &Client, request: &StackApply) -> Result<StackApplied, Refusal> {
    client.send(Method::PUT, &["stacks", &request.spec.name], request).await
}

/// Adds the server's validation errors to the blockers.
pub async fn validate(client: &Client, plan: &mut Plan) -> Result<(), Failure> {
    for stack in &mut plan.stacks {
        let members: Vec<&Member> =
            stack.services.iter().filter(|one| one.stored.is_none() && !one.is_imported).collect();
        let mut request = StackApply { dry_run: true, ..declaration(stack, &members, true) };
        // They are not stored yet.
        request.spec.services.values_mut().for_each(|service| (service.secrets, service.configs) = Default::default());
        (request.spec.secrets, request.spec.configs) = Default::default();
        if request.spec.services.is_empty() {
            continue;
        }
        match apply(client, &request).await {
            Ok(_) => {}
            Err(refusal @ (Refusal::Unreachable(_) | Refusal::Lost(_))) => return Err(refusal.into_failure()),
            Err(refusal) => stack.blockers.push(format!("stack {}: {}", stack.name, refusal.into_stack_failure())),
        }
    }
    Ok(())
}

/// Stores what the stack needs, apart from the anonymous volumes. No task is affected.
pub async fn provide(client: &Client, stack: &Stack, fleet: &mut Fleet) -> Result<(), Refusal> {
    let needs = &stack.needs;
    for (host, secret) in &needs.secrets {
        client.send::<IgnoredAny>(Method::POST, &["hosts", host, "swarm", "secrets"], secret).await?;
    }
    for config in &stack.configs {
        if fleet.configs.insert(config.name.clone(), config.content.clone()).is_none() {
            client.send::<IgnoredAny>(Method::POST, &["configs"], config).await?;
        }
    }
    for network in &needs.networks {
        if fleet.networks.insert(network.name.clone()) {
            client.send::<IgnoredAny>(Method::POST, &["networks"], network).await?;
        }
    }
    for (host, labels) in &needs.labels {
        let patch = HostPatch { labels: labels.clone(), ..HostPatch::default() };
        client.send::<IgnoredAny>(Method::PATCH, &["hosts", host], &patch).await?;
    }
    Ok(())
}

/// Ties the stack's volumes to their hosts and pulls its images. Its services must exist.
pub async fn secure(client: &Client, stack: &Stack) -> Result<(), Refusal> {
    for (host, name) in &stack.needs.volumes {
        let (request, mut attempts) = (VolumeAdopt { host: Some(host.clone()) }, 1);
        while let Err(refusal) = client.send::<IgnoredAny>(Method::POST, &["volumes", name, "adopt"], &request).await {
            if attempts == ADOPT_ATTEMPTS_MAX {
                return Err(refusal);
            }
            attempts += 1;
            tokio::time::sleep(ADOPT_INTERVAL).await;
        }
    }
    for (host, prepare) in &stack.needs.hosts {
        client.post_patiently::<IgnoredAny>(&["hosts", host, "swarm", "prepare"], prepare).await?;
    }
    Ok(())
}
