//! Validates `pre_start` hooks, and that all agents know them and image mounts.

use remuda_api::engine::{HOOK_TIME_LIMIT_FEATURE, PRE_START_FEATURE, TIME_LIMIT_MS};
use remuda_api::spec::ServiceSpec;

use super::{Faults, shown};
use crate::state::State;

/// Each hook is a container that exists until the service has started.
const HOOKS_MAX: usize = 16;
/// The hooks are sent in assignments and stored in a label of the container.
const HOOKS_MAX_BYTES: usize = 64 << 10;

pub(super) fn check(state: &State, name: &str, service: &ServiceSpec, faults: &mut Faults) {
    let (hooks, base) = (&service.engine.pre_start, format!("services.{}.engine", shown(name)));
    let has_image_mount = service.engine.mounts.iter().any(|mount| mount.kind == "image");
    let needs = [
        ("pre_start", !hooks.is_empty(), PRE_START_FEATURE),
        ("pre_start", hooks.iter().any(|hook| hook.time_limit_ms.is_some()), HOOK_TIME_LIMIT_FEATURE),
        ("mounts", has_image_mount, PRE_START_FEATURE),
    ];
    for (field, is_used, feature) in needs {
        if is_used && let Some(host) = state.host_without(feature) {
            faults.add(format!("{base}.{field}"), format!("the agent on host {host} is too old for it: upgrade it"));
        }
    }
    if hooks.len() > HOOKS_MAX {
        let why = format!("has {} hooks; the limit for a service is {HOOKS_MAX}", hooks.len());
        return faults.add(format!("{base}.pre_start"), why);
    }
    let mut total_bytes = 0;
    for (index, hook) in hooks.iter().enumerate() {
        let texts =
            || [&hook.image, &hook.user, &hook.working_dir].into_iter().chain(&hook.command).chain(&hook.environment);
        total_bytes += texts().map(|text| text.len() + 1).sum::<usize>();
        let why = match () {
            () if hook.image.is_empty() && hook.command.is_empty() => "needs a command or an image",
            () if texts().any(|text| text.contains('\0')) => "must not contain a NUL character",
            () if hook.environment.iter().any(|pair| pair.find('=').unwrap_or(0) == 0) => {
                "has a variable that is not `KEY=value`"
            }
            () if hook.time_limit_ms.is_some_and(|ms| !TIME_LIMIT_MS.contains(&ms)) => {
                "must have a time limit between 1 second and 30 days"
            }
            () => continue,
        };
        faults.add(format!("{base}.pre_start[{index}]"), why);
    }
    if total_bytes > HOOKS_MAX_BYTES {
        faults.add(format!("{base}.pre_start"), format!("is {total_bytes} bytes long; the limit is {HOOKS_MAX_BYTES}"));
    }
}
