//! `x-remuda.autoscale` and Rancher's `scale_policy`.

use remuda_api::scaling::{Autoscale, WINDOW_MS};
use remuda_api::spec::{REPLICAS_MAX, ServiceMode, ServiceSpec};

use crate::document::field::Field;
use crate::document::limits::MEMORY_MAX_BYTES;
use crate::document::quantity;
use crate::document::report::Report;
use crate::keys;

/// A container without a reservation or limit can use many cores.
const PERCENT_MAX: u32 = 100_000;
const TARGET_MAX: u32 = 10_000_000;

pub(crate) fn read_autoscale(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    let (mut settings, entries) = (Autoscale::default(), keys::acted(field, &keys::AUTOSCALE, report));
    for entry in &entries {
        match entry.key() {
            "min" => settings.min = minimum(entry, report).unwrap_or(settings.min),
            "max" => settings.max = count(entry, REPLICAS_MAX, report).unwrap_or(REPLICAS_MAX),
            "cpu" => settings.cpu_percent = percent(entry, "a percentage such as `70%`", report),
            "memory" => read_memory(entry, &mut settings, report),
            "connections" => settings.connections = count(entry, TARGET_MAX, report),
            "requests" => settings.requests = count(entry, TARGET_MAX, report),
            "stabilization" => settings.stabilization_ms = quantity::duration_ms(entry, WINDOW_MS, report).unwrap_or(0),
            _ => settings.up_stabilization_ms = quantity::duration_ms(entry, WINDOW_MS, report).unwrap_or(0),
        }
    }
    let has = |key: &str| entries.iter().any(|entry| entry.key() == key);
    if !has("max") || !["cpu", "memory", "connections", "requests"].into_iter().any(has) {
        let message = "needs `max` and at least one of `cpu`, `memory`, `connections` and `requests`";
        field.problem_at_key(message, report);
    } else {
        set(field, settings, service, report);
    }
}

pub(crate) fn read_scale_policy(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    let (mut min, mut max, mut increment) = (1, None, 1);
    let entries = keys::acted(field, &keys::rancher::SCALE_POLICY, report);
    for entry in &entries {
        match entry.key() {
            "min" => min = entry.integer(0..=u64::from(REPLICAS_MAX), report).map_or(1, |min| min as u32),
            "max" => max = count(entry, REPLICAS_MAX, report),
            _ => increment = count(entry, REPLICAS_MAX, report).unwrap_or(1),
        }
    }
    if !entries.is_empty() {
        let settings = Autoscale { min, max: max.unwrap_or(min), increment: Some(increment), ..Autoscale::default() };
        set(field, settings, service, report);
    }
}

/// Applies a `scale_policy` once the kind of the service is known. As in Rancher, it takes precedence over `scale`.
pub(crate) fn complete(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    let Some(min) = service.autoscale.as_ref().filter(|one| one.increment.is_some()).map(|one| one.min) else { return };
    if service.mode != ServiceMode::Global {
        service.mode = ServiceMode::Replicated { replicas: Some(min) };
    }
    if service.mode == ServiceMode::Global || service.job || !service.has_containers() {
        service.autoscale = None;
        let message = "`scale_policy` does not scale a global service, a job or a service without containers";
        report.notice(field.key_place(), message.to_owned());
    }
}

fn set(field: &Field, settings: Autoscale, service: &mut ServiceSpec, report: &mut Report) {
    if settings.max < settings.min {
        field.problem_at_key("`max` must not be less than `min`", report);
    }
    if service.autoscale.as_ref().is_some_and(|other| other.increment.is_some() != settings.increment.is_some()) {
        field.problem_at_key("a service cannot have both `autoscale` and `scale_policy`: remove one", report);
    }
    service.autoscale = Some(Box::new(settings));
}

fn count(field: &Field, max: u32, report: &mut Report) -> Option<u32> {
    field.integer(1..=u64::from(max), report).map(|count| count as u32)
}

fn minimum(field: &Field, report: &mut Report) -> Option<u32> {
    let min = field.integer(0..=u64::from(REPLICAS_MAX), report)?;
    if min == 0 {
        field.problem("must be at least 1: to scale to zero, also set `idle`, such as `idle: 10m`", report);
    }
    Some(min as u32)
}

/// `70%` or `70`.
fn percent(field: &Field, expected: &str, report: &mut Report) -> Option<u32> {
    let text = field.text(expected, report)?.trim();
    let number = text.strip_suffix('%').unwrap_or(text).trim().parse::<u32>().ok();
    let valid = number.filter(|number| (1..=PERCENT_MAX).contains(number));
    if valid.is_none() {
        field.expected(expected, report);
    }
    valid
}

/// A number without a unit is a percentage, as for `cpu`.
fn read_memory(field: &Field, settings: &mut Autoscale, report: &mut Report) {
    let expected = "a percentage such as `80%` or a size such as `512M`";
    let Some(text) = field.text(expected, report) else { return };
    match text.trim().ends_with(char::is_alphabetic) {
        true => settings.memory_bytes = quantity::size_bytes(field, MEMORY_MAX_BYTES, report),
        false => settings.memory_percent = percent(field, expected, report),
    }
}
