//! One service: [`read`]. Groups of keys have files of their own.

use remuda_api::blob::BlobKind;
use remuda_api::engine::EngineSpec;

use remuda_api::spec::{NetworkMode, RestartPolicy, RuntimeKind, ServiceSpec};

use crate::container::build::{self, Build};
use crate::container::{engine, resources};
use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::limits::ATTEMPTS_MAX;
use crate::document::report::Report;
use crate::document::sources::Dialect;
use crate::document::value::Value;
use crate::health::health_command;
use crate::network::{links, networks, ports};
use crate::project::format::Format;
use crate::scheduling::{depends_on, deploy, sidekicks};
use crate::stack::extension;
use crate::storage::{blobs, volumes, volumes_from};
use crate::variables::{env_file, environment};
use crate::{keys, plain};

const RESTARTS: &[(&str, RestartPolicy)] = &[
    ("always", RestartPolicy::Always),
    ("unless-stopped", RestartPolicy::Always),
    ("on-failure", RestartPolicy::OnFailure),
    ("no", RestartPolicy::Never),
    ("none", RestartPolicy::Never),
    ("any", RestartPolicy::Always),
];

/// The service under `field`; problems go to the report, and build instructions to `builds`.
pub(crate) fn read(field: &Field, format: Format, builds: &mut Vec<Build>, context: &mut Context) -> ServiceSpec {
    let mut service = ServiceSpec::default();
    if matches!(field.node.value, Value::Null) {
        field.problem_at_key(format!("expected {}, found nothing", keys::SERVICE.expected), &mut context.report);
        return service;
    }
    let table = match format {
        Format::V1 => &keys::SERVICE_V1,
        Format::Sections => &keys::SERVICE,
    };
    let mut entries = keys::acted(field, table, &mut context.report);
    drop_overridden(&mut entries, context);
    context.mounted.clear();
    let volumes_before = context.references.volumes.len();
    for entry in &entries {
        read_key(entry, field.key(), &mut service, context);
    }
    for entry in field.members().iter().filter(|entry| entry.key() == "x-remuda") {
        extension::read(entry, field.key(), &mut service, context);
    }
    read_together(field, &entries, &mut service, context);
    if let Some(entry) = entries.iter().find(|entry| entry.key() == "volume_driver") {
        let driver = volumes::read_driver(entry, &mut context.report);
        for volume in &mut context.references.volumes[volumes_before..] {
            volume.driver.clone_from(&driver);
        }
    }
    let has = |key: &str| entries.iter().any(|entry| entry.key() == key);
    if !has("restart") && field.node.get("deploy").and_then(|deploy| deploy.get("restart_policy")).is_none() {
        context.references.without_restart.insert(field.key().to_owned());
    }
    match entries.iter().find(|entry| entry.key() == "build") {
        Some(entry) if service.runtime == Some(RuntimeKind::Process) => {
            keys::not_yet(entry.key_place(), "build", "the `process` runtime runs no image", &mut context.report);
        }
        Some(entry) => builds.push(build::read(entry, field, &mut service, context)),
        None => {}
    }
    if matches!(field.node.value, Value::Map(_)) {
        check_whole(field, &entries, &service, context);
    }
    service
}

/// Removes keys that Docker does not read because of another key of the service.
fn drop_overridden(entries: &mut Vec<Field>, context: &mut Context) {
    let is_empty = |entry: &Field| match &entry.node.value {
        Value::List(items) => items.is_empty(),
        Value::Map(members) => members.is_empty(),
        value => entry.node.is_blank() || matches!(value, Value::Null),
    };
    let has = |key: &str| entries.iter().any(|entry| entry.key() == key && !is_empty(entry));
    let (has_build, has_networks) = (entries.iter().any(|entry| entry.key() == "build"), has("networks"));
    entries.retain(|entry| match entry.key() {
        "image" => !(has_build && is_empty(entry)),
        "networks" => has_networks,
        "network_mode" if has_networks && context.dialect == Dialect::Swarm => {
            keys::not_yet(entry.key_place(), "network_mode", "Swarm uses `networks` instead", &mut context.report);
            false
        }
        _ => true,
    });
}

