//! `x-remuda: {dns: …}`: how the name of a service is answered.

use remuda_api::dns::{AddressOrder, DnsSpec, TTL_MAX_S, WhenEmpty};
use remuda_api::spec::{REPLICAS_MAX, ServiceSpec};

use crate::document::field::Field;
use crate::document::report::Report;
use crate::keys;

const WHEN_EMPTY: &[(&str, WhenEmpty)] = &[("nodata", WhenEmpty::Nodata), ("last_resort", WhenEmpty::LastResort)];

pub(crate) fn read(field: &Field, report: &mut Report) -> DnsSpec {
    let mut dns = DnsSpec::default();
    for entry in keys::acted(field, &keys::SERVICE_DNS, report) {
        match entry.key() {
            "order" => {
                let choices = AddressOrder::ALL.map(|order| (order.name(), order));
                dns.order = entry.choice(&choices, report).unwrap_or_default();
            }
            "limit" => dns.limit = number(&entry, "a number of addresses", 1, REPLICAS_MAX, report),
            "ttl" => dns.ttl_s = number(&entry, "seconds", 0, TTL_MAX_S, report),
            "include_unhealthy" => dns.include_unhealthy = entry.boolean(report).unwrap_or(false),
            "rescue" => dns.rescue = entry.boolean(report).unwrap_or(false),
            _ => dns.when_empty = entry.choice(WHEN_EMPTY, report).unwrap_or_default(),
        }
    }
    dns
}

fn number(entry: &Field, what: &str, least: u32, most: u32, report: &mut Report) -> Option<u32> {
    let number = entry.number(what, u64::from(least)..=u64::from(most), report)?;
    u32::try_from(number).ok()
}

/// What must hold between `dns` and the service's other keys, once all are read.
pub(crate) fn check(entry: &Field, service: &ServiceSpec, report: &mut Report) {
    let leads_on = service.external.as_ref().is_some_and(|external| external.hostname.is_some());
    if entry.key() == "dns" && leads_on && service.dns != DnsSpec::default() {
        let message = "these settings do not apply to an external service with a `hostname`, which upstream DNS \
            servers resolve: remove them";
        entry.problem_at_key(message, report);
    }
}
