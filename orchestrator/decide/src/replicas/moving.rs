//! Off a host that is drained, that constraints no longer allow or that others take a share from, or out of the way of a
//! newer one: another one first, then this one leaves.
//!
//! A moving container serves on and counts no more towards its service's scale, so another one is created elsewhere.
//! It leaves once that one serves in its place; at once where there is nothing to wait for: it does not serve itself,
//! belongs to this host alone (a global service), or nobody has room for another one. Where the other one gets its address, or
//! must not run beside it ([`single`]), one after the other leaves.
//! Who moves for a rebalance need not: it stays if nobody serves in its place in time. Who is where constraints no longer
//! allow it serves there until another one does elsewhere, however long that takes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::{Availability, HostState};

use super::select::{keys, scoped, unsteady};
use super::{overlap, single};
use crate::network::heir;
use crate::placement::place;
use crate::replicas::leave::leave;
use crate::state::{Container, Service, State};
use crate::traffic::analysis;
use crate::volumes::operations::evacuate;

/// A replacement that is not in service after this, or after the time its health check gives it, holds up a drain no
/// longer.
const REPLACEMENT_TIMEOUT_MS: u64 = 60_000;
/// The same for a rebalance, which hurries nobody: hosts that came have to fetch images first.
const REBALANCE_TIMEOUT_MS: u64 = 15 * 60_000;

/// Something will change at this time although nobody says anything (unix ms).
pub(crate) fn next_deadline_ms(state: &State) -> Option<u64> {
    unsteady(state, is_moving).into_iter().filter_map(|container| overdue_ms(state, container)).min()
}

/// Marks what must leave its host, and takes the mark from what may stay after all.
pub(crate) fn start_moving(state: &mut State, now_ms: u64) {
    let is_late = |c: &Container| is_rebalanced(c) && overdue_ms(state, c).is_some_and(|ms| ms <= now_ms);
    for name in keys(unsteady(state, is_late)) {
        state.edit_container(&name, |c| c.toward = 0);
        state.record(
            now_ms,
            EventKind::ContainerStays,
            name,
            "the move was cancelled because the replacement was not ready in time",
        );
    }
    let misplaced = misplaced(state);
    let must_go =
        |c: &Container| c.is_superseded || is_drained(state, c) || is_rebalanced(c) || misplaced.contains(&c.name);
    let must_go = |c: &Container| must_go(c) || is_past_return(state, c);
    // A sidekick goes where its primary does.
    let must_go = |c: &Container| must_go(c) && !c.is_done && c.beside.is_empty();
    let is_draining = |id: &u32| state.nodes.get(id).is_some_and(|node| node.availability == Availability::Drain);
    let is_any_displaced = !misplaced.is_empty() || state.census().hosts.iter().any(is_draining);
    let changed =
        scoped(state, |_, _| is_any_displaced, |c| c.is_wanted() && must_go(c) != c.moving_since_ms.is_some());
    for name in keys(changed) {
        state.edit_container(&name, |c| c.moving_since_ms = c.moving_since_ms.is_none().then_some(now_ms));
    }
}

/// A move is no longer cancelled once the replacement serves: the old container leaves as soon as the service can spare it.
fn is_past_return(state: &State, container: &Container) -> bool {
    let replaces = |other: &Arc<Container>| {
        // One with the same spec still replaces it after another update has begun.
        let is_current = state.services.get(&other.service_id).is_some_and(|service| other.is_current(service));
        other.is_staying() && (is_current || other.spec_revision == container.spec_revision) && serves(state, other)
    };
    container.moving_since_ms.is_some() && state.containers_of_replica(&container.name).any(replaces)
}

/// Containers on hosts that the constraints they were made with do not allow: these or the hosts' labels have changed.
fn misplaced(state: &State) -> BTreeSet<String> {
    let is_free = |service: &Service| {
        service.spec.constraints.is_empty() && service.history.iter().all(|held| held.spec.constraints.is_empty())
    };
    if state.services.values().all(|service| is_free(service)) {
        return BTreeSet::new();
    }
    let hosts = place::empty_hosts(state);
    let is_misplaced = |container: &Container| {
        let service = state.services.get(&container.service_id).filter(|service| !is_free(service));
        let Some((service, host)) = service.zip(hosts.get(&container.node_id)) else { return false };
        let service = service.as_of(container.spec_revision);
        place::lack_of_label(&place::wish(state, &service, container.runtime, &container.claim, 0), host).is_some()
    };
    let misplaced = scoped(state, |service, _| !is_free(service), |c| c.is_wanted() && is_misplaced(c)).into_iter();
    // Where a sidekick may not be, its primary may not stay.
    misplaced.map(|held| if held.beside.is_empty() { held.name.clone() } else { held.beside.clone() }).collect()
}

