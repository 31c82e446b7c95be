//! One container of a sidekick beside each container of its primary: made with it, on its host, gone after it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::replicas::leave::leave;
use crate::replicas::numbers::create;
use crate::replicas::select::{keys, number, scoped};
use crate::state::{Container, Service, State, Tally};

/// Brings records in line with those of primaries. Places are given later, together ([`crate::placement::pending`]).
pub(crate) fn follow(state: &mut State, now_ms: u64) {
    relate(state);
    let in_scope = |service: &Service, tally: &Tally| service.sidekick_of != 0 || tally.has_sidekick;
    for name in keys(scoped(state, in_scope, |container| container.is_wanted() && !is_in_place(state, container))) {
        leave(state, &name, now_ms);
    }
    let sidekicks = state.services.values().filter(|service| service.sidekick_of != 0 && service.is_active());
    for sidekick in sidekicks.cloned().collect::<Vec<_>>() {
        for primary in alone(state, &sidekick) {
            let name = create(state, &sidekick, 0, number(&primary), now_ms);
            state.edit_container(&name, |container| container.beside.clone_from(&primary.name));
        }
    }
}

/// Who is whose sidekick, and how many containers each is to have.
fn relate(state: &mut State) {
    let mut primaries: BTreeMap<u32, u32> = BTreeMap::new();
    for service in state.services.values().filter(|service| !service.spec.sidekicks.is_empty() && !service.removing) {
        let named = service.spec.sidekicks.iter().filter_map(|name| state.service(&service.stack, name));
        named.filter(|sidekick| sidekick.id != service.id).for_each(|sidekick| {
            primaries.entry(sidekick.id).or_insert(service.id);
        });
    }
    // If both are deployed again before they are gone, their updates must still be one.
    let is_removing = |id: u32| state.services.get(&id).is_some_and(|service| service.removing);
    let removed = state.services.values().filter(|service| service.removing && is_removing(service.sidekick_of));
    primaries.extend(removed.map(|service| (service.id, service.sidekick_of)));
    let is_other = |service: &Arc<Service>| service.sidekick_of != primaries.get(&service.id).copied().unwrap_or(0);
    if primaries.is_empty() && !state.services.values().any(is_other) {
        return;
    }
    let related = state.services.values().filter_map(|service| {
        let primary = primaries.get(&service.id).copied().unwrap_or(0);
        let scale = if primary == 0 { service.scale } else { state.census().staying(primary) };
        let is_changed = (service.sidekick_of, service.scale) != (primary, scale);
        is_changed.then(|| Service { sidekick_of: primary, scale, ..Service::clone(service) })
    });
    for service in related.collect::<Vec<_>>() {
        state.services.insert(service.id, Arc::new(service));
    }
}

/// A sidekick's container serves as long as the one it stands beside: that one drains and stops first.
fn is_in_place(state: &State, container: &Container) -> bool {
    let Some(service) = state.services.get(&container.service_id) else { return true };
    if service.sidekick_of == 0 || container.beside.is_empty() {
        return service.sidekick_of == 0 && container.beside.is_empty();
    }
    let Some(primary) = state.containers.get(&container.beside) else { return false };
    let is_over = primary.is_done || primary.has_timed_out() || (!primary.is_wanted() && !primary.is_alive());
    // One whose host is lost follows to the new one by itself; work that was done for the primary is done again there.
    let follows = state.is_lost(container.node_id) && !container.is_done;
    let is_elsewhere = ![0, primary.node_id].contains(&container.node_id) && !follows;
    primary.service_id == service.sidekick_of && !is_over && !is_elsewhere
}

/// Containers of the primary that have none of `sidekick` beside them.
fn alone(state: &State, sidekick: &Service) -> Vec<Arc<Container>> {
    let beside = state.containers_of(sidekick.id).filter(|held| held.is_wanted()).map(|held| held.beside.as_str());
    let beside: BTreeSet<&str> = beside.collect();
    let primaries = state.containers_of(sidekick.sidekick_of).filter(|held| held.is_staying() && !held.is_done);
    primaries.filter(|held| !held.has_timed_out() && !beside.contains(held.name.as_str())).cloned().collect()
}
