//! Every key Compose knows, and what becomes of each: [`acted`] sorts the entries of a map by it.
//!
//! The tables are in `keys/tables.rs`; `schema_test` compares them with the published schema wherever that is at hand.

use super::table::{Fate, Inner, Key, Table};
use super::tables::*;
use crate::document::field::Field;
use crate::document::limits::SHOWN_MAX_CHARS;
use crate::document::problem::shown;
use crate::document::report::{Place, Report};
use crate::document::value::Value;

/// Keys for which Docker treats an empty value, typically `${VARIABLE:-}`, as if the key were absent.
const EMPTY_IS_UNSET: &[&str] = &[
    "cgroup_parent",
    "condition",
    "container_name",
    "cpuset",
    "dns",
    "dns_search",
    "domainname",
    "driver",
    "endpoint_mode",
    "failure_action",
    "format",
    "gid",
    "host_ip",
    "hostname",
    "ipc",
    "ipv4_address",
    "ipv6_address",
    "log_driver",
    "mac_address",
    "mode",
    "name",
    "net",
    "network_mode",
    "pid",
    "platform",
    "propagation",
    "protocol",
    "pull_policy",
    "published",
    "restart",
    "runtime",
    "stop_signal",
    "subpath",
    "uid",
    "user",
    "userns_mode",
    "uts",
    "volume_driver",
    "working_dir",
];

/// The entries of map `field` that are acted on. Reports unknown keys, and once per key those left for later, whose own
/// keys are checked all the same. `x-…` is anybody's and passed over.
pub(crate) fn acted<'a>(field: &'a Field<'_>, table: &'static Table, report: &mut Report) -> Vec<Field<'a>> {
    let mut entries = field.entries(table.expected, report);
    // Rancher accepts the service keys of both formats in either one.
    let other = match report.is_lenient {
        true if std::ptr::eq(table, &SERVICE_V1) => &SERVICE,
        true if std::ptr::eq(table, &SERVICE) => &SERVICE_V1,
        _ => table,
    };
    entries.retain(|entry| match table.find(entry.key()).or_else(|| other.find(entry.key())) {
        Some(key) if entry.node.is_blank() && EMPTY_IS_UNSET.contains(&key.name) => false,
        Some(Key { fate: Fate::Acted, .. }) => true,
        Some(Key { name, fate: Fate::Noticed(meaning), inner, .. }) => {
            not_yet(entry.key_place(), name, meaning, report);
            check_inner(entry, *inner, report);
            false
        }
        Some(Key { name, fate: Fate::Refused(reason), .. }) => {
            entry.problem_at_key(format!("`{name}` is not supported: {reason}"), report);
            false
        }
        None if entry.key().starts_with("x-") => false,
        None => {
            unknown(entry, table, report);
            false
        }
    });
    entries
}

/// Says that `what`, in backticks, is left out, and what that means.
pub(crate) fn not_yet(place: Place, what: &str, meaning: &str, report: &mut Report) {
    report.notice(place, format!("`{what}` is ignored: {meaning}"));
}

/// Reports unknown keys below a key that is left for later.
pub(crate) fn check_inner(field: &Field, inner: Inner, report: &mut Report) {
    match (inner, &field.node.value) {
        (Inner::Map(table), Value::Map(_)) => check_table(field, table, report),
        (Inner::List(table), Value::List(_)) => {
            for item in field.items("", report) {
                check_inner(&item, Inner::Map(table), report);
            }
        }
        (Inner::Named(table), Value::Map(_)) => {
            for entry in field.members() {
                check_inner(&entry, Inner::Map(table), report);
            }
        }
        _ => {}
    }
}

fn check_table(field: &Field, table: &'static Table, report: &mut Report) {
    for entry in field.entries(table.expected, report) {
        match table.find(entry.key()) {
            Some(key) => check_inner(&entry, key.inner, report),
            None if entry.key().starts_with("x-") => {}
            None => unknown(&entry, table, report),
        }
    }
}

