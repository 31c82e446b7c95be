//! What a host is told of a container that it runs.

use std::collections::BTreeMap;

use remuda_api::assignment::{Container, ServicePort};
use remuda_api::engine::EngineSpec;
use remuda_api::spec::{NetworkMode, PortSpec, PublishMode, RestartPolicy, RuntimeKind, ServiceSpec};

use super::{attachments, full_network};
use crate::access::identity;
use crate::replicas::sidekicks;
use crate::replicas::templates::Expander;
use crate::state::{self, Stage, State, replica_name};
use crate::{blobs, volumes};

/// One of Docker's default capabilities. Agents drop it unless the assignment adds it.
const NET_RAW: &str = "NET_RAW";

/// The record of a container on its own host.
pub(crate) fn told(state: &State, container: &state::Container) -> Option<Container> {
    let current = state.services.get(&container.service_id)?;
    let service = current.as_of(container.spec_revision);
    let service = service.as_ref();
    let mut body = body_at(state, service, container.seat);
    // Every proxy drains for the time in the current settings, whatever its revision.
    if service.stack == remuda_api::ingress::STACK {
        body.stop_grace_ms = current.spec.stop_grace_ms;
    }
    // A database that it needs may still be moving.
    if current.is_importing() {
        body.restart_max_attempts = None;
    }
    if let Some(expander) = Expander::of(state, service, &service.spec, container) {
        expand(&mut body, &expander);
    }
    if let Some(engine) = &mut body.engine {
        volumes::identity::require(state, container.node_id, &mut engine.mounts);
        volumes::unnamed::hosts::require(state, container, &mut engine.mounts);
        engine.pre_start.retain(|hook| hook.per_replica || container.runs_pre_start);
        // The service's image is pinned, and may come from the server.
        engine.pre_start.iter_mut().filter(|hook| hook.image == body.image).for_each(|hook| hook.image.clear());
    }
    if container.runtime == RuntimeKind::Docker && has_net_raw(state, service) {
        body.engine.get_or_insert_default().cap_add.push(NET_RAW.into());
    }
    Some(Container {
        name: container.name.clone(),
        endpoint_id: container.endpoint_id,
        ip: container.ip.map(|ip| ip.to_string()).unwrap_or_default(),
        runtime: container.runtime.name().into(),
        hostname: if body.hostname.is_empty() {
            replica_name(&container.name).to_owned()
        } else {
            body.hostname.clone()
        },
        replica: container.replica(),
        spec_revision: container.program(),
        trial: container.trial.as_ref().map(|trial| Box::new(trial.tests.clone())),
        // What did its work stays for who asks for its log, and is not started again, whatever becomes of it there.
        stop: container.stage == Stage::Stopping || container.is_done || container.has_timed_out(),
        keep: container.is_kept || container.is_done || container.has_timed_out(),
        beside: container.beside.clone(),
        has_sidekicks: container.runtime == RuntimeKind::Docker && !service.spec.sidekicks.is_empty(),
        drain_ms: if container.drains { service.spec.drain_timeout_ms } else { 0 },
        dns_ttl_s: service.spec.dns.ttl_s.unwrap_or_default(),
        links: service.spec.links.iter().map(|link| super::link(service, link)).collect(),
        ..body
    })
}

fn expand(body: &mut Container, expander: &Expander) {
    expander.expand(&mut body.hostname);
    body.environment.iter_mut().for_each(|pair| expander.expand_value(pair));
    for mount in body.engine.iter_mut().flat_map(|engine| &mut engine.mounts) {
        expander.expand(&mut mount.source);
        expander.expand(&mut mount.target);
        mount.driver_options.iter_mut().for_each(|pair| expander.expand_value(pair));
    }
}

/// Whether a container gets `NET_RAW` without asking. On the overlay the dataplane drops spoofed packets, but in the
/// host's network namespace nothing does.
fn has_net_raw(state: &State, service: &state::Service) -> bool {
    let owner =
        if service.spec.network_mode == NetworkMode::Shared { sidekicks::primary(state, service) } else { service };
    // The primary's container can be of any kept revision.
    let past = owner.history.iter().filter(|_| owner.id != service.id).map(|revision| &revision.spec);
    let is_on_host = past.chain([&owner.spec]).any(|spec| spec.network_mode == NetworkMode::Host);
    let mut listed = service.spec.engine.cap_add.iter().chain(&service.spec.engine.cap_drop);
    let is_decided =
        listed.any(|name| [NET_RAW, "ALL"].contains(&name.to_ascii_uppercase().trim_start_matches("CAP_")));
    service.allows_net_raw && state.fleet.settings.host_access && !is_on_host && !is_decided
}

