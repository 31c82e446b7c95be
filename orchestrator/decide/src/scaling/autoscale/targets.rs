//! Computes how many replicas the measured load needs.

use remuda_api::scaling::Autoscale;
use remuda_api::units;

use crate::scaling::{Load, Usage};
use crate::state::{Container, Service, State};

/// A load that exceeds the target by at most this share adds no replica.
const TOLERANCE: f64 = 0.1;
/// CPU readings average five seconds and can be as old. Until then they show the container's start, not its load.
const WARM_UP_MS: u64 = 10_000;

/// One target and its measurement, in the same unit.
struct Signal {
    name: &'static str,
    /// The sum over the measured replicas.
    total: f64,
    measured: u32,
    /// Whether the measurement covers the whole load. If not, it can only add replicas.
    is_complete: bool,
    target: f64,
    format: fn(f64) -> String,
}

impl Signal {
    fn needs(&self, replicas: u32) -> u32 {
        let exact = self.total / self.target;
        let is_tolerated = exact > f64::from(replicas) && exact <= f64::from(replicas) * (1.0 + TOLERANCE);
        let needed = if is_tolerated { replicas } else { exact.ceil() as u32 };
        if self.is_complete { needed } else { needed.max(replicas) }
    }

    fn describe(&self) -> String {
        let (name, target) = (self.name, (self.format)(self.target));
        if self.measured == 0 {
            return format!("{name} not measured yet (target {target})");
        }
        let average = (self.format)(self.total / f64::from(self.measured));
        let partial = if self.is_complete { String::new() } else { format!(", only {} measured", self.measured) };
        format!("{name} {average} per replica (target {target}{partial})")
    }
}

/// The replica count that meets every target, before limits, and the measurements that lead to it.
pub(super) fn recommend(
    state: &State,
    service: &Service,
    settings: &Autoscale,
    load: Load,
    now_ms: u64,
) -> (u32, String) {
    let signals = signals(state, service, settings, load, now_ms);
    let needed = signals.iter().map(|signal| signal.needs(service.scale)).max().unwrap_or(service.scale);
    let described: Vec<String> = signals.iter().map(Signal::describe).collect();
    (needed, format!("{}: needs {}", described.join(", "), units::counted(needed.into(), "replica")))
}

fn signals(state: &State, service: &Service, settings: &Autoscale, load: Load, now_ms: u64) -> Vec<Signal> {
    let running = state.containers_of(service.id).filter(|container| container.is_wanted() && container.is_running());
    let running: Vec<(&Container, Option<Usage>)> = running.map(|c| (&**c, load.metrics.usage(c))).collect();
    let count = running.len() as u32;
    let of_containers = |name, target, format, value: &dyn Fn(&Container, Usage) -> Option<f64>| {
        let values: Vec<f64> = running.iter().filter_map(|(container, usage)| value(container, (*usage)?)).collect();
        let measured = values.len() as u32;
        Signal {
            name,
            total: values.iter().sum(),
            measured,
            is_complete: measured == count && count > 0,
            target,
            format,
        }
    };
    let of_service = |name, target: u32, total: Option<f64>| {
        let measured = if total.is_some() { count } else { 0 };
        let (total, format) = (total.unwrap_or_default(), decimal as fn(f64) -> String);
        Signal { name, total, measured, is_complete: measured > 0, target: target.into(), format }
    };
    let resources = &service.spec.resources;
    let base = |amounts: [u64; 3]| amounts.into_iter().find(|amount| *amount > 0).unwrap_or(1) as f64;
    let cpu_milli = base([resources.reserve_cpu_milli, resources.limit_cpu_milli, 1_000]);
    let memory_bytes = base([resources.reserve_memory_bytes, resources.limit_memory_bytes, 1]);
    let cpu = |container: &Container, usage: Usage| {
        let is_warm = container.is_serving() && container.verdict.since_ms + WARM_UP_MS <= now_ms;
        is_warm.then_some(usage.cpu_cores * 100_000.0 / cpu_milli)
    };
    let memory = |_: &Container, usage: Usage| Some(usage.memory_bytes as f64);
    let memory_share = |_: &Container, usage: Usage| Some(usage.memory_bytes as f64 * 100.0 / memory_bytes);
    let all = [
        settings.cpu_percent.map(|target| of_containers("CPU", target.into(), percent as fn(f64) -> String, &cpu)),
        settings.memory_percent.map(|target| of_containers("memory", target.into(), percent, &memory_share)),
        settings.memory_bytes.map(|target| of_containers("memory", target as f64, size, &memory)),
        settings.connections.map(|target| of_service("connections", target, load.open.map(|open| open.all.into()))),
        settings.requests.map(|target| of_service("requests/s", target, Some(load.traffic.requests_per_second))),
    ];
    all.into_iter().flatten().collect()
}

fn decimal(value: f64) -> String {
    ((value * 10.0).round() / 10.0).to_string()
}

fn percent(value: f64) -> String {
    format!("{value:.0}%")
}

fn size(value: f64) -> String {
    units::bytes(value as u64)
}
