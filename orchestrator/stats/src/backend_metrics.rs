//! The Prometheus metrics about the containers of adaptive services.

use remuda_api::traffic::BackendTraffic;
use remuda_sys::metrics::{Metric, Scrape};

const CONTAINER: &[&str] = &["stack", "service", "container"];
const SHARE: Metric = Metric::gauge(
    "remuda_backend_share_ratio",
    CONTAINER,
    "A container's part of its service's recent connections and requests.",
);
const RESPONSE: Metric = Metric::gauge(
    "remuda_backend_response_seconds",
    CONTAINER,
    "Geometric mean of a container's recent response times.",
);
const WEIGHT: Metric = Metric::gauge(
    "remuda_backend_weight_ratio",
    &["stack", "service", "container", "condition"],
    "A container's weight for published ports, from 0 to 1. The condition, such as `slow` or `warming-up`, explains it.",
);

/// Every metric that [`encode`] writes.
pub const ALL: &[Metric] = &[SHARE, RESPONSE, WEIGHT];

pub fn encode(backends: &[BackendTraffic]) -> String {
    let mut scrape = Scrape::default();
    let loads =
        || backends.iter().filter_map(|one| Some(([&one.stack, &one.service, &one.container], one.load.as_ref()?)));
    scrape.family(&SHARE, loads().filter_map(|(labels, load)| Some((labels, load.share_percent? / 100.0))));
    scrape.family(&RESPONSE, loads().filter_map(|(labels, load)| Some((labels, load.response_time_us? as f64 / 1e6))));
    let weights = loads()
        .map(|([stack, service, name], load)| ([stack, service, name, &load.condition], load.weight_percent / 100.0));
    scrape.family(&WEIGHT, weights);
    scrape.encode()
}
