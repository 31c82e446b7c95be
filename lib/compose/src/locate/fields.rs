//! Translation of the API's field paths (`engine.mounts[0]`) to the keys of a Compose file (`volumes[0]`).

use crate::plain;

/// Fields without a row in [`plain`] whose Compose key differs. The first key is the one that `remuda config` prints; the
/// others are alternative spellings. The first matching row applies, so specific paths come before their parents.
const SERVICE_KEYS: &[(&str, &[&str])] = &[
    ("scale", &["deploy.replicas", "scale"]),
    ("mode.replicas", &["deploy.replicas", "scale"]),
    ("mode", &["deploy.mode"]),
    ("job", &["deploy.mode"]),
    ("service_labels", &["deploy.labels"]),
    ("endpoint_mode", &["deploy.endpoint_mode"]),
    ("resources.reserve_cpu_milli", &["deploy.resources.reservations.cpus"]),
    ("resources.reserve_memory_bytes", &["deploy.resources.reservations.memory", "mem_reservation"]),
    ("resources.limit_cpu_milli", &["deploy.resources.limits.cpus", "cpus"]),
    ("resources.limit_memory_bytes", &["deploy.resources.limits.memory", "mem_limit"]),
    ("resources.limit_pids", &["deploy.resources.limits.pids", "pids_limit"]),
    ("resources", &["deploy.resources"]),
    ("constraints", &["deploy.placement.constraints"]),
    ("max_replicas_per_node", &["deploy.placement.max_replicas_per_node"]),
    ("placement.spread", &["deploy.placement.preferences"]),
    ("placement.affinities", &["labels"]),
    ("placement", &["deploy.placement"]),
    ("restart", &["deploy.restart_policy.condition", "restart"]),
    ("restart_limits", &["deploy.restart_policy"]),
    ("update", &["deploy.update_config"]),
    ("rollback", &["deploy.rollback_config"]),
    ("healthcheck.argv", &["healthcheck.test"]),
    ("health_check.strategy.quorum", &["x-remuda.health_check.recreate_on_quorum_strategy_config.quorum"]),
    ("health_check", &["x-remuda.health_check"]),
    ("runtime", &["x-remuda.runtime"]),
    ("traffic", &["x-remuda"]),
    ("dns", &["x-remuda.dns"]),
    ("policy", &["x-remuda.policy"]),
    ("sidekicks", &["x-remuda.sidekicks"]),
    ("idle_ms", &["x-remuda.idle"]),
    ("time_limit_ms", &["x-remuda.time_limit"]),
    ("autoscale", &["x-remuda.autoscale", "x-remuda.scale_policy"]),
    ("schedule", &["x-remuda.schedule"]),
    ("metadata", &["x-remuda.metadata"]),
    ("upgrade_strategy.interval_ms", &["x-remuda.upgrade_strategy.interval_millis"]),
    ("upgrade_strategy", &["x-remuda.upgrade_strategy"]),
    ("on_partition.ms", &["x-remuda.on_partition"]),
    ("on_partition", &["x-remuda.on_partition"]),
    ("balancer.rules", &["x-remuda.lb_config.port_rules"]),
    ("balancer", &["x-remuda.lb_config"]),
    ("external.addresses", &["x-remuda.external_ips"]),
    ("external.hostname", &["x-remuda.hostname"]),
    ("external.services", &["links", "external_links"]),
    ("external.selector", &["labels"]),
    ("external", &["x-remuda"]),
    ("links", &["links", "external_links"]),
    ("engine.mounts", &["volumes", "tmpfs", "volumes_from"]),
    ("engine.pre_start", &["pre_start"]),
    ("engine.log_driver", &["logging.driver", "log_driver"]),
    ("engine.log_options", &["logging.options", "log_opt"]),
    ("engine.memory_reservation_bytes", &["mem_reservation"]),
    ("engine.memory_swap_bytes", &["memswap_limit"]),
    ("engine.no_healthcheck", &["healthcheck"]),
    ("engine.clear_entrypoint", &["entrypoint"]),
    ("engine.clear_command", &["command"]),
];

