//! The plain service keys, whose value sets one field of the spec and depends on no other key.
//!
//! The reader, the printer and `locate` all use these rows. Keys that need more logic are code in those three places.

use remuda_api::dns::{AddressOrder, TTL_MAX_S};
use remuda_api::health::limits::DRAIN_MAX_MS;
use remuda_api::spec::{REPLICAS_MAX, ServiceSpec, WEIGHT_MAX};
use remuda_api::traffic::{Balance, CLIENT_RATE_MAX};
use serde_json::{Value, json};

use crate::container::engine::text::{joined, read_word};
use crate::container::engine::{
    self, capability, device, host_name, image, namespace, resolver, security, sysctl, ulimit,
};
use crate::container::{command, resources, signal};
use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::limits::GRACE_MAX_MS;
use crate::document::quantity::{duration, duration_ms, size};
use crate::network::{dns, traffic};
use crate::variables::environment;

#[cfg(test)]
mod tests;

pub(crate) struct Row {
    pub key: &'static str,
    /// The key with its section, such as `x-remuda.weight`.
    pub path: &'static str,
    /// The path below a service in the API.
    pub field: &'static str,
    pub read: fn(&Field, &mut ServiceSpec, &mut Context),
    pub print: fn(&ServiceSpec) -> Value,
    /// Whether the field differs from the default of its type, or the row is marked [`ALWAYS`].
    pub is_printed: fn(&ServiceSpec) -> bool,
}

pub(crate) fn rows() -> impl Iterator<Item = &'static Row> {
    GROUPS.iter().copied().flatten()
}

/// Reads `entry`, a key of `section`, if it has a row. Returns whether it has one.
pub(crate) fn read(section: &str, entry: &Field, service: &mut ServiceSpec, context: &mut Context) -> bool {
    let row = rows().find(|row| row.path.strip_prefix(section) == Some(entry.key()));
    row.inspect(|row| (row.read)(entry, service, context)).is_some()
}

/// Marks a key that is printed whatever its value.
const ALWAYS: bool = true;

fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

/// A row is `"KEY": FIELD = VALUE;`. The field is printed as JSON, or through the function after `=>`.
/// A group is a run of keys that are printed together, in this order.
macro_rules! rows {
    (|$entry:ident, $context:ident, $report:ident| $($group:ident in $section:literal {
        $($key:literal $($always:ident)?: $first:ident $(.$rest:ident)* = $value:expr $(=> $print:expr)?;)*
    })*) => {
        const GROUPS: &[&[Row]] = &[$($group),*];
        $(pub(crate) const $group: &[Row] = &[$(Row {
            key: $key,
            path: concat!($section, $key),
            field: concat!(stringify!($first) $(, ".", stringify!($rest))*),
            read: |$entry, service, $context| {
                #[allow(unused_variables, reason = "some readers take the whole context")]
                let $report = &mut $context.report;
                service.$first $(.$rest)* = $value;
            },
            print: |service| json!($($print)?(service.$first $(.$rest)*.clone())),
            is_printed: |service| $($always ||)? is_set(&service.$first $(.$rest)*),
        }),*];)*
    };
}

