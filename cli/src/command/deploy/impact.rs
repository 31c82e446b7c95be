//! What the removal of a stack, or of some of its services, stops and deletes.

use std::collections::BTreeSet;

use remuda_api::link::RETIRED_VOLUME_DAYS;
use remuda_api::resource::{Container, ContainerState, Service, Volume};
use remuda_api::spec::StackSpec;

use crate::client::{Client, Refusal};
use crate::common::failure::Failure;
use crate::follow::progress::containers;
use crate::output::confirm::{Impact, listed};

/// That command first removes the containers that protect unused volumes.
pub(super) const PRUNE_WARNING: &str = "note: `docker system prune --volumes` deletes volumes that no running container mounts, \
                             unless you add `--filter label!=io.remuda.keeper`";

/// The impact of removing these stacks and these services, given as stack and name. A stack that does not exist has none;
/// its removal reports the error.
pub async fn of_removal(client: &Client, stacks: &[String], services: &[(String, String)]) -> Result<Impact, Failure> {
    let mut impact = Impact::default();
    for stack in stacks.iter().chain(services.iter().map(|(stack, _)| stack)).collect::<BTreeSet<_>>() {
        let is_named = |name: &str| services.iter().any(|(owner, service)| owner == stack && service == name);
        impact.extend(of_services(client, stack, |name| stacks.contains(stack) || is_named(name)).await?);
    }
    Ok(impact)
}

/// The impact of removing the services of a stack that `is_removed` selects by name.
pub async fn of_services(client: &Client, stack: &str, is_removed: impl Fn(&str) -> bool) -> Result<Impact, Failure> {
    let spec: StackSpec = match client.look_up(&["stacks", stack, "spec"]).await {
        Err(Refusal::NotFound(_)) => return Ok(Impact::default()),
        spec => spec.map_err(Refusal::into_failure)?,
    };
    let query = [("stack", stack)];
    let mut services: Vec<Service> =
        client.look_up_query(&["services"], &query).await.map_err(Refusal::into_failure)?;
    services.retain(|service| is_removed(&service.name));
    if services.is_empty() {
        return Ok(Impact::default());
    }
    let mut all: Vec<Container> = client.look_up_query(&["containers"], &query).await.map_err(Refusal::into_failure)?;
    all.retain(|container| is_removed(&container.service) && container.host.is_some());
    let volumes: Vec<Volume> = client.get(&["volumes"]).await?;
    let mut impact = Impact::default();
    for service in &services {
        impact.extend(of_service(service, &spec, &all));
    }
    let names: BTreeSet<&String> = all.iter().map(|container| &container.name).collect();
    let mounted = volumes.into_iter().filter(|volume| volume.used_by.iter().any(|user| names.contains(user)));
    let kept: Vec<String> = mounted.map(|volume| volume.name).collect();
    if !kept.is_empty() {
        impact.lines.extend([format!("will keep the data of {}", listed(&kept)), PRUNE_WARNING.to_owned()]);
    }
    Ok(impact)
}

fn of_service(service: &Service, stack: &StackSpec, placed: &[Container]) -> Impact {
    let own: Vec<&Container> = placed.iter().filter(|container| container.service == service.name).collect();
    let running = own.iter().filter(|container| container.state == ContainerState::Running).count();
    let spec = stack.services.get(&service.name);
    let mounts = spec.iter().filter(|_| !own.is_empty()).flat_map(|spec| &spec.engine.mounts);
    let declared = mounts.filter(|mount| mount.is_anonymous()).map(|mount| &mount.target);
    let anonymous: BTreeSet<&String> = declared.chain(&service.anonymous_volumes).collect();
    let anonymous: Vec<String> = anonymous.into_iter().cloned().collect();
    let mut line = format!("will remove {}/{}", service.stack, service.name);
    if running > 0 {
        line += &format!(", stopping {}", containers(u32::try_from(running).unwrap_or(u32::MAX)));
    }
    if !anonymous.is_empty() {
        line += &format!(
            ", and abandon the data in its anonymous volumes ({}), which can be pruned after {RETIRED_VOLUME_DAYS} days",
            listed(&anonymous)
        );
    }
    // A load balancer or an alias serves clients without containers of its own.
    let is_serving = running > 0 || spec.is_some_and(|spec| !spec.has_containers());
    Impact { lines: vec![line], is_destructive: is_serving || !anonymous.is_empty() }
}
