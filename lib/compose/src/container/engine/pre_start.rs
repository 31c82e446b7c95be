//! The `pre_start` hooks of a service.

use remuda_api::engine::{PreStartHook, TIME_LIMIT_MS};

use super::text::joined;
use crate::container::{command, engine::image};
use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::quantity;
use crate::keys;
use crate::variables::environment;

pub(super) fn read(field: &Field, context: &mut Context) -> Vec<PreStartHook> {
    let items = field.given_items("a list of hooks, each with `command:` or `image:`", &mut context.report);
    items.iter().map(|item| read_hook(item, context)).collect()
}

fn read_hook(field: &Field, context: &mut Context) -> PreStartHook {
    let mut hook = PreStartHook::default();
    let entries = keys::acted(field, &keys::PRE_START, &mut context.report);
    for entry in &entries {
        let report = &mut context.report;
        match entry.key() {
            "image" => hook.image = image::read_reference(entry, report).unwrap_or_default(),
            "command" => hook.command = command::read(entry, context.dialect, report).unwrap_or_default(),
            "environment" => hook.environment = joined(environment::read_environment(entry, context)),
            "user" => hook.user = entry.line("a user name or ID such as `0:0`", report).unwrap_or_default().to_owned(),
            "working_dir" => hook.working_dir = command::read_directory(entry, report).unwrap_or_default(),
            "privileged" => hook.privileged = entry.boolean(report).unwrap_or(false),
            "x-remuda" => {
                for limit in keys::acted(entry, &keys::HOOK_X_REMUDA, report) {
                    hook.time_limit_ms = quantity::duration_ms(&limit, TIME_LIMIT_MS, report);
                }
            }
            _ => hook.per_replica = entry.boolean(report).unwrap_or(false),
        }
    }
    if !entries.iter().any(|entry| matches!(entry.key(), "command" | "image")) {
        field.problem("has neither `command:` nor `image:`, so it would run the service itself", &mut context.report);
    }
    hook
}
