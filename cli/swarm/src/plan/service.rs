//! Plans one service: its translation, its kind and its record.

use std::collections::BTreeMap;

use remuda_api::placement::ROLE;
use remuda_api::resource::{Availability, HostState, ServiceState};
use remuda_api::spec::{DockerSocket, NetworkMode, PublishMode, ServiceSpec};
use remuda_docker_api::import::{self, Network, Stacks};
use serde_json::Value;

use super::order::Tie;
use super::{Context, Member, Stack, data, placement, proxy};
use crate::objects::{CONTAINER, Service, Task, items, namespace, text};
use crate::record::{self, Kind, ORIGIN_LABEL, Phase, Record};

pub fn add(context: Context, service: &Service, translated: &mut Stacks, stacks: &mut BTreeMap<String, Stack>) {
    let unplaced = |_| (namespace(&service.spec).unwrap_or("standalone").to_owned(), service.name().to_owned());
    let (stack_name, name) = import::place(&service.spec).unwrap_or_else(unplaced);
    let stack = stacks.entry(stack_name.clone()).or_insert_with(|| Stack { name: stack_name, ..Stack::default() });
    let mut member = Member {
        name: service.name().to_owned(),
        stack: stack.name.clone(),
        service: name,
        swarm: service.clone(),
        ..Member::default()
    };
    let before = stack.blockers.len();
    if let Err(why) = plan(context, &mut member, translated, stack) {
        stack.block(&member, why);
    }
    if member.is_imported {
        stack.blockers.truncate(before);
        if member.kind != Kind::Finished && !record::is_parked(&service.spec) && service.replicas() != Some(0) {
            stack.block(&member, "it was imported, but runs in Swarm again: remove it there, or run `--undo`");
        } else if context.fleet.is_some() && context.ours(&member).is_none() {
            stack.differs(&member, "it was imported, and has since been removed from the fleet");
        }
    }
    member.hosts = member.record.nodes.iter().map(|node| context.host(node).to_owned()).collect();
    stack.services.push(member);
}

fn plan(context: Context, member: &mut Member, translated: &mut Stacks, stack: &mut Stack) -> Result<(), String> {
    let service = member.swarm.clone();
    member.stored = Record::of(&service)?;
    member.record = member.stored.clone().unwrap_or_default();
    (member.kind, member.is_imported) = (member.record.kind, member.phase() == Some(Phase::Imported));
    let networks = networks(context, &service)?;
    let shared = networks.iter().filter(|network| network.name != "host");
    member.ties.extend(shared.map(|network| Tie::Network(network.name.clone())));
    for warning in translated.add(original(&service, member.stored.as_ref()), &networks)? {
        stack.differs(member, warning);
    }
    let Some(whole) = translated.specs.get_mut(&member.stack) else { return Ok(()) };
    let Some(spec) = whole.services.get_mut(&member.service) else { return Ok(()) };
    let named = spec.engine.mounts.iter().filter_map(|mount| Some((&mount.source, whole.volumes.get(&mount.source)?)));
    member.ties.extend(named.map(|(key, volume)| Tie::Volume(volume.full_name(&member.stack, key))));

    let ours = context.ours(member);
    let is_started = ours.is_some_and(|ours| ours.state != ServiceState::Inactive);
    let has_moved = record::is_parked(&service.spec) || is_started;
    if member.stored.is_none() || !(has_moved || member.is_imported) {
        let mut tasks: Vec<&Task> = context.swarm.tasks_of(&service.id).filter(|task| task.is_running()).collect();
        tasks.sort_by_key(|task| task.slot);
        let volumes = data::volumes(context, member, &tasks, (spec, &whole.volumes));
        describe(context, member, spec, &tasks, volumes);
        check_tasks(context, member, spec, stack);
        data::secure(context, member, &tasks, spec, stack);
    } else if context.fleet.is_some() && ours.is_none() && member.phase() == Some(Phase::Importing) {
        stack.block(member, "it has stopped in Swarm and was removed from the fleet: run `--undo` first");
    }
    data::refer_to_shared(member, spec, &mut whole.volumes);
    let is_ours = ours.is_some_and(|ours| ours.labels.get(ORIGIN_LABEL) == Some(&service.id));
    member.is_imported |= member.kind == Kind::Finished && is_ours && ours.is_some_and(|it| it.port_handover.is_none());
    if ours.is_some() && member.stored.is_none() && !(is_ours && member.kind == Kind::Finished) {
        stack.block(member, format!("the fleet already has a service {}: remove one of the two", member.path()));
    }
    spec.start_on_create = member.kind != Kind::Finished;
    check_hosts(context, member, stack);
    check_socket(context, member, spec, stack);
    placement::translate(context, member, spec, stack);
    differences(member, spec, stack);
    Ok(())
}

