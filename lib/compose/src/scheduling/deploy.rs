//! `deploy`: how many, where, with which resources; and `scale`.

use remuda_api::spec::{EndpointMode, REPLICAS_MAX, RestartLimits, RestartPolicy, ServiceMode, ServiceSpec};

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::limits::{ATTEMPTS_MAX, CPU_MAX_MILLI, MEMORY_MAX_BYTES, PIDS_MAX, RESTART_MAX_MS};
use crate::document::quantity;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;
use crate::scheduling::{placement, update};
use crate::variables::environment;

const ENDPOINT_MODES: &[(&str, EndpointMode)] = &[("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::List)];
/// A global service; a job.
const MODES: &[(&str, (bool, bool))] = &[
    ("replicated", (false, false)),
    ("global", (true, false)),
    ("replicated-job", (false, true)),
    ("global-job", (true, true)),
];
const CONDITIONS: &[(&str, RestartPolicy)] = &[
    ("any", RestartPolicy::Always),
    ("on-failure", RestartPolicy::OnFailure),
    ("none", RestartPolicy::Never),
    ("always", RestartPolicy::Always),
    ("unless-stopped", RestartPolicy::Always),
    ("no", RestartPolicy::Never),
];

/// Reads everything under `deploy` but its restart policy.
pub(crate) fn read(field: &Field, service: &mut ServiceSpec, context: &mut Context) {
    if let Some(labels) = field.entry("labels") {
        service.service_labels = environment::read_labels(&labels, context);
    }
    let report = &mut context.report;
    let (mut is_global, mut replicas) = (false, None);
    for entry in keys::acted(field, &keys::DEPLOY, report) {
        match entry.key() {
            "mode" => (is_global, service.job) = entry.choice(MODES, report).unwrap_or_default(),
            "replicas" => replicas = Some(entry),
            "endpoint_mode" => {
                service.endpoint_mode = entry.choice_in_any_case(ENDPOINT_MODES, report).unwrap_or_default()
            }
            "resources" => read_resources(&entry, service, report),
            "placement" => placement::read(&entry, service, report),
            "update_config" => service.update = update::read(&entry, report),
            "rollback_config" => service.rollback = update::read(&entry, report),
            _ => {}
        }
    }
    if let Some(replicas) = &replicas {
        read_scale(replicas, service, report);
    }
    if is_global {
        service.mode = ServiceMode::Global;
        if let Some(replicas) = &replicas {
            keys::not_yet(
                replicas.key_place(),
                "replicas",
                "a global service runs one container on every host",
                report,
            );
        }
    }
}

/// Reads `scale` or `replicas`.
pub(crate) fn read_scale(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    if let Some(count) = field.integer(0..=u64::from(REPLICAS_MAX), report)
        && service.mode != ServiceMode::Global
    {
        service.mode = ServiceMode::Replicated { replicas: u32::try_from(count).ok() };
    }
}

/// Reads `deploy.restart_policy`; unknown keys of `deploy` have been reported by [`read`].
pub(crate) fn read_restart_policy(deploy: &Field, service: &mut ServiceSpec, report: &mut Report) {
    for policy in deploy.members().iter().filter(|entry| entry.key() == "restart_policy") {
        service.restart = RestartPolicy::Always;
        service.restart_limits = RestartLimits::default();
        for entry in keys::acted(policy, &keys::RESTART_POLICY, report) {
            let limits = &mut service.restart_limits;
            match entry.key() {
                "condition" => service.restart = entry.choice(CONDITIONS, report).unwrap_or_default(),
                "delay" => limits.delay_ms = quantity::duration_ms(&entry, 0..=RESTART_MAX_MS, report),
                "window" => limits.window_ms = quantity::duration_ms(&entry, 0..=RESTART_MAX_MS, report),
                _ => limits.max_attempts = read_attempts(&entry, report),
            }
        }
    }
}

/// How often it is tried again; None = without end, which 0 means too.
fn read_attempts(field: &Field, report: &mut Report) -> Option<u32> {
    let attempts = field.integer(0..=u64::from(ATTEMPTS_MAX), report).and_then(|attempts| u32::try_from(attempts).ok());
    attempts.filter(|attempts| *attempts > 0)
}

/// A job is restarted on failure, unless it sets another policy. As in Swarm, `any` means `on-failure` for a job.
pub(crate) fn check_job(entries: &[Field], service: &mut ServiceSpec, report: &mut Report) {
    if !service.job || service.restart != RestartPolicy::Always {
        return;
    }
    service.restart = RestartPolicy::OnFailure;
    let message = "a job cannot restart after it succeeds, so this is treated as `on-failure`";
    for entry in entries {
        match entry.key() {
            "restart" => report.notice(entry.place(), message.to_owned()),
            "deploy" => {
                for policy in entry.members().iter().filter(|entry| entry.key() == "restart_policy") {
                    let condition = policy.members().into_iter().find(|entry| entry.key() == "condition");
                    condition.iter().for_each(|condition| report.notice(condition.place(), message.to_owned()));
                }
            }
            _ => {}
        }
    }
}

fn read_resources(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    let resources = &mut service.resources;
    for part in keys::acted(field, &keys::RESOURCES, report) {
        let is_limit = part.key() == "limits";
        let table = if is_limit { &keys::LIMITS } else { &keys::RESERVATIONS };
        for entry in keys::acted(&part, table, report) {
            let slot = match (entry.key(), is_limit) {
                ("cpus", true) => &mut resources.limit_cpu_milli,
                ("cpus", false) => &mut resources.reserve_cpu_milli,
                ("memory", true) => &mut resources.limit_memory_bytes,
                ("memory", false) => &mut resources.reserve_memory_bytes,
                _ => &mut resources.limit_pids,
            };
            let amount = match entry.key() {
                _ if quantity::is_zero_size(&entry) => None,
                "cpus" if entry.node.is_blank() => None,
                "pids" | "memory" if matches!(&entry.node.value, Value::Text { text, .. } if &**text == "-1") => None,
                "cpus" => quantity::cpu_milli(&entry, CPU_MAX_MILLI, report),
                "memory" => quantity::size_bytes(&entry, MEMORY_MAX_BYTES, report),
                _ => entry.integer(1..=PIDS_MAX, report),
            };
            *slot = amount.unwrap_or(0);
        }
    }
    for (what, limit, reserve) in [
        ("cpus", resources.limit_cpu_milli, &mut resources.reserve_cpu_milli),
        ("memory", resources.limit_memory_bytes, &mut resources.reserve_memory_bytes),
    ] {
        if limit > 0 && *reserve > limit {
            *reserve = limit;
            let message = format!("reserves more {what} than the limit allows, so the reservation is reduced to it");
            report.notice(field.key_place(), message);
        }
    }
}
