//! Selects and counts containers.
//!
//! Nearly all containers are [steady](Container::is_steady), and most rules concern only the others. A rule that can
//! concern a steady container says for which services, so that it reads only their containers.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::state::{Container, Service, State, Tally};

/// The n of `<stack>-<service>-<n>`.
pub fn number(container: &Container) -> u32 {
    container.replica()
}

pub(crate) fn wanted_counts(state: &State) -> BTreeMap<u32, u32> {
    state.census().services.iter().map(|(id, tally)| (*id, tally.staying)).collect()
}

/// The containers that `keep` accepts, in key order. It must reject every steady container.
#[track_caller]
pub(crate) fn unsteady(state: &State, keep: impl Fn(&Container) -> bool) -> Vec<&Arc<Container>> {
    select(state, [], keep)
}

/// The containers that `keep` accepts, in key order. It may accept steady ones only of services that are `in_scope`.
#[track_caller]
pub(crate) fn scoped(
    state: &State,
    in_scope: impl Fn(&Service, &Tally) -> bool,
    keep: impl Fn(&Container) -> bool,
) -> Vec<&Arc<Container>> {
    let services = state.census().services.iter();
    let services = services.filter(|(id, tally)| state.services.get(id).is_none_or(|service| in_scope(service, tally)));
    select(state, services.map(|(id, _)| *id), keep)
}

#[track_caller]
fn select(
    state: &State,
    service_ids: impl IntoIterator<Item = u32>,
    keep: impl Fn(&Container) -> bool,
) -> Vec<&Arc<Container>> {
    let steady = service_ids.into_iter().flat_map(|id| state.containers_of(id)).filter(|c| c.is_steady());
    let mut found: Vec<_> = state.census().unsteady.iter().chain(steady).filter(|c| keep(c)).collect();
    found.sort_by_key(|container| &container.name);
    debug_assert_eq!(found.len(), state.containers.values().filter(|c| keep(c)).count(), "the scope is too narrow");
    found
}

/// The keys of containers, for a rule that goes on to edit them.
pub(crate) fn keys<'a>(containers: impl IntoIterator<Item = &'a Arc<Container>>) -> Vec<String> {
    containers.into_iter().map(|container| container.name.clone()).collect()
}

/// Reads every container, so it is for rare events.
pub(crate) fn names_where(state: &State, keep: impl Fn(&Container) -> bool) -> Vec<String> {
    keys(state.containers.values().filter(|container| keep(container)))
}

/// Whether a pending container waits for another one to start or stop, and not for room.
pub(crate) fn waits_for_another(container: &Container) -> bool {
    container.pending_reason.starts_with("waiting for ") || container.pending_reason.contains(": waiting until ")
}
