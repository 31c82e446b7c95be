//! The state as users see it: the resources of the REST API.

mod change;
mod containerless;
mod history;
mod ports;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::moment::rfc3339;
use remuda_api::resource::{Container, ContainerState, Health, Host, Port, Service, ServiceState, Stack};
use remuda_api::spec::{NetworkMode, PublishMode, ServiceMode, ServiceSpec, StackSpec};
use remuda_api::update::{Change, ChangeState};

use crate::placement::place;
use crate::rollouts::waiting;
use crate::state::{self, HostPort, Rest, State};
use crate::{health, volumes};

pub use change::revisions;
pub use history::history;
pub use ports::{current_port_error, failed_ports, port_error};

pub fn container(state: &State, container: &state::Container) -> Container {
    let status = container.status.clone().unwrap_or_default();
    let node = state.nodes.get(&container.node_id);
    let ip = container.ip.map(|ip| ip.to_string());
    let host_ip = || node.filter(|_| container.endpoint_id != 0).map(|node| node.facts.underlay_ip.clone());
    Container {
        name: state.public_name(container).into_owned(),
        stack: container.stack.clone(),
        service: container.service.clone(),
        host: node.map(|node| node.name.clone()),
        ip: ip.or_else(host_ip),
        state: shown_state(state, container),
        health: shown_health(state, container),
        reason: reason(state, container),
        pid: (status.pid != 0).then_some(status.pid),
        restarts: status.restarts,
        created: rfc3339(container.created_ms),
        started: Some(status.started).filter(|started| !started.is_empty()),
    }
}

/// What its host said last counts for nothing when that host is dead.
pub fn shown_state(state: &State, container: &state::Container) -> ContainerState {
    match state.is_down(container.node_id) && container.node_id != 0 && !container.is_done {
        true if waits_for_data(state, container) => ContainerState::Pending,
        true => ContainerState::Failed,
        false => container.state(),
    }
}

/// A container on a dead host is not running, so the last result of its health check does not make it healthy.
pub fn shown_health(state: &State, container: &state::Container) -> Health {
    match container.health() {
        Health::Healthy if shown_state(state, container) != container.state() => Health::Initializing,
        Health::Healthy if container.is_ejected() => Health::Unhealthy,
        health => health,
    }
}

/// Its host is lost, and nobody else has what it mounts.
fn waits_for_data(state: &State, container: &state::Container) -> bool {
    let service = state.services.get(&container.service_id);
    let pin = || service.and_then(|service| volumes::pin(state, service, container.seat).ok().flatten());
    container.is_wanted() && state.is_lost(container.node_id) && !container.pending_reason.is_empty() && pin().is_some()
}

/// Why it is pending, failed or unhealthy.
fn reason(state: &State, container: &state::Container) -> Option<String> {
    if container.is_done {
        return None;
    }
    if container.has_timed_out() {
        return Some(remuda_api::engine::JOB_TIMED_OUT.to_owned());
    }
    if container.node_id == 0 || !container.is_told() {
        return Some(container.pending_reason.clone()).filter(|reason| !reason.is_empty());
    }
    if waits_for_data(state, container) {
        return Some(container.pending_reason.clone());
    }
    if shown_state(state, container) == ContainerState::Failed && container.state() != ContainerState::Failed {
        return Some(why_stranded(state, container));
    }
    if let Some(ejection) = container.ejection.as_ref().filter(|ejection| ejection.is_active) {
        return Some(format!("ejected: {}", ejection.reason));
    }
    if let Some(why) = health::reason(state, container) {
        return Some(why);
    }
    let said = container.status.as_ref().map(|status| status.reason.clone()).unwrap_or_default();
    let is_well = container.state() == ContainerState::Running && container.health() != Health::Unhealthy;
    if !said.is_empty() && !is_well {
        return Some(said);
    }
    let host = state.nodes.get(&container.node_id)?;
    let live = state.live.get(&container.node_id)?;
    let problem = live.problems.first().filter(|_| container.state() == ContainerState::Starting)?;
    Some(format!("{}: {problem}", host.name))
}

