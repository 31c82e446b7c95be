//! `/metrics`: fleet-wide counts for Prometheus.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::response::IntoResponse;
use http::header;
use remuda_api::tunnel::Cause;
use remuda_decide::state::{self, Loss};
use remuda_sys::metrics::{CONTENT_TYPE, Metric, Scrape};
use serde::Serialize;

use crate::environments::Environments;

/// A metric without labels, and its value in one environment.
type Total = (Metric, fn(&state::State) -> u64);

const TOTALS: [Total; 7] = [
    (Metric::gauge("remuda_environments", &[], "Number of environments."), |_| 1),
    (Metric::gauge("remuda_generation", &[], "Number of changes written to the store."), |state| state.revision),
    (Metric::gauge("remuda_stacks", &[], "Number of stacks."), |state| state.stacks.len() as u64),
    (Metric::gauge("remuda_services", &[], "Number of services."), |state| state.services.len() as u64),
    (HOSTS_HELD, |state| state.nodes.values().filter(|node| node.loss == Loss::Held).count() as u64),
    (RINGS, |state| state.rings.len() as u64),
    (RING_OWNERS_FORGOTTEN, |state| state.rings.values().map(|ring| ring.forgotten).sum()),
];
const HOSTS_HELD: Metric = Metric::gauge(
    "remuda_hosts_held",
    &[],
    "Number of failed hosts whose containers are not rescheduled because too many hosts failed at once.",
);
const RINGS: Metric = Metric::gauge("remuda_rings", &[], "Number of published ports with a Maglev table.");
const RING_OWNERS_FORGOTTEN: Metric = Metric::gauge(
    "remuda_ring_owners_forgotten",
    &[],
    "Number of times that a slot of a current Maglev table dropped a previous backend that was still running.",
);
const HOSTS: Metric = Metric::gauge("remuda_hosts", &["state"], "Number of hosts, by state.");
const CONTAINERS: Metric = Metric::gauge("remuda_containers", &["state"], "Number of containers, by state.");
const TUNNEL_FAULTS: Metric = Metric::gauge(
    "remuda_hosts_tunnel_faults",
    &["cause"],
    "Number of hosts that have a tunnel condition, by its likely cause.",
);
const PATH_MTU: Metric = Metric::gauge(
    "remuda_path_mtu_bytes",
    &[],
    "The smallest discovered path MTU that limits an environment, in bytes. It is 0 if there is none.",
);
const SNAPSHOT_TIME: Metric = Metric::gauge(
    "remuda_snapshot_last_success_timestamp_seconds",
    &[],
    "Unix time of the newest scheduled snapshot. It is 0 if there is none.",
);
const SNAPSHOT_FAILURES: Metric = Metric::counter(
    "remuda_snapshot_failures_total",
    &[],
    "Number of scheduled snapshots that could not be written or uploaded.",
);

/// Read Prometheus metrics
///
/// The values are totals over all environments and contain no names.
#[utoipa::path(get, path = "/metrics", tag = "system", operation_id = "read_metrics",
    responses((status = 200, content_type = "text/plain")))]
pub async fn read(State(environments): State<Arc<Environments>>) -> impl IntoResponse {
    let states: Vec<_> = environments.all().iter().map(|fleet| fleet.state()).collect();
    let mut scrape = Scrape::default();
    for (metric, value) in &TOTALS {
        scrape.single(metric, states.iter().map(|state| value(state)).sum::<u64>());
    }
    let hosts = states.iter().flat_map(|state| state.nodes.keys().map(|id| state.host_state(*id)));
    scrape.family(&HOSTS, count_by_state(hosts));
    let containers = states.iter().flat_map(|state| state.containers.values()).map(|container| container.state());
    scrape.family(&CONTAINERS, count_by_state(containers));
    let hosts = || states.iter().flat_map(|state| state.live.values());
    let conditions = || hosts().filter_map(|live| live.tunnel_fault.as_ref().or(live.tunnel_warning.as_ref()));
    let count = |cause: Cause| conditions().filter(|condition| condition.kind == cause.condition_kind()).count() as u64;
    scrape.family(&TUNNEL_FAULTS, Cause::ALL.map(|cause| ([cause.name()], count(cause))));
    scrape.single(&PATH_MTU, states.iter().filter_map(|state| state.fleet.path_mtu).min().map_or(0, u64::from));
    scrape.single(&SNAPSHOT_TIME, environments.backups.snapshot_ms.load(Ordering::Relaxed) / 1000);
    scrape.single(&SNAPSHOT_FAILURES, environments.backups.snapshot_failures.load(Ordering::Relaxed));
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], scrape.encode())
}

/// Counts states by the name that the API gives them.
fn count_by_state(states: impl Iterator<Item = impl Serialize>) -> BTreeMap<[String; 1], u64> {
    let mut counts = BTreeMap::new();
    for state in states {
        *counts.entry([serde_json::json!(state).as_str().unwrap_or_default().to_owned()]).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_every_server_metric() {
        let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/metrics.md");
        let metrics: Vec<Metric> = TOTALS
            .iter()
            .map(|(metric, _)| *metric)
            .chain([HOSTS, CONTAINERS, TUNNEL_FAULTS, PATH_MTU, SNAPSHOT_TIME, SNAPSHOT_FAILURES])
            .collect();
        assert_eq!(remuda_sys::metrics::reference::check_page(&page, "server", &metrics), Ok(()));
    }
}
