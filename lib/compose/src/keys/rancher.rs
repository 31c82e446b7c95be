//! Every key of `rancher-compose.yml`. Keys of Compose may stand beside those of [`SERVICE`]; `overlay` sorts them.

use super::table::Inner::{List, Map};
use super::table::{Table, now, now_in};
use super::{check, tables};
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;

pub(crate) static FILE: Table = Table {
    expected: "a map with `services:`",
    keys: &[now("version"), now("services"), now("catalog"), now(".catalog")],
};

/// What Rancher knows about a service and Compose does not, or knows otherwise.
pub(crate) static SERVICE: Table = Table {
    expected: "a map of keys such as `scale:`",
    keys: &[
        now("scale"),
        now("start_on_create"),
        now("retain_ip"),
        now_in("health_check", Map(&tables::HEALTH_CHECK)),
        now_in("lb_config", Map(&LB_CONFIG)),
        now("external_ips"),
        now("hostname"),
        now("metadata"),
        now_in("upgrade_strategy", Map(&UPGRADE_STRATEGY)),
        now("drain_timeout_ms"),
        now("milli_cpu_reservation"),
        now("load_balancer_config"),
        now("default_cert"),
        now("certs"),
        now_in("scale_policy", Map(&SCALE_POLICY)),
        now("service_schemas"),
        now("storage_driver"),
        now("network_driver"),
        now("type"),
        now("vcpu"),
        now("memory"),
        now("userdata"),
        now("disks"),
    ],
};

pub(crate) static LB_CONFIG: Table = Table {
    expected: "a map with `port_rules:`",
    keys: &[
        now_in("port_rules", List(&PORT_RULE)),
        now("certs"),
        now("default_cert"),
        now("config"),
        now("stickiness_policy"),
    ],
};

pub(crate) static PORT_RULE: Table = Table {
    expected: "a rule with `source_port:`, `target_port:` and `service:`",
    keys: &[
        now("source_port"),
        now("target_port"),
        now("service"),
        now("protocol"),
        now("priority"),
        now("hostname"),
        now("path"),
        now("selector"),
        now("backend_name"),
        now("container"),
        now("environment"),
        now("region"),
        now("weight"),
    ],
};

pub(crate) static UPGRADE_STRATEGY: Table = Table {
    expected: "a map with `batch_size:`, `interval_millis:` and `start_first:`",
    keys: &[now("batch_size"), now("interval_millis"), now("start_first")],
};

pub(crate) static SCALE_POLICY: Table =
    Table { expected: "a map with `min:`, `max:` and `increment:`", keys: &[now("min"), now("max"), now("increment")] };

/// Reports a key at the top level that is none.
pub(crate) fn unknown_in_file(entry: &Field, report: &mut Report) {
    let advice = match tables::FILE.find(entry.key()) {
        Some(_) => "it belongs in the Compose file".to_owned(),
        None => check::advice(entry.key(), &FILE),
    };
    report.tolerable_problem(entry.key_place(), format!("unknown key {}: {advice}", shown(entry.key())));
}

/// Reports a key of a service that neither Rancher nor Compose knows.
pub(crate) fn unknown_in_service(entry: &Field, compose: &Table, report: &mut Report) {
    if report.is_full() {
        return entry.problem_at_key("unknown key", report);
    }
    let names = || SERVICE.keys.iter().chain(compose.keys).map(|key| key.name);
    let advice = match (tables::HEALTH_CHECK.find(entry.key()), check::nearest(entry.key(), names())) {
        (_, Some(near)) => format!("did you mean `{near}`?"),
        (Some(_), None) => "it belongs under `health_check:`".to_owned(),
        (None, None) if PORT_RULE.find(entry.key()).is_some() => "it belongs under `lb_config.port_rules:`".to_owned(),
        (None, None) => "remove it, or prefix it with `x-` to keep it as an extension field".to_owned(),
    };
    report.tolerable_problem(entry.key_place(), format!("unknown key {}: {advice}", shown(entry.key())));
}

/// The block that describes an entry; the second is format 1's.
pub(crate) const CATALOG_BLOCKS: [&str; 2] = ["catalog", ".catalog"];

/// The value at `path` describes the entry: a dollar there is a dollar.
pub(crate) fn is_in_catalog(path: &str) -> bool {
    CATALOG_BLOCKS.iter().any(|block| path.strip_prefix(block).is_some_and(|rest| rest.starts_with('.')))
}
