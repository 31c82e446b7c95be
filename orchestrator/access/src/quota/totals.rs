//! The built-in limits on the totals of an environment, which keep a small request from exhausting the server.
//!
//! The totals are computed from the services, so the cost of a check does not depend on the number of replicas.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use remuda_api::resource::FieldError;
use remuda_api::spec::{PublishMode, ServiceSpec, VolumeSpec};
use remuda_api::template::{EXPANDED_MAX_BYTES, TEMPLATE_MAX_BYTES};
use remuda_api::units;
use remuda_decide::state::{ENVIRONMENT_QUOTA, Service, State};

use super::{counted, number};

/// Three times the supported 30,000. It leaves endpoint IDs for the hosts and for rolling updates.
const CONTAINERS_MAX: u64 = 100_000;
/// Over six times the supported 1,500. Every host receives every service.
const SERVICES_MAX: u64 = 10_000;
/// More than the 65,536 frontends of a host. Every host receives every port.
const PORTS_MAX: u64 = 100_000;
/// Each has its own Maglev table, and a host holds about 2,000 tables by default.
const BALANCER_PORTS_MAX: u64 = 5_000;
/// 87 KiB for each of 1,500 services. It also bounds the time that a check takes.
const SPECS_MAX_BYTES: u64 = 128 << 20;
/// 17 KiB for each of 30,000 containers. The server keeps an encoded copy of the settings for each container.
const CONTAINER_SPECS_MAX_BYTES: u64 = 512 << 20;
/// The longest name or ID that a template can refer to, rounded up.
const TEMPLATE_FIELD_MAX_BYTES: usize = 256;

#[derive(Default)]
struct Totals {
    containers: u64,
    services: u64,
    ports: u64,
    balancer_ports: u64,
    specs_bytes: u64,
    container_specs_bytes: u64,
}

struct Limit {
    name: &'static str,
    max: u64,
    total: fn(&Totals) -> u64,
    format: fn(u64) -> String,
    fix: &'static str,
}

const LIMITS: [Limit; 6] = [
    Limit {
        name: "containers",
        max: CONTAINERS_MAX,
        total: |totals| totals.containers,
        format: number,
        fix: "lower `replicas` or the autoscaling maximum, or remove services",
    },
    Limit {
        name: "services",
        max: SERVICES_MAX,
        total: |totals| totals.services,
        format: number,
        fix: "remove services",
    },
    Limit {
        name: "ports",
        max: PORTS_MAX,
        total: |totals| totals.ports,
        format: number,
        fix: "use smaller port ranges",
    },
    Limit {
        name: "load balancer ports",
        max: BALANCER_PORTS_MAX,
        total: |totals| totals.balancer_ports,
        format: number,
        fix: "publish port ranges directly on the services",
    },
    Limit {
        name: "the size of all service specs",
        max: SPECS_MAX_BYTES,
        total: |totals| totals.specs_bytes,
        format: units::bytes_rounded_up,
        fix: "move large values to configs, or remove services",
    },
    Limit {
        name: "the size of all container specs",
        max: CONTAINER_SPECS_MAX_BYTES,
        total: |totals| totals.container_specs_bytes,
        format: units::bytes_rounded_up,
        fix: "move large values to configs, simplify templates, or lower `replicas`",
    },
];

/// The first limit that the change from `before` to `after` exceeds. A total that is above its limit may stay or shrink.
pub(super) fn check(before: &State, after: &State) -> Option<FieldError> {
    if before.services.version() == after.services.version() && before.stacks.version() == after.stacks.version() {
        return None;
    }
    let new = totals(after);
    if LIMITS.iter().all(|limit| (limit.total)(&new) <= limit.max) {
        return None;
    }
    let old = totals(before);
    let limit = LIMITS.iter().find(|limit| (limit.total)(&new) > limit.max.max((limit.total)(&old)))?;
    let [max, old, new] = [limit.max, (limit.total)(&old), (limit.total)(&new)].map(limit.format);
    let message = format!(
        "environment {} would exceed the built-in limit for {}: {new} requested in total, {old} in use, limit {max}; {}",
        after.fleet.environment, limit.name, limit.fix
    );
    Some(FieldError { field: "services".into(), message })
}