fn unknown(entry: &Field, table: &Table, report: &mut Report) {
    if report.is_full() {
        return entry.problem_at_key("unknown key", report);
    }
    let message = format!("unknown key {}: {}", shown(entry.key()), advice(entry.key(), table));
    report.tolerable_problem(entry.key_place(), message);
}

pub(crate) fn advice(key: &str, table: &Table) -> String {
    if std::ptr::eq(table, &SERVICE_V1) && SERVICE.find(key).is_some() {
        return "Compose 1 files do not support this key: put the services under a top-level `services:`".to_owned();
    }
    if let Some(place) = elsewhere(key, table) {
        return format!("it belongs under `{place}:`");
    }
    match nearest(key, table.keys.iter().map(|key| key.name)) {
        Some(name) => format!("did you mean `{name}`?"),
        None => "remove it, or prefix it with `x-` to keep it as an extension field".to_owned(),
    }
}

/// Where a key belongs that someone wrote a level too high.
fn elsewhere(key: &str, table: &Table) -> Option<&'static str> {
    let places: &[(&str, &Table)] = match () {
        () if std::ptr::eq(table, &SERVICE) => &[
            ("deploy", &DEPLOY),
            ("deploy.resources", &RESOURCES),
            ("deploy.resources.limits", &LIMITS),
            ("deploy.placement", &PLACEMENT),
            ("healthcheck", &HEALTHCHECK),
            ("x-remuda", &X_REMUDA),
        ],
        () if std::ptr::eq(table, &DEPLOY) => {
            &[("resources", &RESOURCES), ("resources.limits", &LIMITS), ("placement", &PLACEMENT)]
        }
        () if std::ptr::eq(table, &RESOURCES) => &[("limits", &LIMITS)],
        () if std::ptr::eq(table, &X_REMUDA) => {
            &[("health_check", &HEALTH_CHECK), ("dns", &SERVICE_DNS), ("policy", &super::POLICY)]
        }
        () if std::ptr::eq(table, &HEALTH_CHECK) => &[("recreate_on_quorum_strategy_config", &QUORUM)],
        () if std::ptr::eq(table, &VOLUME) => &[("x-remuda", &VOLUME_EXTENSION)],
        () if std::ptr::eq(table, &VOLUME_EXTENSION) => {
            &[("backup", &VOLUME_BACKUP), ("standby", &VOLUME_STANDBY), ("snapshot", &VOLUME_SNAPSHOT)]
        }
        () if std::ptr::eq(table, &VOLUME_BACKUP) => &[("keep", &RETENTION), ("verify", &VOLUME_VERIFY)],
        () => &[],
    };
    places.iter().find(|(_, table)| table.find(key).is_some()).map(|(place, _)| *place)
}

/// The name that differs least from `wrong`, if it differs little enough to be meant.
pub(crate) fn nearest<'n>(wrong: &str, names: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let wrong = wrong.to_ascii_lowercase().replace('-', "_");
    let len = wrong.chars().count();
    if len > SHOWN_MAX_CHARS {
        return None;
    }
    let limit = (len / 3).clamp(1, 3);
    let scored = names.filter(|name| name.len().abs_diff(wrong.len()) <= limit);
    let scored = scored.map(|name| (strsim::osa_distance(&wrong, &name.to_ascii_lowercase().replace('-', "_")), name));
    scored.filter(|(distance, _)| *distance <= limit).min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typing_error_is_answered_with_the_key_that_was_meant() {
        let names = || SERVICE.keys.iter().map(|key| key.name);
        for (wrong, meant) in
            [("imgae", "image"), ("port", "ports"), ("Environment", "environment"), ("depends-on", "depends_on")]
        {
            assert_eq!(nearest(wrong, names()), Some(meant), "{wrong}");
        }
        for nonsense in ["", "zzz", "replica_count_of_all", &"x".repeat(10_000)] {
            assert_eq!(nearest(nonsense, names()), None, "{nonsense}");
        }
    }
}
