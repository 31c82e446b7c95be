//! Keys of a service that only a container engine can act on: [`read`] fills [`EngineSpec`].

use remuda_api::engine::EngineSpec;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::report::Report;
use crate::variables::environment;

use crate::storage::mounts;

pub(crate) mod capability;
pub(crate) mod device;
pub(crate) mod host_name;
pub(crate) mod image;
mod logging;
pub(crate) mod namespace;
mod pre_start;
pub(crate) mod resolver;
pub(crate) mod security;
pub(crate) mod sysctl;
pub(crate) mod text;
pub(crate) mod ulimit;

use text::{joined, read_word};

/// Reads `entry` if it is one of the engine's keys that have no row in [`crate::plain`].
pub(crate) fn read(entry: &Field, engine: &mut EngineSpec, context: &mut Context) {
    let report = &mut context.report;
    match entry.key() {
        "volumes" => mounts::read(entry, &mut engine.mounts, context),
        "tmpfs" => mounts::read_tmpfs(entry, &mut engine.mounts, context),
        "pre_start" => engine.pre_start = pre_start::read(entry, context),
        "cgroup" => namespace::read_cgroup(entry, report),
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

pub(crate) fn read_groups(field: &Field, report: &mut Report) -> Vec<String> {
    let items = field.given_items("a list of group names or IDs", report);
    items.iter().map(|item| read_word(item, "a group name or ID", report)).collect()
}