/// Sections whose fields end in a unit in the API (`interval_ms`) but not in a Compose file (`interval`).
const SECTIONS_WITH_UNITS: [&str; 7] =
    ["healthcheck.", "health_check.", "update.", "rollback.", "restart_limits.", "traffic.", "dns."];

/// The Compose keys for a field of a service spec, preferred spelling first. The result is never empty.
pub fn of_service_field(field: &str) -> Vec<String> {
    let renamed = |(from, keys): (&str, &[&str])| {
        let rest = field.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))?;
        let rest = match SECTIONS_WITH_UNITS.iter().any(|section| field.starts_with(section)) {
            true => without_unit(rest),
            false => rest.to_owned(),
        };
        Some(keys.iter().map(|key| format!("{key}{rest}")).collect::<Vec<_>>())
    };
    let mut rows =
        plain::rows().map(|row| (row.field, std::slice::from_ref(&row.path))).chain(SERVICE_KEYS.iter().copied());
    let mut keys = rows.find_map(renamed).unwrap_or_else(|| match field.strip_prefix("engine.") {
        Some(key) => vec![key.to_owned()],
        None if field.starts_with("healthcheck.") => vec![without_unit(field)],
        None => vec![field.to_owned()],
    });
    // In rancher-compose.yml, the same keys are written without the `x-remuda` section.
    keys.extend(keys[0].strip_prefix("x-remuda.").map(str::to_owned));
    keys
}

/// The same for a field of a stack spec, such as `services.web.engine.mounts[0]`.
pub fn of_stack_field(field: &str) -> Vec<String> {
    match field.strip_prefix("services.").and_then(|rest| rest.split_once('.')) {
        Some((service, field)) => {
            of_service_field(field).iter().map(|key| format!("services.{service}.{key}")).collect()
        }
        None if field.starts_with("volumes.") => vec![of_volume_field(field)],
        None => vec![field.to_owned()],
    }
}

/// The key of a volume can contain dots, so the section is the last part that has a section's name.
fn of_volume_field(field: &str) -> String {
    let parts: Vec<&str> = field.split('.').collect();
    let section = parts.iter().rposition(|part| ["backup", "standby", "snapshot"].contains(part));
    match section.filter(|at| *at > 1 && !parts.contains(&"driver_options")) {
        Some(at) => without_unit(&[&parts[..at], &["x-remuda"], &parts[at..]].concat().join(".")),
        None => field.replace(".driver_options", ".driver_opts"),
    }
}

fn without_unit(field: &str) -> String {
    match field.strip_suffix("_permille") {
        Some(name) => format!("{name}_ratio"),
        None => field.strip_suffix("_ms").or_else(|| field.strip_suffix("_s")).unwrap_or(field).to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_fields_become_compose_keys() {
        for (field, key) in [
            ("engine.mounts[2].source", "volumes[2].source"),
            ("engine.privileged", "privileged"),
            ("resources.limit_memory_bytes", "deploy.resources.limits.memory"),
            ("healthcheck.start_period_ms", "healthcheck.start_period"),
            ("health_check.interval_ms", "x-remuda.health_check.interval"),
            ("update.max_failure_permille", "deploy.update_config.max_failure_ratio"),
            ("traffic.affinity_timeout_s", "x-remuda.affinity_timeout"),
            ("drain_timeout_ms", "x-remuda.drain_timeout_ms"),
            ("restart_limits.delay_ms", "deploy.restart_policy.delay"),
            ("environment.timeout_ms", "environment.timeout_ms"),
            ("ports[0].published", "ports[0].published"),
        ] {
            assert_eq!(of_stack_field(&format!("services.web.{field}"))[0], format!("services.web.{key}"));
        }
        assert_eq!(of_stack_field("services.web"), ["services.web"]);
        assert_eq!(of_service_field("health_check.port"), ["x-remuda.health_check.port", "health_check.port"]);
    }
}