fn networks(context: Context, service: &Service) -> Result<Vec<Network>, String> {
    let network = |target: &str| {
        let found = context.swarm.network(target).ok_or_else(|| format!("its network {target} does not exist"))?;
        let (name, driver) = (text(&found["Name"]).to_owned(), text(&found["Driver"]));
        if driver != "overlay" && name != "host" {
            return Err(format!("its network {name} has the driver {driver}, and only overlay networks are supported"));
        }
        let is_user = |other: &&Service| other.network_targets().any(|used| used == target);
        let mut users = context.swarm.services.iter().filter(is_user);
        let stack = namespace(found).filter(|stack| users.any(|user| namespace(&user.spec) == Some(stack)));
        Ok(Network { name, stack: stack.map(str::to_owned), is_internal: found["Internal"] == true })
    };
    service.network_targets().map(network).collect()
}

/// The spec without the changes of an import, and with what Swarm has chosen since it was sent.
fn original(service: &Service, stored: Option<&Record>) -> Value {
    let mut spec = service.spec.clone();
    record::forget(&mut spec);
    if record::is_parked(&spec) {
        record::unpark(&mut spec, stored.and_then(|record| record.replicas));
    }
    // They become constraints where they matter.
    spec.pointer_mut("/TaskTemplate/Placement/Platforms").map(Value::take);
    let mounts = spec.pointer_mut(&format!("{CONTAINER}/Mounts")).and_then(Value::as_array_mut);
    for mount in mounts.into_iter().flatten().filter(|mount| mount["Type"] == "volume") {
        // An undo has named an anonymous volume.
        if text(&mount["Source"]).len() == 64 && text(&mount["Source"]).bytes().all(|byte| byte.is_ascii_hexdigit()) {
            mount["Source"] = Value::Null;
        }
    }
    let Some(Value::Array(ports)) = spec.pointer_mut("/EndpointSpec/Ports") else { return spec };
    for index in 0..ports.len() {
        let is_chosen = |assigned: &&Value| {
            ["TargetPort", "Protocol", "PublishMode"].iter().all(|key| assigned[key] == ports[index][key])
                && ports.iter().all(|port| ["PublishedPort", "Protocol"].iter().any(|key| port[key] != assigned[key]))
        };
        let chosen = items(&service.endpoint["Ports"]).iter().find(is_chosen);
        if let Some(assigned) = chosen.filter(|_| ports[index]["PublishedPort"].as_u64().unwrap_or(0) == 0) {
            ports[index]["PublishedPort"] = assigned["PublishedPort"].clone();
        }
    }
    spec
}

/// Fills the member's record from its running tasks.
fn describe(context: Context, member: &mut Member, spec: &ServiceSpec, tasks: &[&Task], volumes: Vec<record::Volume>) {
    let (mounts, is_shared) = (&spec.engine.mounts, |volume: &record::Volume| volume.mount.is_shared);
    let (shared, volumes): (Vec<_>, Vec<_>) = volumes.into_iter().partition(is_shared);
    let has_writable_bind =
        mounts.iter().any(|mount| mount.kind == "bind" && !mount.read_only && !DockerSocket::is_source_of(mount));
    let has_volume = !volumes.is_empty() || mounts.iter().any(|mount| mount.kind == "volume");
    let is_on_host = spec.network_mode == NetworkMode::Host;
    let has_completed = tasks.is_empty()
        && spec.restart != Default::default()
        && context.swarm.tasks_of(&member.swarm.id).any(|task| task.state() == "complete");
    member.kind = match () {
        () if spec.schedule.is_some() && !mode(&member.swarm).ends_with("Job") => Kind::Stateful,
        () if spec.job || has_completed => Kind::Finished,
        () if has_volume || has_writable_bind || is_on_host => Kind::Stateful,
        () => Kind::Stateless,
    };
    // swarm-cronjob sets the count for each run.
    let replicas = member.swarm.replicas().map(|replicas| if spec.schedule.is_some() { 0 } else { replicas });
    let is_tied = has_writable_bind || !volumes.is_empty() || has_host_ports(spec);
    member.tasks = Some(tasks.iter().map(|task| task.id.clone()).collect());
    member.record = Record {
        kind: member.kind,
        replicas,
        running: tasks.len(),
        nodes: tasks.iter().map(|task| task.node_id.clone()).collect(),
        is_pinned: is_tied && replicas.is_some() && !tasks.is_empty(),
        has_writable_bind,
        volumes,
        shared_targets: shared.into_iter().map(|volume| volume.mount.target).collect(),
        ..Record::default()
    };
}