fn read_key(entry: &Field, name: &str, service: &mut ServiceSpec, context: &mut Context) {
    let report = &mut context.report;
    match entry.key() {
        "image" => service.image = engine::image::read_reference(entry, report),
        "labels" => service.labels = environment::read_labels(entry, context),
        "ports" => service.ports = ports::read(entry, name, context),
        "networks" => networks::read_attachments(entry, service, context),
        "network_mode" | "net" => {
            service.network_mode = read_network_mode(entry, name, context).unwrap_or_default();
        }
        "depends_on" => depends_on::read(entry, name, service, context),
        "deploy" => deploy::read(entry, service, context),
        "scale" => deploy::read_scale(entry, service, report),
        "restart" => read_restart(entry, service, context.dialect, report),
        "healthcheck" => {
            service.healthcheck = health_command::read(entry, &mut service.engine, context.dialect, report)
        }
        "links" => links::read(entry, name, context),
        "volumes_from" => volumes_from::read(entry, name, context),
        "secrets" => service.secrets = blobs::read_files(BlobKind::Secret, entry, context),
        "configs" => service.configs = blobs::read_files(BlobKind::Config, entry, context),
        "external_links" => links::read_external(entry, name, context),
        // Compose files are put together before; it is left where the Rancher file has it.
        "extends" => entry
            .problem_at_key("`extends` is not supported in rancher-compose.yml: move it to the Compose file", report),
        // With all ports at hand.
        "expose" => {}
        _ if plain::read("", entry, service, context) => {}
        _ => engine::read(entry, &mut service.engine, context),
    }
}

/// Keys whose meaning depends on others, in whatever order they are written.
fn read_together(field: &Field, entries: &[Field], service: &mut ServiceSpec, context: &mut Context) {
    for entry in entries {
        match entry.key() {
            // A policy under `deploy` wins over `restart`, what is written in the file over what it names.
            "deploy" => deploy::read_restart_policy(entry, service, &mut context.report),
            "expose" => {
                let (mut unreachable, is_reachable) = (Vec::new(), service.network_mode.is_reachable());
                let ports = if is_reachable { &mut service.ports } else { &mut unreachable };
                ports::read_exposed(entry, ports, context);
            }
            "container_name" => networks::read_container_name(entry, field.key(), service, context),
            "env_file" => {
                for (name, value) in env_file::read(entry, context) {
                    service.environment.entry(name).or_insert(value);
                }
            }
            "label_file" => {
                for (name, value) in env_file::read_labels(entry, context) {
                    service.labels.entry(name).or_insert(value);
                }
            }
            _ => {}
        }
    }
    deploy::check_job(entries, service, &mut context.report);
    resources::read(entries, service, &mut context.report);
    let is_empty = |words: &Option<Vec<String>>| words.as_ref().is_some_and(Vec::is_empty);
    service.engine.clear_entrypoint = is_empty(&service.entrypoint);
    service.engine.clear_command = is_empty(&service.command);
    if runs_as_process(field, entries, service) {
        leave_no_engine(entries, service, context);
    }
}

/// Runs as a process of the host whatever the fleet offers: it says so, or has no image.
fn runs_as_process(field: &Field, entries: &[Field], service: &ServiceSpec) -> bool {
    let has = |key: &str| entries.iter().any(|entry| entry.key() == key);
    match service.runtime {
        Some(RuntimeKind::Docker) => false,
        Some(RuntimeKind::Process) => true,
        None => !has("image") && field.node.get("build").is_none() && (has("command") || has("entrypoint")),
    }
}

/// Refuses keys that need an engine; what merely says what an engine would leave out means nothing.
fn leave_no_engine(entries: &[Field], service: &mut ServiceSpec, context: &mut Context) {
    for entry in entries {
        let mut alone = ServiceSpec::default();
        let mounted = std::mem::take(&mut context.mounted);
        match plain::rows().find(|row| row.path == entry.key() && row.field.starts_with("engine.")) {
            // Like the memory limits, `cpuset` and `cpu_shares` are accepted without an engine.
            Some(row) if !row.key.starts_with("cpu") => (row.read)(entry, &mut alone, context),
            _ => engine::read(entry, &mut alone.engine, context),
        }
        context.mounted = mounted;
        if alone.engine != EngineSpec::default() {
            engine::report_lack(entry, &mut context.report);
        }
    }
    service.engine = EngineSpec::default();
}

fn read_network_mode(entry: &Field, name: &str, context: &mut Context) -> Option<NetworkMode> {
    let expected = "`bridge` (the overlay network, which is the default), `host`, `none` or `service:NAME`";
    let mode = entry.text(expected, &mut context.report)?;
    match mode {
        "bridge" | "default" | "managed" => Some(NetworkMode::Managed),
        "host" => Some(NetworkMode::Host),
        "none" => Some(NetworkMode::None),
        _ => {
            // Compose 1 calls a service a container.
            let Some(primary) = mode.strip_prefix("service:").or_else(|| mode.strip_prefix("container:")) else {
                if context.dialect == Dialect::Swarm {
                    let meaning = "to join a network, use `networks:`";
                    keys::not_yet(entry.place(), "network_mode", meaning, &mut context.report);
                } else {
                    let advice = "joining a network by its name is not supported here, so use `networks:`";
                    entry.expected(&format!("{expected} ({advice})"), &mut context.report);
                }
                return None;
            };
            sidekicks::note(name, primary.trim(), entry.place(), context);
            Some(NetworkMode::Shared)
        }
    }
}

