//! The problems of an environment as Prometheus metrics.

use std::collections::BTreeMap;

use remuda_api::resource::status::FleetStatus;
use remuda_sys::metrics::{Metric, Scrape};

const SEVERITY: Metric = Metric::gauge(
    "remuda_status_severity",
    &[],
    "The exit code of `remuda status`: 0 is ok, 1 warning and 2 critical.",
);
const PROBLEMS: Metric = Metric::gauge(
    "remuda_status_problems",
    &["kind", "object", "severity", "caused_by"],
    "Number of open problems. `caused_by` is the ID of their root cause, and empty for a root cause.",
);

/// Every metric that [`encode`] writes.
pub const ALL: &[Metric] = &[SEVERITY, PROBLEMS];

/// `status` has all problems.
pub fn encode(status: &FleetStatus) -> String {
    let (mut scrape, mut counts) = (Scrape::default(), BTreeMap::<_, u64>::new());
    for problem in &status.problems {
        let cause = problem.caused_by.as_deref().unwrap_or_default();
        *counts.entry([problem.kind.as_str(), &problem.object, problem.severity.name(), cause]).or_default() += 1;
    }
    scrape.single(&SEVERITY, status.severity as u64);
    scrape.family(&PROBLEMS, counts);
    scrape.encode()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_reference_lists_these_metrics() {
        let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/metrics.md");
        assert_eq!(remuda_sys::metrics::reference::check_page(&page, "status", super::ALL), Ok(()));
    }
}
