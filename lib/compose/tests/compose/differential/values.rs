//! The values of a service in one form, from a spec and from Docker's output. The second does not use the loader.

use std::collections::BTreeMap;

use remuda_api::spec::{PublishMode, ServiceMode, ServiceSpec};
use remuda_compose::Dialect;
use serde_json::{Value, json};

pub type Values = BTreeMap<&'static str, Value>;

pub fn of_spec(service: &ServiceSpec, dialect: Dialect) -> Values {
    let ports = service.ports.iter().map(|port| {
        // Swarm drops the address and publishes on all. Remuda keeps it, which exposes less.
        let address = port.host_ip.as_deref().filter(|_| dialect == Dialect::Compose);
        let is_host = port.mode == PublishMode::Host;
        json!([port.target, port.published, port.auto_publish, port.protocol.name(), is_host, address])
    });
    let mounts = service.engine.mounts.iter();
    let mounts = mounts.map(|m| json!([m.kind, m.source, m.target, m.read_only, m.no_copy, m.propagation]));
    let replicas = if let ServiceMode::Replicated { replicas } = service.mode { replicas } else { None };
    let check = service.healthcheck.as_ref();
    Values::from([
        ("image", json!(service.image)),
        ("user", json!(service.user)),
        ("hostname", json!(service.hostname)),
        ("command", json!(service.command)),
        ("entrypoint", json!(service.entrypoint)),
        ("environment", json!(service.environment)),
        ("labels", json!(service.labels)),
        ("deploy.labels", json!(service.service_labels)),
        ("ports", sorted(ports)),
        ("volumes", sorted(mounts)),
        ("aliases", json!(service.networks.get("a.net").map(|network| &network.aliases))),
        ("secret mode", json!(service.secrets.first().map(|file| file.mode))),
        ("healthcheck", json!(check.map(|check| json!([check.argv, check.interval_ms, check.retries])))),
        ("stop_grace_period", json!(service.stop_grace_ms)),
        ("read_only", json!(service.engine.read_only)),
        ("replicas", json!(replicas)),
        ("limits", json!([service.resources.limit_cpu_milli, service.resources.limit_memory_bytes])),
        ("constraints", sorted(service.constraints.iter().map(|rule| json!(rule.to_string())))),
    ])
}

pub fn of_docker(service: &Value, dialect: Dialect) -> Values {
    let ports = items(&service["ports"]).map(|port| {
        let published = number(&port["published"]).map(|port| port as u64).filter(|port| *port > 0);
        let address = port["host_ip"].as_str().filter(|address| *address != "0.0.0.0");
        let protocol = port["protocol"].as_str().unwrap_or("tcp");
        json!([port["target"], published, published.is_none(), protocol, port["mode"] == "host", address])
    });
    let mounts = items(&service["volumes"]).map(|mount| {
        let (target, propagation) = (text(&mount["target"]).trim_end_matches('/'), text(&mount["bind"]["propagation"]));
        let (is_read_only, is_no_copy) = (mount["read_only"] == true, mount["volume"]["nocopy"] == true);
        json!([mount["type"], text(&mount["source"]), target, is_read_only, is_no_copy, propagation])
    });
    let (deploy, check) = (&service["deploy"], &service["healthcheck"]);
    let argv = items(&check["test"]).flat_map(|word| match text(word) {
        "CMD" => vec![],
        "CMD-SHELL" => vec!["/bin/sh", "-c"],
        word => vec![word],
    });
    let check = check.is_object().then(|| json!([argv.collect::<Vec<_>>(), ms(&check["interval"]), check["retries"]]));
    let limit = |key, factor: f64| (number(&deploy["resources"]["limits"][key]).unwrap_or(0.0) * factor) as u64;
    let mode = &service["secrets"][0]["mode"];
    let mode = mode.as_str().and_then(|octal| u64::from_str_radix(octal, 8).ok()).or(mode.as_u64());
    let network = service["networks"].get("a.net");
    let constraints = items(&deploy["placement"]["constraints"]).map(|rule| json!(text(rule).replace(' ', "")));
    let mut values = Values::from([
        ("environment", pairs(&service["environment"])),
        ("labels", pairs(&service["labels"])),
        ("deploy.labels", pairs(&deploy["labels"])),
        ("ports", sorted(ports)),
        ("volumes", sorted(mounts)),
        ("aliases", json!(network.map(|network| items(&network["aliases"]).collect::<Vec<_>>()))),
        ("secret mode", json!(mode)),
        ("healthcheck", json!(check)),
        ("stop_grace_period", json!(ms(&service["stop_grace_period"]).unwrap_or(10_000))),
        ("read_only", json!(service["read_only"] == true)),
        ("replicas", deploy["replicas"].clone()),
        ("limits", json!([limit("cpus", 1_000.0), limit("memory", 1.0)])),
        ("constraints", sorted(constraints)),
    ]);
    values.extend(["image", "user", "hostname", "command", "entrypoint"].map(|key| (key, service[key].clone())));
    assert!(service.is_object(), "{dialect:?} does not print the service");
    values
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

fn sorted(values: impl Iterator<Item = Value>) -> Value {
    let mut values: Vec<Value> = values.collect();
    values.sort_by_key(Value::to_string);
    Value::Array(values)
}

/// A variable without a value is not set in the container.
fn pairs(map: &Value) -> Value {
    let set = map.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    Value::Object(set.map(|(name, value)| (name.clone(), value.clone())).collect())
}

/// A duration as Go prints it, such as `300ms` or `1m1.5s`.
fn ms(duration: &Value) -> Option<u64> {
    let text = duration.as_str()?;
    if let Some(ms) = text.strip_suffix("ms") {
        return ms.parse().ok();
    }
    let parts = text.trim_end_matches('s').split(['h', 'm']).map(|part| part.parse::<f64>().expect("a number"));
    Some((parts.fold(0.0, |total, part| total * 60.0 + part) * 1_000.0).round() as u64)
}
