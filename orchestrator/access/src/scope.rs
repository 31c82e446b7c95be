//! The boundary of a caller that is limited to stacks, for objects whose path does not name their stack.

use remuda_api::blob::BlobKind;
use remuda_api::image::pushed_name;
use remuda_api::resource::Event;
use remuda_api::spec::StackSpec;
use remuda_state::state::State;

use crate::caller::{Caller, Denied};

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

/// Denies a spec that names a volume, secret or config of a stack that the caller cannot see.
pub fn require_own_data(caller: &Caller, state: &State, spec: &StackSpec) -> Result<(), Denied> {
    if !caller.is_limited() {
        return Ok(());
    }
    if let Some((name, _)) = spec.services.iter().find(|(_, service)| service.has_read_only_socket()) {
        return Err(
            caller.outside(&format!("the read-only Docker socket of service `{name}`, which lists every stack,"))
        );
    }
    let is_foreign = |stack: &str| !stack.is_empty() && !caller.may_see(stack);
    for (key, volume) in &spec.volumes {
        let name = volume.full_name(&spec.name, key);
        let mut foreign = state.volumes.values().filter(|stored| is_foreign(&stored.stack));
        let is_stored = foreign.any(|stored| {
            stored.name == name || stored.declaration.as_ref().is_some_and(|declared| declared.name == name)
        });
        if is_stored {
            return Err(caller.outside(&format!("volume `{name}`")));
        }
    }
    for (kind, section) in [(BlobKind::Secret, &spec.secrets), (BlobKind::Config, &spec.configs)] {
        for (key, blob) in section {
            let full_name = blob.full_name(&spec.name, key);
            let name = full_name.split('@').next().unwrap_or_default();
            if state
                .blobs
                .values()
                .any(|stored| stored.kind == kind && stored.name == name && is_foreign(&stored.stack))
            {
                return Err(caller.outside(&format!("{} `{name}`", kind.name())));
            }
        }
    }
    Ok(())
}

/// Denies pushing an image that a stack of someone else would run after its next deployment.
pub fn require_image(caller: &Caller, state: &State, name: &str) -> Result<(), Denied> {
    let foreign = state.services.values().filter(|service| !caller.may_see(&service.stack));
    let mut images = foreign.filter_map(|service| pushed_name(service.spec.image.as_ref()?).ok());
    if images.any(|image| image == name) { Err(caller.outside(&format!("image `{name}`"))) } else { Ok(()) }
}
