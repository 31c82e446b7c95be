//! One service by itself: ranges, modes, constraints.

use remuda_api::names;
use remuda_api::spec::{
    CPU_MAX_MILLI, EndpointMode, NetworkMode, REPLICAS_MAX, Resources, RestartPolicy, ServiceMode, ServiceSpec,
    StackSpec,
};
use remuda_api::units;

use super::{Faults, dns, engine, health, partition, placement, shown, too_many, traffic};
use crate::publish::DEFAULT_NETWORK;

/// A reservation above this fits no machine; larger numbers are mistakes of unit.
const MEMORY_MAX_BYTES: u64 = 1 << 50;
/// A stop, or a wait before a start, that takes longer than a day is a mistake of unit.
const DAY_MS: u64 = 86_400_000;
/// Arguments and environment of a process share what execve takes (128 KiB per string, 2 MiB in all).
const STRING_MAX_BYTES: usize = 128 << 10;
pub(super) fn check(name: &str, service: &ServiceSpec, stack: &StackSpec, faults: &mut Faults) {
    let at = |field: &str| format!("services.{}.{field}", shown(name));
    if let ServiceMode::Replicated { replicas: Some(replicas) } = service.mode
        && replicas > REPLICAS_MAX
    {
        faults.add(at("mode.replicas"), too_many(replicas));
    }
    strings(service, &at, faults);
    networks(service, stack, &at, faults);
    resources(&service.resources, &at, faults);
    health::check(service, &at, faults);
    engine::check(&service.engine, &at, faults);
    traffic::check(service, &at, faults);
    dns::check(service, &at, faults);
    placement::check(service, &at, faults);
    partition::check(service, &at, faults);
    super::volumes::check_disposable(service, &at, faults);
    for (field, message) in crate::scaling::accept::check(name, service, stack) {
        faults.add(at(&field), message);
    }
    let is_global = service.mode == ServiceMode::Global && !service.job;
    if service.may_overlap && !(is_global && service.network_mode == NetworkMode::Managed) {
        faults.add(at("may_overlap"), "applies only to a global service that is not a job and has its own address");
    }
    if service.job && service.restart == RestartPolicy::Always {
        faults.add(at("restart"), "a job must be able to finish: use `on-failure` or `never`");
    }
    if service.job && !service.has_containers() {
        faults.add(at("job"), "a service without containers cannot be a job");
    }
    if service.stop_grace_ms > DAY_MS {
        faults.add(
            at("stop_grace_ms"),
            format!("{} is too long: the limit is one day", units::duration_ms(service.stop_grace_ms)),
        );
    }
    let limits = service.restart_limits;
    let times = [("restart_limits.delay_ms", limits.delay_ms), ("restart_limits.window_ms", limits.window_ms)];
    for (field, ms) in times.into_iter().filter_map(|(field, ms)| Some((field, ms?))).filter(|(_, ms)| *ms > DAY_MS) {
        faults.add(at(field), format!("{} is too long: the limit is one day", units::duration_ms(ms)));
    }
    if let Some(signal) = &service.stop_signal
        && !is_signal(signal)
    {
        faults.add(
            at("stop_signal"),
            format!("`{}` is not a signal: use a name such as SIGTERM, SIGINT or SIGQUIT", shown(signal)),
        );
    }
}

/// The path of a field of the service.
pub(super) type At<'a> = dyn Fn(&str) -> String + 'a;

fn strings(service: &ServiceSpec, at: &At, faults: &mut Faults) {
    let words = service.command.iter().chain(&service.entrypoint).flatten().map(|word| ("command", word));
    let single = [
        ("image", &service.image),
        ("user", &service.user),
        ("working_dir", &service.working_dir),
        ("hostname", &service.hostname),
    ];
    let single = single.into_iter().filter_map(|(field, value)| value.as_ref().map(|value| (field, value)));
    let pairs = [
        ("environment", &service.environment),
        ("labels", &service.labels),
        ("service_labels", &service.service_labels),
    ];
    for (field, value) in words.chain(single) {
        check_string(&at(field), value, faults);
    }
    for (field, (key, value)) in pairs.iter().flat_map(|(field, map)| map.iter().map(move |pair| (field, pair))) {
        let path = format!("{}.{}", at(field), shown(key));
        if key.is_empty() || key.contains('=') {
            faults.add(&path, "a key must not be empty or contain `=`");
        }
        check_string(&path, key, faults);
        check_string(&path, value, faults);
    }
}

