//! The rights to run a command in a container. They are those that deploying its service needs, because the command can
//! use everything that the spec gives the container.

use remuda_api::spec::{RuntimeKind, ServiceSpec};
use remuda_decide::access::host_access;
use remuda_decide::ownership::Reference;
use remuda_decide::state::{Container, Service, State};

use crate::admission;
use crate::caller::{Caller, Denied};

pub(crate) fn require_host(caller: &Caller, state: &State, what: &str) -> Result<(), Denied> {
    caller.require_host_access(what)?;
    if state.fleet.settings.host_access {
        Ok(())
    } else {
        caller.require_admin(&format!("with host_access=false, {what}"))
    }
}

/// The specs that decide what a container can do: the one that it runs and the current one. A primary and its sidekicks
/// are deployed together and can share volumes and namespaces, so all of them count.
fn specs<'a>(state: &'a State, container: &'a Container) -> Vec<(&'a Service, &'a ServiceSpec)> {
    let primary = if container.beside.is_empty() { &container.name } else { &container.beside };
    let mut specs = Vec::new();
    for one in state.containers.values().filter(|one| one.name == *primary || one.beside == *primary) {
        let Some(service) = state.services.get(&one.service_id) else { continue };
        specs.extend([(&**service, &service.spec), (&**service, service.spec_as_of(one.spec_revision))]);
    }
    specs.dedup_by(|a, b| std::ptr::eq(a.1, b.1));
    specs
}

/// Whether the container's host can be reached from it.
pub fn has_host_access(state: &State, container: &Container) -> bool {
    reaches_host(state, container, &specs(state, container))
}

fn reaches_host(state: &State, container: &Container, specs: &[(&Service, &ServiceSpec)]) -> bool {
    container.runtime == RuntimeKind::Process
        || !state.services.contains_key(&container.service_id)
        || specs.iter().any(|(service, spec)| host_access::is_needed_by(state, service, spec))
}

/// `routes` returns the references of the HTTP routes of the container's stack. `what` names the operation in the error.
pub fn require(
    caller: &Caller,
    state: &State,
    container: &Container,
    routes: &dyn Fn() -> Vec<Reference>,
    what: &str,
) -> Result<(), Denied> {
    let specs = specs(state, container);
    for &(service, spec) in &specs {
        caller.require_identity_of(state, service.id)?;
        admission::require_deployable(caller, state, (service, spec), routes, what)?;
    }
    if reaches_host(state, container, &specs) { require_host(caller, state, what) } else { Ok(()) }
}