/// Lets those leave that are replaced, or that nothing will replace.
pub(crate) fn advance_moving(state: &mut State, now_ms: u64) {
    let mut spare: BTreeMap<(u32, bool), i64> = BTreeMap::new();
    let mut moving = keys(unsteady(state, is_moving));
    // Those whose own replacement serves go first, so that no replica is left without a container.
    moving.sort_by_cached_key(|name| !state.containers_of_replica(name).any(|c| c.is_staying() && serves(state, c)));
    for name in moving {
        let Some(container) = state.containers.get(&name).cloned() else { continue };
        let can_wait =
            overlap::is_allowed(state, &container) && serves(state, &container) && !is_drained(state, &container);
        if can_wait && overlap::must_wait(state, &container, |other| serves(state, other)) {
            continue;
        }
        let service = state.services.get(&container.service_id);
        let is_single = service.is_some_and(|service| single::takes_turns(state, service));
        let is_awaited = is_single || heir::keeps_address(state, &container);
        // Nobody waits for another one to serve beside a job, and its work is not for two.
        let is_of_job = service.is_some_and(|service| service.spec.job);
        let is_alone = is_of_job || !serves(state, &container) || container.pinned_node != 0;
        let leaves_at_once = is_alone || (is_awaited && container.is_superseded);
        if !leaves_at_once {
            let is_drained = is_drained(state, &container);
            let is_unproven = |service: &Arc<Service>| analysis::has_unproven_container(state, service);
            if container.is_superseded && !is_drained && service.is_some_and(is_unproven) {
                continue;
            }
            let key = (container.service_id, is_drained);
            let spare = *spare.entry(key).or_insert_with(|| in_place(state, container.service_id, is_drained));
            // Whose address another one waits for is missing meanwhile: one after the other.
            if spare < i64::from(!is_awaited) && overdue_ms(state, &container).is_none_or(|ms| ms > now_ms) {
                continue;
            }
        }
        // A drain and an update count the same containers.
        for (_, spare) in spare.range_mut((container.service_id, false)..=(container.service_id, true)) {
            *spare -= i64::from(serves(state, &container));
        }
        leave(state, &name, now_ms);
    }
}

fn is_drained(state: &State, container: &Container) -> bool {
    state.nodes.get(&container.node_id).is_some_and(|node| node.availability == Availability::Drain)
        && !evacuate::waits_for_move(state, container, container.node_id)
}

/// It has a place, and a better one elsewhere.
fn is_rebalanced(container: &Container) -> bool {
    container.is_wanted() && container.node_id != 0 && container.toward != 0
}

fn is_moving(container: &Container) -> bool {
    container.is_wanted() && container.moving_since_ms.is_some()
}

/// Takes new flows, as far as is known, and goes on to: one that its host makes anew is about to end.
fn serves(state: &State, container: &Container) -> bool {
    let is_made_anew = container.status.as_ref().is_some_and(|said| said.spec_revision != container.spec_revision);
    container.is_serving() && !is_made_anew && !state.is_lost(container.node_id)
}

/// When it has waited long enough for its replacement (unix ms). Only who leaves a drained host, or need not move, has a
/// limit: should a newer one never serve, the change has failed, and a constraint that no host meets costs nobody's service.
fn overdue_ms(state: &State, container: &Container) -> Option<u64> {
    if !is_drained(state, container) && (container.is_superseded || !is_rebalanced(container)) {
        return None;
    }
    let check = state.services.get(&container.service_id).and_then(|service| service.spec.health_check.as_ref());
    let least_ms = if is_rebalanced(container) { REBALANCE_TIMEOUT_MS } else { REPLACEMENT_TIMEOUT_MS };
    let patience_ms = check.map_or(0, |check| check.initializing_timeout_ms).max(least_ms);
    container.moving_since_ms.map(|since_ms| since_ms.saturating_add(patience_ms))
}

/// How many containers of the service may leave without another one missing: those that serve above its scale. Where a host
/// is to be empty, those that wait for room nobody has count, too.
fn in_place(state: &State, service_id: u32, is_drained: bool) -> i64 {
    let may_find_room = !is_drained || is_somebody_coming(state);
    // For one that a rebalance made nobody has to go.
    let waits_for_room = |c: &Container| c.node_id == 0 && c.toward == 0 && c.heir_of.is_none();
    let waits_in_vain = |c: &Container| waits_for_room(c) && !c.pending_reason.is_empty() && !may_find_room;
    // What the brake holds on a dead host stands in for nobody.
    let stands_in = |c: &Container| serves(state, c) && state.host_state(c.node_id) != HostState::Dead;
    // A replica that has done its work is not missing.
    let stands_in = |c: &Container| c.is_done || stands_in(c);
    let counted = state.containers_of(service_id).filter(|c| c.is_wanted() && (stands_in(c) || waits_in_vain(c)));
    let scale = state.services.get(&service_id).map_or(0, |service| service.wanted());
    counted.count() as i64 - i64::from(scale)
}

/// A host that takes containers is away for a moment: there may be room in the next.
fn is_somebody_coming(state: &State) -> bool {
    state.nodes.values().filter(|node| node.availability == Availability::Active).any(|node| {
        matches!(state.host_state(node.id), HostState::Suspect | HostState::Joining) && !state.is_lost(node.id)
    })
}