/// Stopped services count too, because an imported job gets its container records without being started.
fn totals(state: &State) -> Totals {
    let (sidekicks, volumes) = (sidekick_counts(state), volume_sizes(state));
    let mut totals = Totals::default();
    for service in counted(state, ENVIRONMENT_QUOTA) {
        let (stack, spec) = (service.stack.as_str(), &service.spec);
        let as_sidekick = sidekicks.get(&(stack, service.name.as_str())).copied();
        let containers = as_sidekick.unwrap_or_else(|| container_count(state, service));
        let spec_bytes = json_len_bytes(serde_json::to_vec(spec));
        let mounts = spec.engine.mounts.iter().filter(|mount| mount.kind == "volume");
        let volumes_bytes: u64 = mounts.filter_map(|mount| volumes.get(&(stack, mount.source.as_str()))).sum();
        let container_bytes =
            spec_bytes.saturating_sub(ingress_ports_bytes(spec)) + templates_bytes(spec) + volumes_bytes;
        totals.containers += containers;
        totals.services += 1;
        totals.ports += spec.ports.len() as u64;
        totals.balancer_ports += spec.balancer.as_ref().map_or(0, |_| spec.ports.len() as u64);
        totals.specs_bytes += spec_bytes;
        totals.container_specs_bytes =
            totals.container_specs_bytes.saturating_add(container_bytes.saturating_mul(containers));
    }
    totals
}

/// The most containers that a service can have without a further request or host.
fn container_count(state: &State, service: &Service) -> u64 {
    match service.is_global() {
        _ if !service.spec.has_containers() => 0,
        true => state.nodes.len().max(1) as u64,
        false => u64::from(service.scale_max()),
    }
}

/// The containers of each sidekick, by stack and name. If several services name it, the largest one counts.
fn sidekick_counts(state: &State) -> BTreeMap<(&str, &str), u64> {
    let mut counts = BTreeMap::new();
    for primary in counted(state, ENVIRONMENT_QUOTA) {
        for name in &primary.spec.sidekicks {
            let count: &mut u64 = counts.entry((primary.stack.as_str(), name.as_str())).or_default();
            *count = container_count(state, primary).max(*count);
        }
    }
    counts
}

/// The bytes that each mount of a volume adds to a container, by stack and key.
fn volume_sizes(state: &State) -> BTreeMap<(&str, &str), u64> {
    let size_bytes = |volume: &VolumeSpec| {
        let values = volume.name.iter().chain(volume.driver_options.values());
        json_len_bytes(serde_json::to_vec(volume)) + values.map(|value| expansion_bytes(value, 0)).sum::<u64>()
    };
    let mut sizes = BTreeMap::new();
    for stack in state.stacks.values() {
        for (key, volume) in &stack.volumes {
            sizes.insert((stack.name.as_str(), key.as_str()), size_bytes(volume));
        }
    }
    sizes
}

/// The part of a spec that hosts receive once for the service, and not with each container.
fn ingress_ports_bytes(spec: &ServiceSpec) -> u64 {
    let ports: Vec<_> = spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress).collect();
    json_len_bytes(serde_json::to_vec(&ports))
}

fn json_len_bytes(json: serde_json::Result<Vec<u8>>) -> u64 {
    json.map_or(0, |json| json.len() as u64)
}

/// The estimated bytes that the templates of a spec add to each container.
fn templates_bytes(spec: &ServiceSpec) -> u64 {
    if !spec.templates {
        return 0;
    }
    let labels_bytes: usize = spec.service_labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    let paths = spec.engine.mounts.iter().flat_map(|mount| [&mount.source, &mount.target]);
    let values = spec.environment.values().chain(&spec.hostname).chain(paths);
    values.map(|value| expansion_bytes(value, labels_bytes)).sum()
}

/// A high estimate of what the actions in `text` produce. Expanding them would be slow, and the result can differ for
/// each container. Any word of an action may stand for all labels of the service.
fn expansion_bytes(text: &str, labels_bytes: usize) -> u64 {
    if text.len() > TEMPLATE_MAX_BYTES {
        return 0;
    }
    let actions = text.split("{{").skip(1).map(|rest| rest.rsplit_once("}}").map_or(rest, |(action, _)| action));
    let sizes = actions.map(|action| {
        let words_bytes = action.split_whitespace().count() * (TEMPLATE_FIELD_MAX_BYTES + labels_bytes);
        if action.contains("range") {
            EXPANDED_MAX_BYTES
        } else if action.contains("printf") || action.contains(['$', '(', '|']) {
            // The result of a function is limited to the size of a template.
            words_bytes.max(TEMPLATE_MAX_BYTES)
        } else {
            words_bytes
        }
    });
    sizes.fold(0, usize::saturating_add).min(EXPANDED_MAX_BYTES) as u64
}