fn mode(service: &Service) -> &str {
    let mut modes = service.spec["Mode"].as_object().into_iter().flatten();
    modes.find(|(_, mode)| mode.is_object()).map_or("Replicated", |(name, _)| name)
}

/// Whether clients reach its containers only at the addresses of their own hosts.
pub fn has_host_ports(spec: &ServiceSpec) -> bool {
    let is_fixed = |port: &remuda_api::spec::PortSpec| port.mode == PublishMode::Host && port.published.is_some();
    spec.network_mode == NetworkMode::Host || spec.ports.iter().any(is_fixed)
}

/// Only a service that has converged shows where its data is, and that it can become healthy.
fn check_tasks(context: Context, member: &Member, spec: &ServiceSpec, stack: &mut Stack) {
    let Record { replicas, running, .. } = member.record;
    let is_wanted = |task: &&Task| matches!(task.desired_state.as_str(), "running" | "ready" | "complete");
    let unfinished = context.swarm.tasks_of(&member.swarm.id).filter(is_wanted).filter(|task| task.is_active()).count();
    let newest = context.swarm.tasks_of(&member.swarm.id).max_by_key(|task| text(&task.status["Timestamp"]));
    let has_failed = newest.is_some_and(|task| matches!(task.state(), "failed" | "rejected" | "pending"));
    let update = text(&member.swarm.update_status["State"]);
    if member.kind == Kind::Finished || spec.schedule.is_some() {
        if unfinished > 0 {
            stack.block(member, "it is a job that is running: wait until it has finished");
        } else if member.kind == Kind::Finished && has_failed {
            stack.block(member, "it is a job that has failed, and would count as completed: run it again or remove it");
        }
    } else if matches!(update, "updating" | "paused" | "rollback_started" | "rollback_paused") {
        stack.block(member, format!("its update is in the state `{update}`: finish it or roll it back"));
    } else if running as u64 != replicas.unwrap_or(unfinished as u64) {
        let wanted = replicas.unwrap_or(unfinished as u64);
        stack
            .block(member, format!("{running} of {wanted} tasks are running: wait for it, repair it or scale it down"));
    }
}

fn check_hosts(context: Context, member: &Member, stack: &mut Stack) {
    let Some(fleet) = context.fleet else { return };
    for node in &member.record.nodes {
        let name = context.host(node);
        match fleet.nodes.get(node) {
            None => stack.block(member, format!("node {name} has no agent that answers: run `remuda join` there")),
            Some((host, _)) if host.state != HostState::Ready || host.availability != Availability::Active => {
                if member.kind == Kind::Stateful || member.record.is_pinned {
                    stack.block(member, format!("it must stay on host {name}, which is not ready and active"));
                }
            }
            Some(_) => {}
        }
    }
}

/// A host's engine does not know the fleet's services. The setting, unlike a change of the spec, also applies when the
/// user deploys the original file.
fn check_socket(context: Context, member: &Member, spec: &ServiceSpec, stack: &mut Stack) {
    if !spec.engine.mounts.iter().any(DockerSocket::is_source_of) {
        return;
    }
    let needs_manager = spec.constraints.iter().any(|it| it.key == ROLE && it.equal == (it.value == "manager"));
    let watches = needs_manager || proxy::discovers_backends(&member.swarm);
    let fix = "it watches Swarm through the engine's socket: run `remuda env set docker_socket=read-only` first";
    match context.fleet.map(|fleet| fleet.has_read_only_socket) {
        Some(true) => stack.differs(
            member,
            "its Docker socket becomes the fleet's read-only Swarm API, unless it is known to need its host's engine",
        ),
        Some(false) if watches => stack.block(member, fix),
        None if watches => stack.differs(member, fix),
        _ => stack.differs(member, "its Docker socket shows the containers of its host, but not the fleet's services"),
    }
}

fn differences(member: &Member, spec: &ServiceSpec, stack: &mut Stack) {
    let is_unchecked = spec.healthcheck.is_none() && spec.ports.iter().any(|port| port.published.is_some());
    let all = [
        (member.kind == Kind::Finished, "it has run, so it is imported as completed; `remuda restart` runs it again"),
        (
            member.kind == Kind::Stateless && is_unchecked,
            "its spec has no health check, so its ports may switch before it is ready",
        ),
        (spec.ports.iter().any(|port| port.auto_publish), "a port without a fixed number gets a new one"),
        (
            !member.record.can_return_volumes(),
            "Swarm cannot give each task its volumes again, so `--undo` needs `--force`",
        ),
    ];
    all.iter().filter(|(applies, _)| *applies).for_each(|(_, how)| stack.differs(member, how));
}
