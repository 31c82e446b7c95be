//! What this host runs.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::{Assignment, Container};
use remuda_api::dns::TTL_DEFAULT_S;
use remuda_api::spec::RestartLimits;

use super::check::{Checker, Name, Record};
use super::checks;
use super::{DesiredUnit, Restart};
use crate::action::{HostConfig, Plug, UnitSpec, in_prefix};

/// What a unit that says nothing is told to stop with.
const STOP_SIGNAL: &str = "SIGTERM";

pub(super) fn units(assignment: &Assignment, host: &HostConfig, check: &mut Checker) -> BTreeMap<String, DesiredUnit> {
    let primaries: BTreeSet<&String> = assignment.containers.iter().map(|container| &container.beside).collect();
    let units = assignment.containers.iter().map(|container| {
        let mut at = check.record(Name::Of("container", &container.name));
        let mut unit = unit(container, host, &mut at);
        // An older server does not mark primaries.
        unit.spec.needs_holder |= primaries.contains(&container.name);
        (container.name.clone(), unit)
    });
    units.collect()
}

fn plug(container: &Container, ip: std::net::Ipv4Addr, host: &HostConfig, at: &mut Record) -> Plug {
    Plug {
        name: container.name.clone(),
        endpoint_id: at.endpoint_id("endpoint_id", container.endpoint_id),
        ip,
        ip6: host.prefix6.map(|prefix| in_prefix(prefix, ip)),
        mtu: host.endpoint_mtu,
        has_full_mtu: host.routes_natively,
        is_per_packet: false,
        no_egress: container.internal || host.no_egress,
        link_local: container.link_local,
        reaches_api: container.files.iter().any(|file| file.blob.starts_with(remuda_api::login::identity::BLOB_PREFIX)),
    }
}

fn unit(container: &Container, host: &HostConfig, at: &mut Record) -> DesiredUnit {
    at.label("name", &container.name);
    let modes = [("managed", true), ("host", false), ("none", false), ("shared", false)];
    let is_managed = at.word("network_mode", &container.network_mode, &modes, false);
    let ip = is_managed.then(|| at.ip("ip", &container.ip));
    let plug = ip.map(|ip| plug(container, ip, host, at));
    if container.network_mode == "shared" {
        at.label("beside", &container.beside);
    }
    if let Some(command) = &container.health_command {
        checks::command(command, at);
    }
    let restarts = [("always", Restart::Always), ("on-failure", Restart::OnFailure), ("never", Restart::Never)];
    DesiredUnit {
        plug,
        stop: container.stop,
        keep: container.stop && container.keep,
        stop_signal: stop_signal(container),
        grace_ms: container.stop_grace_ms,
        drain_ms: container.drain_ms,
        dns_ttl_s: container.dns_ttl_s.max(TTL_DEFAULT_S),
        restart: at.word("restart", or_else(&container.restart, "always").as_str(), &restarts, Restart::Always),
        limits: RestartLimits {
            delay_ms: container.restart_delay_ms,
            max_attempts: container.restart_max_attempts,
            window_ms: container.restart_window_ms,
        },
        health_command: container.health_command.clone(),
        stop_after_ms: container.stop_after_ms,
        spec: UnitSpec {
            ip,
            host_ip: (container.network_mode != "none").then_some(host.overlay_ip),
            dns_ip: host.dns_ip,
            runtime: runtime(container, at),
            ..unit_spec(container)
        },
    }
}

/// What a runtime needs to create the container, without any address.
pub fn unit_spec(container: &Container) -> UnitSpec {
    UnitSpec {
        name: container.name.clone(),
        spec_revision: container.spec_revision,
        runtime: container.runtime.clone(),
        image: remuda_api::image::pinned(&container.image, &container.image_digest, container.image_is_pushed),
        entrypoint: container.entrypoint.clone(),
        command: container.command.clone(),
        environment: container.environment.clone(),
        user: container.user.clone(),
        working_dir: container.working_dir.clone(),
        hostname: or_else(&container.hostname, &container.name),
        network_mode: container.network_mode.clone(),
        beside: container.beside.clone(),
        ip: None,
        host_ip: None,
        dns_ip: std::net::Ipv4Addr::UNSPECIFIED,
        dns_search: container.engine.as_ref().map(|engine| engine.dns_search.clone()).unwrap_or_default(),
        limit_cpu_milli: container.limit_cpu_milli,
        limit_memory_bytes: container.limit_memory_bytes,
        limit_pids: container.limit_pids,
        labels: container.labels.clone(),
        stack: container.stack.clone(),
        service: container.service.clone(),
        engine: container.engine.clone().unwrap_or_default(),
        stop_signal: container.stop_signal.clone(),
        stop_grace_ms: container.stop_grace_ms,
        has_health_command: container.health_command.is_some(),
        needs_holder: container.has_sidekicks,
        files: container.files.clone(),
    }
}

/// An image may have one of its own, which its engine knows.
fn stop_signal(container: &Container) -> String {
    let otherwise = if container.runtime == "docker" { "" } else { STOP_SIGNAL };
    or_else(&container.stop_signal, otherwise)
}

fn runtime(container: &Container, at: &mut Record) -> String {
    at.word("runtime", &container.runtime, &[("process", ()), ("docker", ())], ());
    let runs_nothing = container.entrypoint.is_empty() && container.command.is_empty();
    if container.runtime == "process" && runs_nothing {
        at.problem("command", "is empty: runtime `process` requires a command");
    }
    if let Some(bad) = container.environment.iter().find(|pair| !pair.contains('=')) {
        at.problem("environment", format!("contains {bad:?}: expected KEY=value"));
    }
    container.runtime.clone()
}

fn or_else(text: &str, otherwise: &str) -> String {
    if text.is_empty() { otherwise } else { text }.to_owned()
}