/// Of a container whose host is dead: why it is still there.
fn why_stranded(state: &State, container: &state::Container) -> String {
    let host = state.nodes.get(&container.node_id).map(|node| node.name.clone()).unwrap_or_default();
    let live = state.live.get(&container.node_id).cloned().unwrap_or_default();
    let why = match (container.pinned_node, live.is_lost) {
        (0, true) => container.pending_reason.clone(),
        (0, false) => live.reason,
        _ => "it cannot run on another host".into(),
    };
    if why.is_empty() { format!("its host {host} is dead") } else { format!("its host {host} is dead: {why}") }
}

pub fn service(state: &State, service: &state::Service) -> Service {
    if !service.spec.has_containers() {
        return containerless::service(state, service);
    }
    let containers: Vec<_> = state.containers_of(service.id).filter(|container| counts(state, container)).collect();
    let wanted = containers.iter().filter(|container| container.is_wanted());
    let count = |test: &dyn Fn(&state::Container) -> bool| wanted.clone().filter(|c| test(c)).count() as u32;
    let behind = count(&|container| !container.is_current(service) && service.spec.schedule.is_none());
    let change = change::of(state, service, &containers);
    let (desired, port_error) = (desired(state, service), port_error(state, service));
    let (mut running, mut healthy, mut unhealthy) = (0, 0, Vec::new());
    for container in wanted.clone() {
        let is_running = shown_state(state, container) == ContainerState::Running;
        running += u32::from(is_running);
        match shown_health(state, container) {
            Health::Healthy => healthy += u32::from(is_running),
            _ => unhealthy.push(container),
        }
    }
    let completed = count(&|container| container.is_done);
    let has_failed = |c: &state::Container| {
        c.health() == Health::Unhealthy || c.verdict.was_healthy || shown_state(state, c) == ContainerState::Failed
    };
    Service {
        name: service.name.clone(),
        stack: service.stack.clone(),
        kind: if service.sidekick_of == 0 { service.spec.kind() } else { "sidekick" }.into(),
        vip: service.vip.map(|vip| vip.to_string()),
        ports: ports(&service.spec),
        desired,
        running,
        healthy,
        completed: service.spec.job.then_some(completed),
        state: match &change {
            _ if service.removing => ServiceState::Removing,
            _ if service.rest.is_some() => ServiceState::Inactive,
            Some(Change { state: ChangeState::RollingBack, .. }) => ServiceState::RollingBack,
            Some(Change { state: ChangeState::Paused, .. }) => ServiceState::Paused,
            Some(Change { state: ChangeState::Upgraded, .. }) => ServiceState::Upgraded,
            Some(Change { state: ChangeState::Updating, .. }) => ServiceState::Updating,
            _ if behind > 0 => ServiceState::Updating,
            _ => ServiceState::Active,
        },
        image: service.spec.image.clone(),
        generation: service.generation,
        health: match healthy + completed {
            well if well >= desired => Health::Healthy,
            0 if count(&has_failed) > 0 => Health::Unhealthy,
            _ => Health::Initializing,
        },
        reason: match service.rest {
            Some(rest) => Some(why_resting(service, rest)),
            None => unhealthy
                .iter()
                .find_map(|c| reason(state, c))
                .or_else(|| port_error.clone())
                .or_else(|| waiting::pulling(state, service))
                .or_else(|| crate::traffic::port_handover::reason(service).map(str::to_owned))
                .or_else(|| contended(state, service))
                .or_else(|| crate::scaling::view::reason(service)),
        },
        change,
        labels: crate::imported::labels(service),
        scaling: crate::scaling::view::summary(service),
        anonymous_volumes: volumes::anonymous::targets(state, service),
        port_handover: service.port_handover,
        port_error,
    }
}

