//! Docker's `ServiceSpec` and `TaskSpec`.

use std::collections::BTreeMap;

use remuda_api::placement::Constraint;
use remuda_api::spec::{EndpointMode, NetworkMode, PortSpec, PublishMode, RestartPolicy, ServiceMode, ServiceSpec};
use remuda_api::update::UpdateSpec;
use remuda_decide::state::Service;
use serde_json::{Value, json};

use super::View;
use super::container::container_spec;
use crate::json::{Object, map, map_of_pairs, nanoseconds, nonzero};
use crate::names::{self, FORCE_UPDATE_KEY, HOST_NETWORK, IMAGE_LABEL};

/// The key of a stack's own network.
pub(crate) const DEFAULT_NETWORK: &str = "default";

/// [`service_spec`] as a client wrote it.
pub(crate) fn shown_spec(view: View, service: &Service, spec: &ServiceSpec) -> Value {
    super::spelling::apply(view, service, spec, service_spec(view, service, spec))
}

/// `spec` is the service's current spec or an earlier one.
pub(crate) fn service_spec(view: View, service: &Service, spec: &ServiceSpec) -> Value {
    let requested = |one: &PortSpec| port(one, one.published.filter(|_| !one.auto_publish));
    let endpoint = Object::new()
        .with("Mode", if spec.endpoint_mode == EndpointMode::List { "dnsrr" } else { "vip" })
        .with("Ports", spec.ports.iter().filter(|one| one.published.is_some()).map(requested).collect::<Value>());
    Object::new()
        .with("Name", names::service_name(service))
        .always("Labels", map(&labels(service, spec)))
        .with("TaskTemplate", task_spec(view, service, spec))
        .with("Mode", mode(service, spec))
        .with("UpdateConfig", update_config(&spec.update))
        .with("RollbackConfig", update_config(&spec.rollback))
        .with("EndpointSpec", endpoint)
        .into()
}

pub(super) fn labels(service: &Service, spec: &ServiceSpec) -> BTreeMap<String, String> {
    let mut labels = names::with_namespace(&spec.service_labels, &service.stack);
    if let (Some(_), Some(image)) = (names::namespace(&service.stack), &spec.image) {
        labels.insert(IMAGE_LABEL.to_owned(), image.clone());
    }
    labels
}

pub(super) fn task_spec(view: View, service: &Service, spec: &ServiceSpec) -> Value {
    let log_driver = Object::new()
        .with("Name", spec.engine.log_driver.as_str())
        .with("Options", (!view.is_redacted()).then(|| map_of_pairs(&spec.engine.log_options)));
    Object::new()
        .with("ContainerSpec", container_spec(view, &service.stack, spec))
        .with("Resources", resources(spec))
        .with("RestartPolicy", restart_policy(spec))
        .always("Placement", placement(spec).into())
        .with("Networks", networks(view, service, spec))
        .with("LogDriver", log_driver)
        .with("ForceUpdate", force_update(spec))
        .with("Runtime", "container")
        .into()
}

pub(crate) fn force_update(spec: &ServiceSpec) -> u64 {
    spec.metadata.get(FORCE_UPDATE_KEY).and_then(Value::as_u64).unwrap_or(0)
}

/// The keys of the overlay networks that containers of `spec` join.
pub(super) fn network_keys(spec: &ServiceSpec) -> Vec<&str> {
    match spec.network_mode {
        NetworkMode::Managed if spec.networks.is_empty() => vec![DEFAULT_NETWORK],
        NetworkMode::Managed => spec.networks.keys().map(String::as_str).collect(),
        _ => Vec::new(),
    }
}

fn networks(view: View, service: &Service, spec: &ServiceSpec) -> Value {
    if spec.network_mode == NetworkMode::Host {
        return json!([{"Target": names::id("network", HOST_NETWORK)}]);
    }
    let is_in_stack = names::namespace(&service.stack).is_some();
    let attachment = |key: &str| -> Value {
        let mut aliases = spec.networks.get(key).map(|attachment| attachment.aliases.clone()).unwrap_or_default();
        if is_in_stack && !aliases.contains(&service.name) {
            aliases.push(service.name.clone());
        }
        let id = names::id("network", &names::network_name(view.state, &service.stack, key));
        Object::new().with("Target", id).with("Aliases", aliases).into()
    };
    network_keys(spec).into_iter().filter(|_| is_in_stack || !spec.networks.is_empty()).map(attachment).collect()
}

fn mode(service: &Service, spec: &ServiceSpec) -> Value {
    let replicas = if spec.has_containers() { service.scale } else { 0 };
    match (spec.mode, spec.job) {
        (ServiceMode::Global, false) => json!({"Global": {}}),
        (ServiceMode::Global, true) => json!({"GlobalJob": {}}),
        (_, false) => json!({"Replicated": {"Replicas": replicas}}),
        (_, true) => json!({"ReplicatedJob": {"MaxConcurrent": replicas, "TotalCompletions": replicas}}),
    }
}

pub(super) fn port(port: &PortSpec, published: Option<u16>) -> Value {
    Object::new()
        .with("Name", port.name.clone())
        .with("Protocol", port.protocol.name())
        .with("TargetPort", port.target)
        .with("PublishedPort", published)
        .with("PublishMode", if port.mode == PublishMode::Host { "host" } else { "ingress" })
        .into()
}

fn resources(spec: &ServiceSpec) -> Object {
    let amounts = |cpu_milli: u64, memory_bytes: u64| {
        let nano_cpus = cpu_milli.saturating_mul(1_000_000);
        Object::new().with("NanoCPUs", nonzero(nano_cpus)).with("MemoryBytes", nonzero(memory_bytes))
    };
    let given = &spec.resources;
    let limits = amounts(given.limit_cpu_milli, given.limit_memory_bytes).with("Pids", nonzero(given.limit_pids));
    Object::new()
        .always("Limits", limits.into())
        .always("Reservations", amounts(given.reserve_cpu_milli, given.reserve_memory_bytes).into())
}

fn restart_policy(spec: &ServiceSpec) -> Object {
    let condition = match spec.restart {
        RestartPolicy::Always => "any",
        RestartPolicy::OnFailure => "on-failure",
        RestartPolicy::Never => "none",
    };
    Object::new()
        .with("Condition", condition)
        .with("Delay", spec.restart_limits.delay_ms.map(nanoseconds))
        .with("MaxAttempts", spec.restart_limits.max_attempts.unwrap_or(0))
        .with("Window", spec.restart_limits.window_ms.map(nanoseconds))
}

fn placement(spec: &ServiceSpec) -> Object {
    let constraint = |one: &Constraint| format!("{} {} {}", one.key, if one.equal { "==" } else { "!=" }, one.value);
    let preference = |label: &String| json!({"Spread": {"SpreadDescriptor": label}});
    Object::new()
        .with("Constraints", spec.constraints.iter().map(constraint).collect::<Value>())
        .with("Preferences", spec.placement.spread.iter().map(preference).collect::<Value>())
        .with("MaxReplicas", nonzero(spec.max_replicas_per_node.into()))
}

fn update_config(update: &UpdateSpec) -> Object {
    Object::new()
        .with("Parallelism", update.parallelism)
        .with("Delay", nonzero(nanoseconds(update.delay_ms)))
        .with("FailureAction", update.failure_action.name())
        .with("Monitor", nanoseconds(update.monitor_ms))
        .with("MaxFailureRatio", f64::from(update.max_failure_permille) / 1_000.0)
        .with("Order", update.order.name())
}
