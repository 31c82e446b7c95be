//! The Prometheus metrics of one environment. They contain names, so they require a key.

use std::collections::HashMap;

use remuda_api::resource::{HostState, Service};
use remuda_api::stats::Usage;
use remuda_records::state::State;
use remuda_sys::metrics::{Metric, Scrape};

use crate::Statistics;
use crate::rows::{self, Selection};

const SERVICE: &[&str] = &["stack", "service"];
const DESIRED: Metric = Metric::gauge(
    "remuda_service_replicas_desired",
    SERVICE,
    "Number of replicas that a service should have. Jobs and completed containers are left out.",
);
const HEALTHY: Metric =
    Metric::gauge("remuda_service_replicas_healthy", SERVICE, "Number of healthy replicas of a service.");
const CPU: Metric =
    Metric::gauge("remuda_service_cpu_cores", SERVICE, "Cores that the containers of a service are using.");
const MEMORY: Metric =
    Metric::gauge("remuda_service_memory_bytes", SERVICE, "Memory that the containers of a service use.");
const OOM_KILLS: Metric = Metric::counter(
    "remuda_service_oom_kills_total",
    SERVICE,
    "Processes of a service that were killed for lack of memory, including those of replaced containers.",
);
const HOST_READY: Metric = Metric::gauge("remuda_host_ready", &["host"], "1 if a host is ready, otherwise 0.");
const EXPIRY: Metric = Metric::gauge(
    "remuda_certificate_expiry_timestamp_seconds",
    &["certificate"],
    "Unix time at which a certificate of the ingress expires.",
);

/// Every metric that [`encode`] writes.
pub const ALL: [Metric; 7] = [DESIRED, HEALTHY, CPU, MEMORY, OOM_KILLS, HOST_READY, EXPIRY];

/// `services` are the API's views of the state's services, in the same order.
pub fn encode(state: &State, statistics: &Statistics, services: &[Service], now_ms: u64) -> String {
    let mut scrape = Scrape::default();
    // A container that has exited successfully and is not restarted is not missing.
    let desired =
        state.services.values().zip(services).filter(|(_, one)| one.completed.is_none()).map(|(record, one)| {
            let done = state.containers_of(record.id).filter(|c| c.is_wanted() && c.is_done).count();
            ([&one.stack, &one.name], u64::from(one.desired).saturating_sub(done as u64))
        });
    scrape.family(&DESIRED, desired);
    let lasting = services.iter().filter(|service| service.completed.is_none());
    scrape.family(&HEALTHY, lasting.map(|one| ([&one.stack, &one.name], u64::from(one.healthy))));
    let rows = rows::list(state, statistics, &Selection::ALL_SERVICES, now_ms).rows;
    let usage: HashMap<String, Usage> = rows.into_iter().map(|row| (row.name, row.usage)).collect();
    let measured =
        || state.services.values().filter_map(|one| Some(([&one.stack, &one.name], usage.get(&one.path())?)));
    scrape.family(&CPU, measured().map(|(labels, usage)| (labels, usage.cpu_cores)));
    scrape.family(&MEMORY, measured().map(|(labels, usage)| (labels, usage.memory_bytes)));
    let kills = state.services.values().map(|one| ([&one.stack, &one.name], statistics.lock().oom_kills(one.id)));
    scrape.family(&OOM_KILLS, kills);
    let is_ready = |id: u32| u64::from(state.host_state(id) == HostState::Ready);
    scrape.family(&HOST_READY, state.nodes.values().map(|node| ([&node.name], is_ready(node.id))));
    let issued = state.certificates.iter().filter(|(_, certificate)| certificate.not_after_ms > 0);
    scrape.family(&EXPIRY, issued.map(|(name, certificate)| ([name], certificate.not_after_ms / 1000)));
    scrape.encode()
}
