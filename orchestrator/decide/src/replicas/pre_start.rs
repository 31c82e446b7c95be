//! Chooses the container that runs a service's `pre_start` hooks, and holds the others back until the hooks have passed.

use crate::state::{Container, Service, State};

/// Whether `container` must run the hooks that are not `per_replica`. As in Docker Compose, it does if no other container
/// of its revision has started. The error is the reason for waiting.
pub(crate) fn is_first(state: &State, service: &Service, container: &Container) -> Result<bool, String> {
    if service.spec.engine.pre_start.iter().all(|hook| hook.per_replica) {
        return Ok(false);
    }
    let peers = || {
        let placed = state.containers_of(service.id).filter(|other| other.node_id != 0 && other.name != container.name);
        placed.filter(|other| other.program() == service.program())
    };
    // After an update in place, the status is still that of the previous revision.
    let mut statuses =
        peers().filter_map(|other| other.status.as_ref().filter(|s| s.spec_revision == other.spec_revision));
    if statuses.any(|status| !status.started.is_empty()) {
        return Ok(false);
    }
    // One that is leaving may still be in a hook. One on a lost host would block the service until the host returns.
    match peers().find(|other| other.runs_pre_start && !state.is_lost(other.node_id)) {
        Some(first) => Err(format!("waiting for the pre_start hooks of {}", state.public_name(first))),
        None => Ok(true),
    }
}