/// A global service counts only the hosts that are up, as in Swarm. Its sidekicks do the same.
fn counts(state: &State, container: &state::Container) -> bool {
    let primary = state.containers.get(&container.beside).map_or(container, |primary| primary);
    container.is_done || !state.is_down(primary.pinned_node)
}

/// A port it publishes on every host that a program of some host listens on as well, since after it was accepted.
fn contended(state: &State, service: &state::Service) -> Option<String> {
    let published = service
        .spec
        .ports
        .iter()
        .filter(|port| port.mode == PublishMode::Ingress && port.host_ip.is_none())
        .filter_map(HostPort::of);
    let published: Vec<HostPort> = published.collect();
    let uses_host_network = |c: &state::Container| {
        state.services.get(&c.service_id).is_some_and(|service| service.spec.network_mode == NetworkMode::Host)
    };
    state.nodes.values().filter(|_| !published.is_empty()).find_map(|node| {
        let (port, holder) = place::listening(&node.facts).into_iter().find(|(port, _)| published.contains(port))?;
        // That may well be one of ours.
        let is_ours = state.containers.values().any(|c| c.node_id == node.id && uses_host_network(c));
        let words = format!(
            "port {port} is also in use by {holder} on {}: external clients reach this service instead of that \
             process",
            node.name
        );
        (!is_ours).then_some(words)
    })
}

fn why_resting(service: &state::Service, rest: Rest) -> String {
    let why = match rest {
        Rest::NotStarted => "not started yet (start_on_create: false)",
        Rest::Stopped => "stopped manually",
    };
    format!("{why}: start it with `remuda start {}`", service.path())
}

/// What a stack's file does not change, one line each.
pub fn resting(state: &State, stack: &str) -> Vec<String> {
    let line = |service: &Arc<state::Service>| {
        let why = why_resting(service, service.rest?);
        Some(format!("service {} will not run because it is {why}", service.name))
    };
    state.services_of(stack).filter(|service| !service.removing).filter_map(line).collect()
}

fn desired(state: &State, service: &state::Service) -> u32 {
    match service.is_global() {
        _ if !service.is_active() => 0,
        true => state.containers_of(service.id).filter(|c| c.is_wanted() && counts(state, c)).count() as u32,
        false if service.sidekick_of != 0 => {
            let absent = state.containers_of(service.id).filter(|c| c.is_wanted() && !counts(state, c)).count();
            service.wanted().saturating_sub(absent as u32)
        }
        false => service.wanted(),
    }
}

fn ports(spec: &ServiceSpec) -> Vec<Port> {
    let view = |port: &remuda_api::spec::PortSpec| Port {
        published: port.published,
        target: port.target,
        protocol: port.protocol,
        mode: port.mode,
        host_ip: port.host_ip.clone(),
    };
    spec.ports.iter().map(view).collect()
}

/// The spec as accepted, with the declared scale filled in.
pub fn spec(service: &state::Service) -> ServiceSpec {
    let mode = match service.spec.mode {
        ServiceMode::Replicated { .. } => ServiceMode::Replicated { replicas: Some(service.scale) },
        ServiceMode::Global => ServiceMode::Global,
    };
    ServiceSpec { mode, ..service.spec.clone() }
}

/// Everything declared of a stack, as a wish; None = there is none of this name.
pub fn stack_spec(state: &State, name: &str) -> Option<StackSpec> {
    let stack = state.stacks.get(name)?;
    let living = state.services_of(name).filter(|service| !service.removing);
    Some(StackSpec {
        name: name.to_owned(),
        services: living.map(|service| (service.name.clone(), spec(service))).collect(),
        networks: stack.networks.clone(),
        volumes: stack.volumes.clone(),
        // Services name the very secrets and configs they find.
        ..StackSpec::default()
    })
}

