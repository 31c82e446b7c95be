//! One service: [`print()`].

use std::collections::HashSet;

use remuda_api::blob::BlobFile;
use remuda_api::dns::Link;
use remuda_api::health::HealthCommand;
use remuda_api::spec::{DependsOn, NetworkMode, PortSpec, PublishMode, ServiceSpec};
use serde_json::{Map, Value, json};

use super::words::{Object, duration, pairs};
use super::{deploy, engine, extension};
use crate::plain::{PROGRAM, STOP};

/// The service's keys, those most looked for first. `primary`: whose sidekick it is.
pub(super) fn print<'a>(service: &ServiceSpec, primary: impl Fn() -> &'a str) -> Value {
    let has_containers = service.has_containers();
    let mut printed = Object::default();
    if let Some(image) = &service.image {
        printed.put("image", image.as_str());
    }
    if has_containers {
        printed.put_rows(PROGRAM, service);
    }
    printed.put_some("labels", pairs(&service.labels));
    let (ports, exposed) =
        service.ports.split_at(if has_containers { exposed_from(&service.ports) } else { service.ports.len() });
    let proxied = service.proxy.iter().flat_map(|proxy| &proxy.ports);
    printed.put_some("ports", print_ports(ports).into_iter().chain(proxied.map(port)).collect::<Vec<_>>());
    let exposed = exposed.iter().map(|port| format!("{}/{}", port.target, port.protocol.name()));
    printed.put_some("expose", exposed.collect::<Vec<_>>());
    print_networks(service, primary, &mut printed);
    let external = service.external.iter().flat_map(|external| &external.services);
    let (own, others): (Vec<&Link>, Vec<&Link>) =
        service.links.iter().chain(external).partition(|link| link.stack.is_empty());
    printed.put_some("links", own.into_iter().map(link).collect::<Vec<_>>());
    printed.put_some("external_links", others.into_iter().map(link).collect::<Vec<_>>());
    if has_containers {
        let waits = service.depends_on.iter().map(|(name, how)| (name.clone(), json!({"condition": condition(*how)})));
        printed.put_some("depends_on", waits.collect::<Map<_, _>>());
        printed.put("deploy", deploy::print(service));
        printed.put_rows(STOP, service);
        match &service.healthcheck {
            Some(command) => printed.put("healthcheck", health(command)),
            None if service.engine.no_healthcheck => printed.put("healthcheck", json!({"disable": true})),
            None => {}
        }
        engine::print(service, &mut printed);
        printed.put_some("secrets", service.secrets.iter().map(file).collect::<Vec<_>>());
        printed.put_some("configs", service.configs.iter().map(file).collect::<Vec<_>>());
    } else {
        deploy::print_global(service, &mut printed);
    }
    printed.put_some("x-remuda", extension::print(service));
    printed.into()
}

/// The index from which `ports` can be written as `expose`, which the loader appends to `ports` without duplicates.
fn exposed_from(ports: &[PortSpec]) -> usize {
    let mut seen = HashSet::new();
    let mut from = 0;
    for (at, port) in ports.iter().enumerate() {
        let plain = PortSpec { target: port.target, protocol: port.protocol, ..PortSpec::default() };
        if !seen.insert((port.target, port.protocol)) || *port != plain {
            from = at + 1;
        }
    }
    from
}

/// A service with more ports prints them as ranges, because one entry each can make the file too large to load.
const SEPARATE_PORTS_MAX: usize = 512;

fn print_ports(ports: &[PortSpec]) -> Vec<Value> {
    let is_next = |one: &PortSpec, next: &PortSpec| {
        let has_short_form = one.mode == PublishMode::Ingress && one.name.is_none() && one.app_protocol.is_none();
        let (target, published) = (one.target.wrapping_add(1), one.published.map(|port| port.wrapping_add(1)));
        ports.len() > SEPARATE_PORTS_MAX
            && has_short_form
            && (one.published.is_some() || one.auto_publish)
            && *next == PortSpec { target, published, ..one.clone() }
    };
    let print = |run: &[PortSpec]| match run {
        [first, .., last] => Some(port_range(first, last)),
        _ => run.first().map(port),
    };
    ports.chunk_by(is_next).filter_map(print).collect()
}

