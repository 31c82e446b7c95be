//! The boundary of a caller that is limited to stacks, for objects whose path does not name their stack.

use remuda_api::image::pushed_name;
use remuda_api::ingress;
use remuda_api::resource::Event;
use remuda_api::spec::StackSpec;
use remuda_decide::state::State;

use crate::admission;
use crate::caller::{Caller, Denied};
use crate::permission::Permission;

/// The stacks that Remuda runs itself, each with the permission of the routes that manage it.
const SYSTEM_STACKS: [(&str, Permission); 1] = [(ingress::STACK, Permission::HostAccess)];

/// A container that does not exist is denied too, so that the response does not reveal which ones do.
pub fn require_container(caller: &Caller, state: &State, name: &str) -> Result<(), Denied> {
    let is_own = match state.container_named(name) {
        Some(container) => caller.may_see(&container.stack),
        None => !caller.is_limited() || is_own_replica(caller, state, name),
    };
    if is_own { Ok(()) } else { Err(caller.outside(&format!("container `{name}`"))) }
}

/// Whether `name` is that of a present or past container of one of the caller's services.
fn is_own_replica(caller: &Caller, state: &State, name: &str) -> bool {
    state.services.values().filter(|service| caller.may_see(&service.stack)).any(|service| {
        let number = name.strip_prefix(&service.container_prefix());
        number.is_some_and(|number| number.starts_with(|c: char| c.is_ascii_digit()) && !number.contains('-'))
    })
}

pub fn may_see_event(caller: &Caller, state: &State, event: &Event) -> bool {
    match event.kind.split('-').next() {
        _ if !caller.is_limited() => true,
        Some("container") => is_own_replica(caller, state, &event.object),
        Some("stack" | "service" | "job") => caller.may_see(event.object.split('/').next().unwrap_or_default()),
        _ => false,
    }
}

/// Denies a spec that names an object of a stack that the caller cannot see.
pub fn require_own_data(caller: &Caller, state: &State, spec: &StackSpec) -> Result<(), Denied> {
    caller.grant.stacks.as_ref().map_or(Ok(()), |stacks| admission::check_spec(state, stacks, spec))
}

/// Denies a change of a stack that Remuda runs itself, unless the caller may manage what the stack provides.
pub fn require_manager(caller: &Caller, stack: &str, what: &str) -> Result<(), Denied> {
    match SYSTEM_STACKS.iter().find(|(name, _)| name.eq_ignore_ascii_case(stack)) {
        Some((name, permission)) => caller.require(*permission, &format!("{what} in the system stack `{name}`")),
        None => Ok(()),
    }
}

/// Denies pushing an image that a stack of someone else would run after its next deployment.
pub fn require_image(caller: &Caller, state: &State, name: &str) -> Result<(), Denied> {
    let foreign = state.services.values().filter(|service| !caller.may_see(&service.stack));
    let mut images = foreign.filter_map(|service| pushed_name(service.spec.image.as_ref()?).ok());
    if images.any(|image| image == name) { Err(caller.outside(&format!("image `{name}`"))) } else { Ok(()) }
}