pub fn stack(state: &State, stack: &state::Stack) -> Stack {
    let services: Vec<Service> = state.services_of(&stack.name).map(|held| service(state, held)).collect();
    let sum = |of: fn(&Service) -> u32| services.iter().map(of).sum();
    let all = |wanted| !services.is_empty() && services.iter().all(|service| service.state == wanted);
    let any = |wanted| services.iter().any(|service| service.state == wanted);
    Stack {
        name: stack.name.clone(),
        services: services.len() as u32,
        desired: sum(|service| service.desired),
        running: sum(|service| service.running),
        healthy: sum(|service| service.healthy),
        state: match () {
            () if all(ServiceState::Removing) => ServiceState::Removing,
            () if all(ServiceState::Inactive) => ServiceState::Inactive,
            () if any(ServiceState::Paused) => ServiceState::Paused,
            () if any(ServiceState::RollingBack) => ServiceState::RollingBack,
            () if any(ServiceState::Updating) || any(ServiceState::Removing) => ServiceState::Updating,
            () if any(ServiceState::Upgraded) => ServiceState::Upgraded,
            () => ServiceState::Active,
        },
        generation: stack_index(state, &stack.name),
    }
}

/// The revision that last changed anything of a stack; 0 = there is none of this name.
pub fn stack_index(state: &State, name: &str) -> u64 {
    let stack = state.stacks.get(name).map(|stack| stack.generation);
    stack.into_iter().chain(state.services_of(name).map(|service| service.generation)).max().unwrap_or(0)
}

/// All hosts, by name.
pub fn hosts(state: &State) -> Vec<Host> {
    let mut counts: BTreeMap<u32, u32> = BTreeMap::new();
    state.containers.values().for_each(|container| *counts.entry(container.node_id).or_default() += 1);
    let count = |id: &u32| counts.get(id).copied().unwrap_or(0);
    let penalizing: Vec<_> = state.services.values().filter(|service| !service.penalties.is_empty()).collect();
    let view = |node: &Arc<state::Node>| host_with(state, node, count(&node.id), penalizing.iter().copied());
    let mut hosts: Vec<Host> = state.nodes.values().map(view).collect();
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    hosts
}

pub fn host(state: &State, node: &state::Node) -> Host {
    let containers = state.containers.values().filter(|container| container.node_id == node.id).count();
    host_with(state, node, containers as u32, state.services.values())
}

/// `services` must include those that have a penalty for the host.
fn host_with<'a>(
    state: &State,
    node: &state::Node,
    containers: u32,
    services: impl Iterator<Item = &'a Arc<state::Service>>,
) -> Host {
    let live = state.live.get(&node.id).cloned().unwrap_or_default();
    let penalized = services.filter(|s| s.penalties.get(&node.id).is_some_and(|one| one.is_confirmed));
    let penalties = penalized.map(|service| format!("containers of {} keep failing on this host", service.path()));
    Host {
        name: node.name.clone(),
        node_id: node.id,
        underlay_ip: node.facts.underlay_ip.clone(),
        cidrs: node.blocks.iter().map(ToString::to_string).collect(),
        state: live.state,
        availability: node.availability,
        labels: node.labels.clone(),
        cpu: node.facts.cpu_milli as f64 / 1000.0,
        memory: node.facts.memory_bytes,
        containers,
        generation: live.generation,
        version: node.facts.product_version.clone(),
        engine: Some(node.facts.engine.clone()).filter(|engine| !engine.is_empty()),
        reason: Some(live.reason).filter(|reason| !reason.is_empty()),
        problems: live.problems.into_iter().chain(live.rejected_address).chain(penalties).collect(),
        is_manager: node.facts.is_manager,
        manager_status: None,
        disks: Vec::new(),
        conditions: [crate::encryption::condition(state, node), live.tunnel_fault, live.tunnel_warning]
            .into_iter()
            .flatten()
            .collect(),
        path: crate::encryption::host_path(state, node).or_else(|| crate::network::native::host_path(state, node)),
    }
}