rows! { |entry, context, report|
    PROGRAM in "" {
        "entrypoint": entrypoint = command::read(entry, context.dialect, report);
        "command": command = command::read(entry, context.dialect, report);
        "environment": environment = environment::read_environment(entry, context);
        "user": user = entry.line("a user name or ID such as `1000:1000`", report).map(str::to_owned);
        "working_dir": working_dir = command::read_directory(entry, report);
        "hostname": hostname = host_name::read_hostname(entry, report);
    }
    STOP in "" {
        "stop_grace_period" ALWAYS: stop_grace_ms =
            duration_ms(entry, 0..=GRACE_MAX_MS, report).unwrap_or(0) => duration;
        "stop_signal": stop_signal = signal::read(entry, report);
    }
    ENGINE in "" {
        "read_only": engine.read_only = entry.boolean(report).unwrap_or(false);
        "tty": engine.tty = entry.boolean(report).unwrap_or(false);
        "stdin_open": engine.stdin_open = entry.boolean(report).unwrap_or(false);
        "init": engine.init = entry.boolean(report).unwrap_or(false);
        "privileged": engine.privileged = entry.boolean(report).unwrap_or(false);
        "oom_kill_disable": engine.oom_kill_disable = entry.boolean(report).unwrap_or(false);
        "cap_add": engine.cap_add = capability::read(entry, report);
        "cap_drop": engine.cap_drop = capability::read(entry, report);
        "device_cgroup_rules": engine.device_cgroup_rules = device::read_rules(entry, report);
        "sysctls": engine.sysctls = sysctl::read(entry, context);
        "extra_hosts": engine.extra_hosts = host_name::read(entry, report);
        "dns": engine.dns = resolver::read_servers(entry, report);
        "dns_search": engine.dns_search = resolver::read_words(entry, report);
        "dns_opt": engine.dns_opt = resolver::read_words(entry, report);
        "group_add": engine.group_add = engine::read_groups(entry, report);
        "storage_opt": engine.storage_options = joined(environment::read_labels(entry, context));
        "pid": engine.pid_mode = namespace::read(entry, &["host"], report);
        "ipc": engine.ipc_mode = namespace::read(entry, &["host", "private", "shareable"], report);
        "userns_mode": engine.userns_mode = namespace::read(entry, &["host"], report);
        "uts": engine.uts_mode = namespace::read(entry, &["host"], report);
        "pull_policy": engine.pull = image::read_pull_policy(entry, report);
        "platform": engine.platform = image::read_platform(entry, report);
        "cpuset": engine.cpuset = resources::read_cpuset(entry, report);
        "domainname": engine.domainname = host_name::read_domain(entry, report).unwrap_or_default();
        "cgroup_parent": engine.cgroup_parent = read_word(entry, "the path of a cgroup", report);
        "runtime": engine.oci_runtime = read_word(entry, "an OCI runtime such as `runc`", report);
        "security_opt": engine.security_opt = security::read(entry, context) => security::print;
        "devices": engine.devices = device::read(entry, report) => device::print;
        "ulimits": engine.ulimits = ulimit::read(entry, report) => ulimit::print;
    }
    SHARED_MEMORY in "" {
        "shm_size": engine.shm_bytes = resources::read_shm(entry, report).unwrap_or(0) => size;
    }
    PRIORITY in "" {
        "cpu_shares": engine.cpu_shares = entry.integer(resources::CPU_SHARES, report).unwrap_or(0);
        "oom_score_adj": engine.oom_score_adj = entry.signed(-1_000..=1_000, report).unwrap_or(0) as i32;
    }
    REPLICA in "x-remuda." {
        "drain_timeout_ms" ALWAYS: drain_timeout_ms =
            entry.number("a whole number of milliseconds", 0..=DRAIN_MAX_MS, report).unwrap_or(0);
        "start_on_create" ALWAYS: start_on_create = entry.boolean(report).unwrap_or(true);
        "retain_ip" ALWAYS: retain_ip = entry.boolean(report).unwrap_or(false);
        "weight" ALWAYS: weight = entry.bounded("a weight", 1..=WEIGHT_MAX, report).unwrap_or(1);
    }
    TRAFFIC in "x-remuda." {
        "balance": traffic.balance =
            entry.choice(&Vec::from_iter(Balance::all().map(|one| (one.name(), one))), report).unwrap_or_default() => Balance::name;
        "affinity_timeout": traffic.affinity_timeout_s = traffic::read_affinity(entry, report) => seconds;
        "warmup": traffic.warmup_ms = traffic::read_warmup(entry, report) => traffic::print_warmup;
        "prefer": traffic.prefer = traffic::read_prefer(entry, report);
        "dsr": traffic.dsr = entry.boolean(report);
        "source_ranges": traffic.source_ranges = traffic::read_ranges(entry, report);
        "client_rate": traffic.client_rate = entry.bounded("connections per second", 1..=CLIENT_RATE_MAX, report);
        "host_firewall": traffic.host_firewall = entry.boolean(report).unwrap_or(false);
        "link_local": traffic.link_local = entry.boolean(report).unwrap_or(false);
        "eject": traffic.eject = entry.boolean(report).unwrap_or(false);
        "canary": traffic.canary = traffic::read_canary(entry, report) => traffic::print_canary;
        "rollout_analysis": traffic.skip_rollout_analysis = entry.boolean(report) == Some(false) => std::ops::Not::not;
    }
    DNS in "x-remuda.dns." {
        "order": dns.order = entry.choice(&AddressOrder::ALL.map(|one| (one.name(), one)), report).unwrap_or_default();
        "limit": dns.limit = entry.bounded("a number of addresses", 1..=REPLICAS_MAX, report);
        "ttl": dns.ttl_s = entry.bounded("seconds", 0..=TTL_MAX_S, report);
        "when_empty": dns.when_empty = entry.choice(dns::WHEN_EMPTY, report).unwrap_or_default();
        "include_unhealthy": dns.include_unhealthy = entry.boolean(report).unwrap_or(false);
        "rescue": dns.rescue = entry.boolean(report).unwrap_or(false);
    }
}

fn seconds(count: Option<u32>) -> Option<String> {
    count.map(|count| format!("{count}s"))
}