/// One of [`RESTARTS`]; `on-failure:3` tries three times, `on-failure:0` without end.
fn read_restart(entry: &Field, service: &mut ServiceSpec, dialect: Dialect, report: &mut Report) {
    if let Value::Text { text, .. } = &entry.node.value
        && let Some(count) = text.strip_prefix("on-failure:")
        && let Ok(attempts) = count.parse::<u32>()
        && attempts <= ATTEMPTS_MAX
    {
        service.restart = RestartPolicy::OnFailure;
        service.restart_limits.max_attempts = (attempts > 0).then_some(attempts);
        return;
    }
    let expected = "`always` or `unless-stopped` or `on-failure` or `no`";
    let Some(text) = entry.text(expected, report) else { return };
    match RESTARTS.iter().find(|(name, _)| *name == text) {
        Some((_, policy)) => service.restart = *policy,
        // Swarm does not read this key.
        None if dialect == Dialect::Swarm => {
            keys::not_yet(entry.place(), "restart", &format!("expected {expected}"), report);
        }
        None => entry.expected_to_deploy(expected, report),
    }
}

/// What must hold between the keys of one service.
fn check_whole(field: &Field, entries: &[Field], service: &ServiceSpec, context: &mut Context) {
    let (report, is_swarm) = (&mut context.report, context.dialect == Dialect::Swarm);
    let find = |key: &str| entries.iter().find(|entry| entry.key() == key);
    let has_program = find("command").is_some() || find("entrypoint").is_some();
    if find("image").is_none() && service.image.is_none() {
        let message = match service.runtime {
            Some(RuntimeKind::Docker) => "has no `image:`, which the `docker` runtime requires: add one",
            Some(RuntimeKind::Process) if has_program => "",
            None if has_program => "",
            // That has been refused, and the image may be there.
            _ if field.node.get("extends").is_some() => "",
            _ if field.node.get("provider").is_some() => "`provider` services are not supported: add an `image:`",
            _ => "has no `image:`: add one, or add a `command:` to run with the `process` runtime",
        };
        match message {
            "" => {}
            // `docker stack config` also prints a file that only overrides another.
            _ if is_swarm => report.deploy_problem(field.key_place(), message),
            _ => field.problem_at_key(message, report),
        }
    } else if service.runtime == Some(RuntimeKind::Process) && !has_program {
        let message = "has no `command:`, and the `process` runtime does not run images: add the host program to run";
        field.problem_at_key(message, report);
    }
    if service.network_mode != NetworkMode::Managed
        && let Some(networks) = find("networks").filter(|networks| !matches!(networks.node.value, Value::Null))
    {
        networks.problem_at_key("cannot be combined with this `network_mode`: keep one of them", report);
    }
    if let Some(ports) = find("ports").filter(|_| !service.ports.is_empty() && !service.network_mode.is_reachable()) {
        let message = match service.network_mode {
            NetworkMode::Shared => "this service shares the network of another service: move the ports to that service",
            _ => "a container with `network_mode: none` cannot have ports: remove one of the two keys",
        };
        report.deploy_problem(ports.key_place(), message);
    }
    check_replicas(find("scale"), find("deploy"), report);
    for extension in field.members().iter().filter(|entry| entry.key() == "x-remuda") {
        extension::check(extension, service, report);
    }
}

fn check_replicas(scale: Option<&Field>, deploy: Option<&Field>, report: &mut Report) {
    let (Some(scale), Some(deploy)) = (scale, deploy) else {
        return;
    };
    let text = |node: &crate::document::value::Node| match &node.value {
        Value::Text { text, .. } => Some(text.clone()),
        _ => None,
    };
    if let Some(replicas) = deploy.node.get("replicas").and_then(text)
        && text(scale.node).is_some_and(|scale| scale != replicas)
    {
        scale.problem("`scale` and `deploy.replicas` differ: keep one of them", report);
    }
    if deploy.node.get("mode").and_then(text).is_some_and(|mode| &*mode == "global") {
        scale.problem_at_key("a global service runs one container on every host: remove `scale`", report);
    }
}
