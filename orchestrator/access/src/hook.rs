//! The decisions of deploy hooks.

use remuda_api::access::{HookAction, HookCreate};
use remuda_api::resource::FieldError;
use remuda_api::spec::REPLICAS_MAX;
use remuda_api::{ingress, names};
use remuda_decide::state::{Service, State};

use crate::notification;

/// The beginning of a hook's secret.
pub const SECRET_PREFIX: &str = "remuda_hook_";
/// Per environment.
const HOOKS_MAX: usize = 1_000;

/// Everything that prevents the creation of a hook for `service`.
pub fn check(state: &State, request: &HookCreate, service: &Service) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut reject = |field: &str, message: String| errors.push(FieldError { field: field.into(), message });
    let name = &request.name;
    if let Err(why) = names::check_label(name) {
        reject("name", why.to_string());
    } else if state.access.hooks.values().any(|hook| hook.name == *name) {
        reject("name", format!("hook `{name}` already exists: choose another name, or run `remuda hook rm {name}`"));
    } else if state.access.hooks.len() >= HOOKS_MAX {
        reject("name", format!("the limit of {HOOKS_MAX} hooks is reached: remove one first"));
    }
    let is_scalable = !service.is_global() && service.sidekick_of == 0;
    if service.removing || service.stack == ingress::STACK || !service.spec.has_containers() {
        reject("service", format!("`{}` is not a service that can be redeployed or scaled", service.path()));
    } else if request.action != HookAction::Redeploy && !is_scalable {
        reject("service", format!("`{}` is a global service or a sidekick, and cannot be scaled", service.path()));
    }
    match request.action {
        HookAction::Scale { replicas: max } | HookAction::ScaleBy { max, .. } if max > REPLICAS_MAX => {
            reject("action", format!("a service can have at most {REPLICAS_MAX} replicas"));
        }
        HookAction::ScaleBy { step: 0, .. } => reject("action.step", "must not be 0".into()),
        HookAction::ScaleBy { min, max, .. } if min > max => reject("action.min", "is greater than `max`".into()),
        _ => {}
    }
    errors
}

/// The scale after `action`, or `None` if it does not scale. A step never moves the scale in the opposite direction.
pub fn scaled(action: HookAction, current: u32) -> Option<u32> {
    match action {
        HookAction::Redeploy => None,
        HookAction::Scale { replicas } => Some(replicas),
        HookAction::ScaleBy { step, min, max } => {
            let next = current.saturating_add_signed(step).min(max).max(min);
            Some(if step > 0 { next.max(current) } else { next.min(current) })
        }
    }
}

/// Whether `body` is a notification about something other than a new version of `image`.
pub fn is_unrelated(body: &[u8], image: Option<&str>) -> bool {
    notification::reason_to_ignore(&|_| None, body, image).is_some()
}
