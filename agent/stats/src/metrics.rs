//! The Prometheus metrics about the resource usage of a host and its containers.

use remuda_sys::metrics::{Metric, Scrape, Value};

use crate::sampler::{Measured, Snapshot};
use crate::source::{Capacity, Counters};

const LABELS: &[&str] = &["stack", "service", "container"];

/// A metric, and its value for a container. `None` omits the time series.
type OfContainer = (Metric, fn(&Measured) -> Option<Value>);
type OfHost = (Metric, fn(&Counters, &Capacity) -> Value);

const CONTAINER: [OfContainer; 8] = [
    (
        Metric::counter(
            "remuda_container_cpu_seconds_total",
            LABELS,
            "CPU time that a container has used, in seconds.",
        ),
        |c| Some(seconds(c.meter?.last.cpu_us)),
    ),
    (Metric::gauge("remuda_container_cpu_limit_cores", LABELS, "CPU limit of a container, if it has one."), |c| {
        (c.target.limit_cpu_milli > 0).then(|| Value::Float(c.target.limit_cpu_milli as f64 / 1000.0))
    }),
    (
        Metric::gauge(
            "remuda_container_memory_bytes",
            LABELS,
            "Memory that a container uses, without the inactive page cache.",
        ),
        |c| Some(c.meter?.last.memory_bytes.into()),
    ),
    (
        Metric::gauge("remuda_container_memory_limit_bytes", LABELS, "Memory limit of a container, if it has one."),
        |c| (c.target.limit_memory_bytes > 0).then(|| c.target.limit_memory_bytes.into()),
    ),
    (
        Metric::counter("remuda_container_network_receive_bytes_total", LABELS, "Bytes that a container has received."),
        |c| Some(c.meter?.last.rx_bytes.into()),
    ),
    (
        Metric::counter("remuda_container_network_transmit_bytes_total", LABELS, "Bytes that a container has sent."),
        |c| Some(c.meter?.last.tx_bytes.into()),
    ),
    (
        Metric::counter(
            "remuda_container_oom_kills_total",
            LABELS,
            "Processes of a container that were killed for lack of memory.",
        ),
        |c| Some(c.oom_kills.into()),
    ),
    (
        Metric::counter(
            "remuda_container_restarts_total",
            LABELS,
            "Times that a container exited and was started again.",
        ),
        |c| Some(u64::from(c.target.restarts).into()),
    ),
];

const HOST: [OfHost; 7] = [
    (
        Metric::counter("remuda_host_cpu_seconds_total", &[], "Time that the host's cores were busy, in seconds."),
        |used, _| seconds(used.cpu_us),
    ),
    (Metric::gauge("remuda_host_cpu_cores", &[], "Number of the host's cores."), |_, size| size.cores.into()),
    (
        Metric::gauge("remuda_host_memory_bytes", &[], "Memory of the host that is not available to new programs."),
        |used, _| used.memory_bytes.into(),
    ),
    (Metric::gauge("remuda_host_memory_capacity_bytes", &[], "Total memory of the host."), |_, size| {
        size.memory_bytes.into()
    }),
    (
        Metric::counter("remuda_host_network_receive_bytes_total", &[], "Bytes received on the host's uplinks."),
        |used, _| used.rx_bytes.into(),
    ),
    (
        Metric::counter("remuda_host_network_transmit_bytes_total", &[], "Bytes sent on the host's uplinks."),
        |used, _| used.tx_bytes.into(),
    ),
    (
        Metric::counter(
            "remuda_host_oom_kills_total",
            &[],
            "Processes that were killed for lack of memory since the host booted.",
        ),
        |used, _| used.oom_kills.into(),
    ),
];

fn seconds(us: u64) -> Value {
    Value::Float(us as f64 / 1e6)
}

/// Every metric that [`add`] writes.
pub fn all() -> Vec<Metric> {
    CONTAINER.iter().map(|(metric, _)| *metric).chain(HOST.iter().map(|(metric, _)| *metric)).collect()
}

pub fn add(scrape: &mut Scrape, snapshot: &Snapshot) {
    for (metric, value) in &CONTAINER {
        let rows = snapshot.containers.iter().filter_map(|measured| {
            let target = &measured.target;
            Some(([&target.stack, &target.service, &target.name], value(measured)?))
        });
        scrape.family(metric, rows);
    }
    if let Some((meter, capacity)) = &snapshot.host {
        HOST.iter().for_each(|(metric, value)| scrape.single(metric, value(&meter.last, capacity)));
    }
}
