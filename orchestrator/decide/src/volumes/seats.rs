//! Volumes of single replicas: each seat of a service has volumes of its own. The seat is the replica number, except in services whose
//! containers an earlier release renumbered. A successor takes the seat once the one before has let go of its files.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::replicas::select::scoped;
use crate::state::{Container, Service, State};
use crate::volumes;

/// Assigns missing seats: the inherited one, else the container's number, else the lowest free one. A sidekick uses its primary's.
pub(crate) fn assign(state: &mut State) {
    let has_own = state.stacks.values().any(|stack| stack.volumes.values().any(|volume| volume.per_container));
    if !has_own && !state.services.values().any(|service| service.spec.templates) {
        return;
    }
    let seated =
        state.services.values().filter(|service| service.sidekick_of == 0 && volumes::has_seats(state, service));
    for service in seated.cloned().collect::<Vec<_>>() {
        let mut staying: Vec<Arc<Container>> =
            state.containers_of(service.id).filter(|c| c.is_staying()).cloned().collect();
        staying.sort_by_key(|container| crate::replicas::select::number(container));
        // Who has no place yet has nothing to keep: one that was to leave may stay after all.
        let (settled, mut open): (Vec<_>, Vec<_>) = staying.iter().partition(|c| c.seat != 0 && c.node_id != 0);
        let mut taken: BTreeSet<u32> = settled.iter().map(|container| container.seat).collect();
        open.retain(|container| container.seat == 0 || !taken.insert(container.seat));
        // Containers of an earlier release can have numbers above the scale, which a new stack would not find again.
        let is_usable = |number: u32| number <= service.scale || service.spec.templates;
        let (own, other): (Vec<_>, Vec<_>) =
            open.into_iter().partition(|c| is_usable(c.replica()) && taken.insert(c.replica()));
        let own = own.into_iter().map(|container| (container, container.replica()));
        for (container, seat) in own.chain(other.into_iter().zip((1..).filter(|seat| !taken.contains(seat)))) {
            state.edit_container(&container.name, |container| container.seat = seat);
        }
    }
    let sidekicks = scoped(state, |_, tally| tally.has_sidekick, |c| c.is_wanted() && !c.beside.is_empty());
    let behind = sidekicks.into_iter().filter_map(|container| {
        let seat = state.containers.get(&container.beside)?.seat;
        (seat != container.seat).then(|| (container.name.clone(), seat))
    });
    for (name, seat) in behind.collect::<Vec<_>>() {
        state.edit_container(&name, |container| container.seat = seat);
    }
}

/// Refuses a place, in words, while another one may be using the volumes of its seat.
pub(crate) fn is_free(state: &State, service: &Service, container: &Container) -> Result<(), String> {
    if container.seat == 0 || !volumes::has_seats(state, service) {
        return Ok(());
    }
    let may_run = |other: &Container| other.node_id != 0 && !other.is_shelved() && !state.is_lost(other.node_id);
    let mut others = state.containers_of(service.id).filter(|other| other.name != container.name);
    match others.find(|other| other.seat == container.seat && may_run(other)) {
        Some(other) => {
            Err(format!("waiting for {} to stop and release its volumes (per_container)", state.public_name(other)))
        }
        None => Ok(()),
    }
}
