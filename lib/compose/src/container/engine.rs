//! Keys of a service that only a container engine can act on: [`read`] fills [`EngineSpec`].

use remuda_api::engine::EngineSpec;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::limits::MEMORY_MAX_BYTES;
use crate::document::report::Report;
use crate::variables::environment;

use crate::document::quantity;
use crate::storage::mounts;

mod capability;
mod device;
mod host_name;
mod image;
mod logging;
mod namespace;
mod resolver;
mod security;
mod sysctl;
mod text;
mod ulimit;

pub(crate) use host_name::{read as read_extra_hosts, read_hostname};
use text::{joined, read_word};

/// Reads `entry` if it is one of the engine's keys.
pub(crate) fn read(entry: &Field, engine: &mut EngineSpec, context: &mut Context) {
    let report = &mut context.report;
    match entry.key() {
        "volumes" => mounts::read(entry, &mut engine.mounts, context),
        "tmpfs" => mounts::read_tmpfs(entry, &mut engine.mounts, context),
        "shm_size" if quantity::is_zero_size(entry) => {}
        "shm_size" => engine.shm_bytes = quantity::size_bytes(entry, MEMORY_MAX_BYTES, report).unwrap_or(0),
        "storage_opt" => engine.storage_options = joined(environment::read_labels(entry, context)),
        "read_only" => engine.read_only = entry.boolean(report).unwrap_or(false),
        "tty" => engine.tty = entry.boolean(report).unwrap_or(false),
        "stdin_open" => engine.stdin_open = entry.boolean(report).unwrap_or(false),
        "init" => engine.init = entry.boolean(report).unwrap_or(false),
        "privileged" => engine.privileged = entry.boolean(report).unwrap_or(false),
        "cap_add" => engine.cap_add = capability::read(entry, report),
        "cap_drop" => engine.cap_drop = capability::read(entry, report),
        "security_opt" => engine.security_opt = security::read(entry, context),
        "devices" => engine.devices = device::read(entry, report),
        "device_cgroup_rules" => engine.device_cgroup_rules = device::read_rules(entry, report),
        "ulimits" => engine.ulimits = ulimit::read(entry, report),
        "sysctls" => engine.sysctls = sysctl::read(entry, context),
        "extra_hosts" => engine.extra_hosts = host_name::read(entry, report),
        "domainname" => engine.domainname = host_name::read_domain(entry, report).unwrap_or_default(),
        "dns" => engine.dns = resolver::read_servers(entry, report),
        "dns_search" => engine.dns_search = resolver::read_words(entry, report),
        "dns_opt" => engine.dns_opt = resolver::read_words(entry, report),
        "group_add" => engine.group_add = read_groups(entry, report),
        "pid" | "ipc" | "uts" | "userns_mode" | "cgroup" => namespace::read(entry, engine, report),
        "cgroup_parent" => engine.cgroup_parent = read_word(entry, "the path of a cgroup", report),
        "oom_kill_disable" => engine.oom_kill_disable = entry.boolean(report).unwrap_or(false),
        "oom_score_adj" => {
            let score = entry.signed(-1_000..=1_000, report).and_then(|score| i32::try_from(score).ok());
            engine.oom_score_adj = score.unwrap_or(0);
        }
        "pull_policy" => engine.pull = image::read_pull_policy(entry, report),
        "platform" => engine.platform = image::read_platform(entry, report),
        "runtime" => engine.oci_runtime = read_word(entry, "an OCI runtime such as `runc`", report),
        "logging" => logging::read(entry, engine, context),
        "log_driver" => engine.log_driver = logging::read_driver(entry, report),
        "log_opt" => engine.log_options = joined(environment::read_labels(entry, context)),
        _ => {}
    }
}

/// Says that a key has nobody to act on it: the runtime `process` has no engine.
pub(crate) fn report_lack(entry: &Field, report: &mut Report) {
    let message = format!(
        "`{}` requires a container engine, but this service uses the `process` runtime: remove the key, or give the \
         service an image and the `docker` runtime",
        entry.key()
    );
    entry.problem_at_key(message, report);
}

fn read_groups(field: &Field, report: &mut Report) -> Vec<String> {
    let items = field.given_items("a list of group names or IDs", report);
    items.iter().map(|item| read_word(item, "a group name or ID", report)).collect()
}
