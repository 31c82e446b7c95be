//! Validates `idle`, `autoscale`, `schedule` and `time_limit`.

use std::ops::RangeInclusive;

use remuda_api::engine::TIME_LIMIT_MS;
use remuda_api::scaling::{Autoscale, CATCH_UP_MS, HISTORY_RUNS, IDLE_MS, Overlap, Schedule, WINDOW_MS};
use remuda_api::spec::{
    EndpointMode, NetworkMode, Protocol, PublishMode, REPLICAS_MAX, ServiceMode, ServiceSpec, StackSpec,
};
use remuda_api::traffic::Balance;
use remuda_api::units;

use crate::jobs::cron::Calendar;
use crate::state::Service;

/// Fields of the service's spec, each with a message.
type Errors = Vec<(String, String)>;

/// Everything that is wrong with the scaling settings of service `name`.
pub fn check(name: &str, service: &ServiceSpec, stack: &StackSpec) -> Errors {
    let mut errors = Errors::new();
    let used = [
        ("idle_ms", service.idle_ms.is_some()),
        ("autoscale", service.autoscale.is_some()),
        ("schedule", service.schedule.is_some()),
        ("time_limit_ms", service.time_limit_ms.is_some()),
    ];
    for (field, _) in used.into_iter().filter(|(_, is_used)| *is_used) {
        let is_sidekick = stack.services.values().any(|other| other.sidekicks.iter().any(|one| one == name));
        let is_for_jobs = matches!(field, "schedule" | "time_limit_ms");
        let rules = [
            (!service.has_containers(), "does not apply to a service without containers"),
            (is_sidekick, "does not apply to a sidekick, which follows its primary: set it there"),
            (!is_for_jobs && service.mode == ServiceMode::Global, "does not apply to a global service"),
            (!is_for_jobs && service.job, "does not apply to a job"),
            (is_for_jobs && !service.job, "applies only to a job"),
        ];
        require(&mut errors, field, &rules);
    }
    if let Some(idle_ms) = service.idle_ms {
        idle(idle_ms, service, &mut errors);
    }
    if let Some(limit_ms) = service.time_limit_ms {
        duration(&mut errors, "time_limit_ms", limit_ms, TIME_LIMIT_MS);
    }
    if let Some(settings) = &service.autoscale {
        autoscale(settings, service, &mut errors);
    }
    if let Some(settings) = &service.schedule {
        schedule(settings, service, &mut errors);
    }
    errors
}

/// Why `service` cannot be scaled to `replicas` by hand.
pub fn scale(service: &Service, replicas: u32) -> Option<String> {
    let range = service.spec.autoscale.as_ref().filter(|range| range.limit(replicas) != replicas)?;
    Some(format!(
        "scales automatically between {} and {} replicas: change `min` or `max` and deploy again, or use `remuda stop`",
        range.min, range.max
    ))
}

/// Adds the message of each rule that is broken.
fn require(errors: &mut Errors, field: &str, rules: &[(bool, &str)]) {
    let broken = rules.iter().filter(|(is_broken, _)| *is_broken);
    errors.extend(broken.map(|(_, message)| (field.to_owned(), (*message).to_owned())));
}

fn duration(errors: &mut Errors, field: &str, ms: u64, range: RangeInclusive<u64>) {
    let [low, high] = [range.start(), range.end()].map(|ms| units::duration_ms(*ms));
    require(errors, field, &[(!range.contains(&ms), &format!("must be between {low} and {high}"))]);
}

fn idle(idle_ms: u64, service: &ServiceSpec, errors: &mut Errors) {
    duration(errors, "idle_ms", idle_ms, IDLE_MS);
    let has_host_port = service.ports.iter().any(|port| port.published.is_some() && port.mode == PublishMode::Host);
    let rules = [
        (service.network_mode != NetworkMode::Managed, "needs the overlay network: remove `network_mode`"),
        (has_host_port, "cannot wake through a port with `mode: host`, which exists only while a container runs"),
        (
            service.ports.iter().any(|port| port.protocol == Protocol::Udp),
            "applies only to TCP services, and this one has a UDP port",
        ),
        (
            service.endpoint_mode == EndpointMode::List,
            "needs the service's name to resolve to its VIP: remove `endpoint_mode: dnsrr`",
        ),
        (
            service.traffic.balance == Balance::Local,
            "cannot start a container on the client's host: use `balance: prefer-local`",
        ),
    ];
    require(errors, "idle_ms", &rules);
}

fn autoscale(settings: &Autoscale, service: &ServiceSpec, errors: &mut Errors) {
    let resources = &service.resources;
    let counts = [settings.cpu_percent, settings.memory_percent, settings.connections, settings.requests];
    let has_memory_base = resources.reserve_memory_bytes > 0 || resources.limit_memory_bytes > 0;
    let counts_traffic = settings.connections.is_some() || settings.requests.is_some();
    let rules = [
        (
            settings.min == 0 && settings.increment.is_none(),
            "`min` must be at least 1: to scale to zero, also set `idle`",
        ),
        (settings.max < settings.min, "`max` must not be less than `min`"),
        (settings.max > REPLICAS_MAX, &format!("`max` must not exceed {REPLICAS_MAX}")),
        (
            !settings.has_target() && settings.increment.is_none(),
            "needs a target: set `cpu`, `memory`, `connections` or `requests`",
        ),
        (settings.has_target() && settings.increment.is_some(), "cannot have both a target and an `increment`"),
        (
            counts.contains(&Some(0)) || settings.memory_bytes == Some(0) || settings.increment == Some(0),
            "a target or increment must be greater than 0",
        ),
        (
            settings.memory_percent.is_some() && !has_memory_base,
            "`memory` in percent needs a memory reservation or limit: set one, or use a size such as `512M`",
        ),
        (
            counts_traffic && service.network_mode != NetworkMode::Managed,
            "`connections` and `requests` need the overlay network: remove `network_mode`",
        ),
    ];
    require(errors, "autoscale", &rules);
    duration(errors, "autoscale.stabilization_ms", settings.stabilization_ms, WINDOW_MS);
    duration(errors, "autoscale.up_stabilization_ms", settings.up_stabilization_ms, WINDOW_MS);
}

fn schedule(settings: &Schedule, service: &ServiceSpec, errors: &mut Errors) {
    match Calendar::of(settings) {
        Err((field, message)) => errors.push((format!("schedule.{field}"), message)),
        Ok(calendar) => {
            require(errors, "schedule.cron", &[(calendar.next_ms(0).is_none(), "names a date that does not exist")]);
        }
    }
    duration(errors, "schedule.catch_up_ms", settings.catch_up_ms, CATCH_UP_MS);
    let message = format!("must be between {} and {}", HISTORY_RUNS.start(), HISTORY_RUNS.end());
    require(errors, "schedule.history", &[(!HISTORY_RUNS.contains(&settings.history), &message)]);
    let is_doubled = settings.overlap == Overlap::Allow && service.mode == ServiceMode::Global;
    require(errors, "schedule.overlap", &[(is_doubled, "`allow` does not apply to a global job: use `queue`")]);
}
