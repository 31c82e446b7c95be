//! Whether a container may run beside its successor.
//!
//! Global services with `may_overlap`, such as the ingress proxy, are replaced start-first. Other global services are replaced
//! in place, because a host is meant to run only one of their containers.

use super::single;
use crate::state::{Container, Service, State};
use crate::volumes;

/// Whether this container can run beside its successor.
pub(crate) fn is_allowed(state: &State, container: &Container) -> bool {
    state.services.get(&container.service_id).is_some_and(|service| service.spec.may_overlap)
}

/// Whether an old container of this service must stop before a new one starts on its host.
pub(crate) fn is_one_per_host(service: &Service) -> bool {
    service.is_global() && !service.spec.may_overlap
}

/// Whether a serving container that has to leave must wait: for its successor on the same host, or else for any other.
pub(crate) fn must_wait(state: &State, container: &Container, serves: impl Fn(&Container) -> bool) -> bool {
    let staying = || state.containers_of(container.service_id).filter(|other| other.is_staying());
    match staying().find(|other| other.pinned_node == container.pinned_node) {
        Some(successor) => !serves(successor),
        None => !staying().any(|other| serves(other)) && (container.is_superseded || staying().next().is_some()),
    }
}

/// A successor starts only when the one before has ended: they would be two, or use the same files.
pub fn takes_turns(state: &State, service: &Service) -> bool {
    single::is_one(service) || volumes::has_seats(state, service)
}