fn port_range(first: &PortSpec, last: &PortSpec) -> Value {
    let published = first.published.zip(last.published).filter(|_| !first.auto_publish);
    let published = published.map(|(from, to)| format!("{from}-{to}"));
    let prefix = match (&first.host_ip, published) {
        (Some(ip), published) if ip.contains(':') => format!("[{ip}]:{}:", published.unwrap_or_default()),
        (Some(ip), published) => format!("{ip}:{}:", published.unwrap_or_default()),
        (None, published) => published.map(|range| format!("{range}:")).unwrap_or_default(),
    };
    format!("{prefix}{}-{}/{}", first.target, last.target, first.protocol.name()).into()
}

fn port(port: &PortSpec) -> Value {
    let mut printed = Object::default();
    printed.put("target", port.target);
    printed.put_some("published", port.published.filter(|_| !port.auto_publish));
    printed.put_some("host_ip", port.host_ip.clone());
    printed.put("protocol", port.protocol.name());
    let mode = match port.mode {
        PublishMode::Ingress => "ingress",
        PublishMode::Host => "host",
    };
    printed.put("mode", mode);
    printed.put_some("name", port.name.clone());
    printed.put_some("app_protocol", port.app_protocol.clone());
    if port.published.is_none() && !port.auto_publish {
        printed.put("x-remuda", json!({"publish": false}));
    }
    printed.into()
}

fn file(file: &BlobFile) -> Value {
    let mode = format!("{:04o}", file.mode);
    json!({"source": file.source, "target": file.target, "uid": file.uid, "gid": file.gid, "mode": mode})
}

fn link(link: &Link) -> String {
    let stack = if link.stack.is_empty() { String::new() } else { format!("{}/", link.stack) };
    let name = if link.name.is_empty() { String::new() } else { format!(":{}", link.name) };
    format!("{stack}{}{name}", link.service)
}

fn print_networks<'a>(service: &ServiceSpec, primary: impl Fn() -> &'a str, printed: &mut Object) {
    match service.network_mode {
        NetworkMode::Managed if service.networks.is_empty() => printed.put("networks", json!({"default": null})),
        NetworkMode::Managed => {}
        NetworkMode::Host => printed.put("network_mode", "host"),
        NetworkMode::None => printed.put("network_mode", "none"),
        NetworkMode::Shared => printed.put("network_mode", format!("service:{}", primary())),
    }
    let joined = service.networks.iter().map(|(name, how)| {
        let aliases = (!how.aliases.is_empty()).then(|| json!({"aliases": how.aliases}));
        (name.clone(), aliases.unwrap_or(Value::Null))
    });
    printed.put_some("networks", joined.collect::<Map<_, _>>());
}

fn condition(how: DependsOn) -> &'static str {
    match how {
        DependsOn::ServiceStarted => "service_started",
        DependsOn::ServiceHealthy => "service_healthy",
        DependsOn::ServiceCompletedSuccessfully => "service_completed_successfully",
    }
}

fn health(command: &HealthCommand) -> Value {
    let test = match &command.argv[..] {
        [shell, flag, line] if shell == "/bin/sh" && flag == "-c" && !line.trim().is_empty() => {
            vec!["CMD-SHELL".to_owned(), line.clone()]
        }
        argv => [&["CMD".to_owned()], argv].concat(),
    };
    json!({
        "test": test,
        "interval": duration(command.interval_ms),
        "timeout": duration(command.timeout_ms),
        "retries": command.retries,
        "start_period": duration(command.start_period_ms),
        "start_interval": duration(command.start_interval_ms),
    })
}