pub(super) fn check_string(path: &str, value: &str, faults: &mut Faults) {
    if value.contains('\0') {
        faults.add(path, "contains a NUL byte");
    }
    if value.len() > STRING_MAX_BYTES {
        let (size, limit) = (units::bytes_rounded_up(value.len() as u64), units::bytes(STRING_MAX_BYTES as u64));
        faults.add(path, format!("is too large: {size}, and the limit is {limit}"));
    }
}

fn networks(service: &ServiceSpec, stack: &StackSpec, at: &At, faults: &mut Faults) {
    for (name, how) in &service.networks {
        let field = at(&format!("networks.{}", shown(name)));
        if name != DEFAULT_NETWORK && !stack.networks.contains_key(name) {
            faults.add(&field, "there is no such network in this stack: add it under `networks:`");
        }
        for alias in &how.aliases {
            if let Err(why) = names::check_dotted(alias) {
                faults.add(format!("{field}.aliases"), format!("`{}` {why}", shown(alias)));
            }
        }
    }
    if service.network_mode != NetworkMode::Managed && !service.networks.is_empty() {
        faults.add(at("networks"), "cannot be combined with this network_mode: remove one of them");
    }
    if !service.network_mode.is_reachable() {
        if service.ports.iter().any(|port| port.published.is_some() || port.auto_publish) {
            faults.add(at("ports"), "cannot be published, because this network_mode gives the containers no address");
        }
        if service.endpoint_mode == EndpointMode::Vip {
            faults.add(
                at("endpoint_mode"),
                "`vip` is not possible, because this network_mode gives the containers no address",
            );
        }
    }
}

fn resources(resources: &Resources, at: &At, faults: &mut Faults) {
    let caps = [
        ("reserve_cpu_milli", resources.reserve_cpu_milli, CPU_MAX_MILLI),
        ("limit_cpu_milli", resources.limit_cpu_milli, CPU_MAX_MILLI),
        ("reserve_memory_bytes", resources.reserve_memory_bytes, MEMORY_MAX_BYTES),
        ("limit_memory_bytes", resources.limit_memory_bytes, MEMORY_MAX_BYTES),
    ];
    for (field, value, cap) in caps.iter().filter(|(_, value, cap)| value > cap) {
        let (value, cap) = amounts(field, *value, *cap);
        faults.add(at(&format!("resources.{field}")), format!("{value} is too large: the limit is {cap}"));
    }
    let pairs = [
        ("cpu", resources.reserve_cpu_milli, resources.limit_cpu_milli),
        ("memory", resources.reserve_memory_bytes, resources.limit_memory_bytes),
    ];
    for (what, reserved, limit) in pairs.iter().filter(|(_, reserved, limit)| *limit != 0 && reserved > limit) {
        let (reserved, limit) = amounts(what, *reserved, *limit);
        faults.add(at("resources"), format!("the {what} reservation ({reserved}) is higher than the limit ({limit})"));
    }
}

/// Formats an amount of CPU or memory and the limit that it exceeds.
fn amounts(resource: &str, amount: u64, limit: u64) -> (String, String) {
    match resource.contains("memory") {
        true => (units::bytes_rounded_up(amount), units::bytes(limit)),
        false => (units::cpu(amount), units::cpu(limit)),
    }
}

fn is_signal(signal: &str) -> bool {
    names::signal(signal).is_some() || signal.parse::<u8>().is_ok_and(|number| (1..=64).contains(&number))
}
