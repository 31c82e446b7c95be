//! Finds the volumes of running tasks, and plans how the fleet adopts them where they are.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::image::Reference;
use remuda_api::names::container_name;
use remuda_api::spec::{ServiceSpec, VolumeSpec};
use remuda_api::swarm::{GLOBAL_REPLICA, SwarmVolume};
use remuda_docker_api::import::is_shared;

use super::{Context, Member, Stack};
use crate::objects::{Task, items, text};
use crate::record::{Kind, Volume};

/// The template fields whose values differ between Swarm and the fleet.
const CHANGING_FIELDS: [&str; 4] = [".Node.ID", ".Service.ID", ".Task.ID", ".Task.Name"];

/// The volumes that the tasks have on their nodes. Without a fleet, they are inferred from the spec.
pub fn volumes(
    context: Context,
    member: &Member,
    tasks: &[&Task],
    (spec, declared): (&ServiceSpec, &BTreeMap<String, VolumeSpec>),
) -> Vec<Volume> {
    let mut volumes = Vec::new();
    for task in tasks {
        let node = context.fleet.and_then(|fleet| fleet.nodes.get(&task.node_id));
        let reported = node.and_then(|(_, node)| node.tasks.iter().find(|other| other.id == task.id));
        let inferred = spec.engine.mounts.iter().filter(|mount| mount.kind == "volume").map(|mount| {
            let named = declared.get(&mount.source);
            let name = named.map(|volume| volume.full_name(&member.stack, &mount.source)).unwrap_or_default();
            let name = if name.contains("{{") { format!("{name} of task {}", task.id) } else { name };
            let (is_anonymous, is_shared) = (named.is_none(), named.is_some_and(is_shared));
            SwarmVolume { name, target: mount.target.clone(), id: String::new(), is_anonymous, is_shared }
        });
        let mounts = reported.map_or_else(|| inferred.collect(), |task| task.volumes.clone());
        volumes.extend(mounts.into_iter().map(|mount| Volume { node: task.node_id.clone(), mount }));
    }
    volumes
}

/// Makes the shared volumes external whose options the spec does not repeat. The fleet would take them for local ones.
pub fn refer_to_shared(member: &Member, spec: &ServiceSpec, declared: &mut BTreeMap<String, VolumeSpec>) {
    for mount in member.record.shared_targets.iter().filter_map(|target| spec.engine.mount_at(target)) {
        let is_bare = |volume: &&mut VolumeSpec| volume.driver.is_none() && volume.driver_options.is_empty();
        if let Some(volume) = declared.get_mut(&mount.source).filter(is_bare) {
            (volume.name, volume.external) = (Some(volume.full_name(&member.stack, &mount.source)), true);
        }
    }
}

/// Plans what must happen on the hosts before the tasks stop. `tasks` are sorted by slot.
pub fn secure(context: Context, member: &Member, tasks: &[&Task], spec: &ServiceSpec, stack: &mut Stack) {
    let is_global = member.record.replicas.is_none();
    let has_gaps = tasks.iter().zip(1..).any(|(task, number)| task.slot != number);
    for source in
        items(&member.swarm.spec["TaskTemplate"]["ContainerSpec"]["Mounts"]).iter().map(|it| text(&it["Source"]))
    {
        let changes = CHANGING_FIELDS.iter().any(|field| source.contains(field));
        if source.contains("{{") && (changes || (source.contains(".Task.Slot") && has_gaps)) {
            stack
                .block(member, format!("its mount source {source} would name other data, because IDs or slots change"));
        }
        if source.contains("{{") && source.contains(".Node.Hostname") {
            check_host_names(context, member, source, stack);
        }
    }
    let Some(fleet) = context.fleet.filter(|_| member.kind == Kind::Stateful) else { return };
    for (task, number) in tasks.iter().zip(1..) {
        let Some((host, node)) = fleet.nodes.get(&task.node_id) else { continue };
        match node.tasks.iter().find(|other| other.id == task.id) {
            None => stack.block(member, format!("host {} has no container for task {}: try again", host.name, task.id)),
            Some(found) if found.volumes.iter().any(|volume| volume.is_anonymous) => {
                let replica =
                    container_name(&member.stack, &member.service, if is_global { GLOBAL_REPLICA } else { number });
                stack.needs.hosts.entry(host.name.clone()).or_default().replicas.insert(task.id.clone(), replica);
            }
            Some(_) => {}
        }
    }
    if !is_global && !member.record.is_pinned && !tasks.is_empty() {
        stack.differs(member, "its data is not on its host, so it may start on another one");
        // A pull must not prolong the downtime.
        for image in spec.image.iter().filter(|image| Reference::of(image).digest().is_some()) {
            for (host, _) in fleet.nodes.values() {
                stack.needs.hosts.entry(host.name.clone()).or_default().images.push(image.clone());
            }
        }
    }
}