/// The host name that the spec gives a container, with its domain name. Empty if the spec has none.
pub(super) fn host_name(state: &State, container: &state::Container) -> String {
    let Some(service) = state.services.get(&container.service_id) else { return String::new() };
    let spec = service.spec_as_of(container.spec_revision);
    let Some(mut name) = spec.hostname.clone() else { return String::new() };
    if let Some(expander) = Expander::of(state, service, spec, container) {
        expander.expand(&mut name);
    }
    match spec.engine.domainname.as_str() {
        "" => name,
        domain => format!("{name}.{domain}"),
    }
}

/// What every container of a service is made of, but for its runtime, which is each container's own. Two services with
/// equal bodies and runtimes need no restart between them.
pub fn body(state: &State, service: &state::Service) -> Container {
    let mut body = body_at(state, service, 0);
    // Templates stay unexpanded here, so the same text must compare differently once it is a template.
    if service.spec.templates {
        body.labels.push("remuda.templates=true".into());
    }
    body
}

/// With the volumes of this seat.
fn body_at(state: &State, service: &state::Service, seat: u32) -> Container {
    let spec = &service.spec;
    let networks: Vec<(String, bool)> =
        attachments(service).map(|(name, _)| full_network(state, &service.stack, &name)).collect();
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    Container {
        stack: service.stack.clone(),
        service: service.name.clone(),
        network_mode: network_mode(spec.network_mode).into(),
        image: text(&spec.image),
        image_digest: text(&spec.image_digest),
        image_is_pushed: spec.image_is_pushed,
        link_local: spec.traffic.link_local,
        entrypoint: spec.entrypoint.clone().unwrap_or_default(),
        command: spec.command.clone().unwrap_or_default(),
        environment: pairs(&spec.environment).into_iter().chain(identity::variables(spec)).collect(),
        labels: pairs(&spec.labels),
        user: text(&spec.user),
        working_dir: text(&spec.working_dir),
        hostname: text(&spec.hostname),
        limit_cpu_milli: spec.resources.limit_cpu_milli,
        limit_memory_bytes: spec.resources.limit_memory_bytes,
        limit_pids: spec.resources.limit_pids,
        stop_grace_ms: spec.stop_grace_ms,
        stop_signal: text(&spec.stop_signal),
        restart: restart(spec.restart).into(),
        health_command: spec.healthcheck.clone(),
        internal: networks.iter().all(|(_, internal)| *internal),
        networks: networks.into_iter().map(|(name, _)| name).collect(),
        host_ports: host_ports(spec),
        engine: engine(state, service, seat),
        restart_delay_ms: spec.restart_limits.delay_ms,
        restart_max_attempts: spec.restart_limits.max_attempts,
        restart_window_ms: spec.restart_limits.window_ms,
        files: [blobs::files(spec), identity::files(service)].concat(),
        stop_after_ms: spec.on_partition.stop_after_ms().unwrap_or_default(),
        ..Container::default()
    }
}

/// What is asked of the engine; None = nothing.
fn engine(state: &State, service: &state::Service, seat: u32) -> Option<EngineSpec> {
    let asked = &service.spec.engine;
    (*asked != EngineSpec::default())
        .then(|| EngineSpec { mounts: volumes::told(state, service, seat), ..asked.clone() })
}

fn host_ports(spec: &ServiceSpec) -> Vec<ServicePort> {
    let host = spec.ports.iter().filter(|port| port.mode == PublishMode::Host && port.published.is_some());
    // Without what is for names alone: who changes that restarts no container.
    host.map(|port| super::port(&PortSpec { name: None, app_protocol: None, ..port.clone() }, 0)).collect()
}

fn network_mode(mode: NetworkMode) -> &'static str {
    match mode {
        NetworkMode::Managed => "managed",
        NetworkMode::Host => "host",
        NetworkMode::None => "none",
        NetworkMode::Shared => "shared",
    }
}

fn restart(policy: RestartPolicy) -> &'static str {
    match policy {
        RestartPolicy::Always => "always",
        RestartPolicy::OnFailure => "on-failure",
        RestartPolicy::Never => "never",
    }
}

fn pairs(map: &BTreeMap<String, String>) -> Vec<String> {
    map.iter().map(|(key, value)| format!("{key}={value}")).collect()
}
