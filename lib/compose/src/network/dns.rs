//! `x-remuda: {dns: …}`: how the name of a service is answered.

use remuda_api::dns::{DnsSpec, WhenEmpty};
use remuda_api::spec::ServiceSpec;

use crate::document::field::Field;
use crate::document::report::Report;

pub(crate) const WHEN_EMPTY: &[(&str, WhenEmpty)] =
    &[("nodata", WhenEmpty::Nodata), ("last_resort", WhenEmpty::LastResort)];

/// What must hold between `dns` and the service's other keys, once all are read.
pub(crate) fn check(entry: &Field, service: &ServiceSpec, report: &mut Report) {
    let leads_on = service.external.as_ref().is_some_and(|external| external.hostname.is_some());
    if entry.key() == "dns" && leads_on && service.dns != DnsSpec::default() {
        let message = "these settings do not apply to an external service with a `hostname`, which upstream DNS \
            servers resolve: remove them";
        entry.problem_at_key(message, report);
    }
}