/// In the fleet, `.Node.Hostname` is the name of the host, which can differ from the node's.
fn check_host_names(context: Context, member: &Member, source: &str, stack: &mut Stack) {
    if context.fleet.is_none() {
        stack.differs(member, format!("its mount source {source} needs hosts with the same names as Swarm's nodes"));
    }
    for node in member.record.nodes.iter().filter_map(|id| context.swarm.node(id)) {
        let (name, host) = (node.hostname(), context.host(&node.id));
        if name != host {
            let why = format!("its mount source {source} would name other data, because node {name} is host {host}");
            stack.block(member, why);
        }
    }
}

/// The anonymous volumes that the started replicas did not get. A constraint cannot tie each replica to its own host.
pub fn left_behind(context: Context, member: &Member) -> Vec<String> {
    let Some(fleet) = context.fleet.filter(|_| member.record.is_pinned) else { return Vec::new() };
    let mut numbers: BTreeMap<&str, u32> = BTreeMap::new();
    let mut reasons = Vec::new();
    // The record lists the volumes in the order of the replicas.
    for Volume { node, mount } in member.record.volumes.iter().filter(|one| one.mount.is_anonymous) {
        let number = *numbers.entry(mount.target.as_str()).and_modify(|last| *last += 1).or_insert(1);
        let host = context.host(node);
        let mut own = fleet.containers.iter().filter(|one| one.stack == member.stack && one.service == member.service);
        let is_there = own.any(|one| one.replica() == number && one.host.as_deref() == Some(host));
        let is_kept = fleet.nodes.get(node).is_some_and(|(_, node)| node.replica_volumes.contains(&mount.name));
        if !(is_there && is_kept) {
            reasons.push(format!(
                "{}: replica {number} lacks its data at {}, which is in volume {} on {host}",
                member.name, mount.target, mount.name
            ));
        }
    }
    reasons
}

/// Ties each named volume to the host that has its data. Each host of a global service keeps its own.
pub fn adopt_volumes(context: Context, stacks: &mut [Stack]) {
    let named = |member: &Member| member.record.volumes.clone().into_iter().filter(|one| !one.mount.is_anonymous);
    let mut nodes: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for volume in stacks.iter().flat_map(|stack| &stack.services).flat_map(named) {
        nodes.entry(volume.mount.name).or_default().insert(volume.node);
    }
    for stack in stacks {
        for member in stack.services.clone().iter().filter(|member| member.tasks.is_some()) {
            for name in named(member).map(|volume| volume.mount.name).collect::<BTreeSet<_>>() {
                let hosts: Vec<&str> = nodes[&name].iter().map(|node| context.host(node)).collect();
                let known = context.fleet.and_then(|fleet| fleet.volumes.get(&name));
                let foreign = known.filter(|known| !known.used_by.is_empty() && member.stored.is_none());
                let elsewhere = known.and_then(|known| known.host.as_deref()).filter(|host| hosts != [*host]);
                match (foreign, elsewhere, &hosts[..]) {
                    (Some(known), ..) => {
                        stack.block(member, format!("volume {name} is in use in the fleet, by {}", known.used_by.join(", ")));
                    }
                    _ if member.record.replicas.is_none() => {}
                    (_, Some(other), [host]) => stack.block(
                        member,
                        format!(
                            "volume {name} is on {host} in Swarm, but on {other} in the fleet: to use Swarm's data, run \
                             `remuda volume adopt {name} {host}`"
                        ),
                    ),
                    (.., [host]) => drop(stack.needs.volumes.insert(((*host).to_owned(), name))),
                    _ => stack.block(
                        member,
                        format!(
                            "{} each have their own data in volume {name}, and the fleet would use only one: run the \
                             tasks on one node, or make the service global",
                            hosts.join(", ")
                        ),
                    ),
                }
            }
        }
    }
}
