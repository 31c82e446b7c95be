//! Moves a container that keeps failing to another host, and ranks its host down for the service.
//!
//! A container moves only to a host where the service has not failed, so a broken program comes to rest after one try
//! per host. Nothing moves during an update, whose `failure_action` decides instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::HostState;
use remuda_api::spec::RestartPolicy;

use crate::placement::place;
use crate::placement::whole::Whole;
use crate::replicas::leave::leave;
use crate::replicas::select::unsteady;
use crate::replicas::sidekicks;
use crate::state::{Container, Failing, Penalty, Phase, Service, State};
use crate::volumes;

/// A container that still fails this long after its first failure is moved. An agent tries about ten starts in this time.
const MOVE_AFTER_MS: u64 = 30_000;
/// A container that serves for this long has recovered. Agents reset their back-off after the same time.
const RECOVERED_AFTER_MS: u64 = 10_000;

pub(crate) fn follow(state: &mut State, now_ms: u64) {
    let changed = unsteady(state, |container| container.failing != failing(container, now_ms));
    for (name, failing) in changed.iter().map(|c| (c.name.clone(), failing(c, now_ms))).collect::<Vec<_>>() {
        state.edit_container(&name, |container| container.failing = failing);
    }
    review_penalties(state, now_ms);
    let is_overdue = |c: &Container| c.failing.is_some_and(|failing| failing.is_overdue) && has_failed(c);
    let overdue = unsteady(state, is_overdue).into_iter().filter(|container| may_move(state, container));
    let overdue: Vec<Arc<Container>> = overdue.cloned().collect();
    if !overdue.is_empty() {
        overdue.iter().for_each(|container| penalize(state, container, now_ms));
        relocate(state, &overdue, now_ms);
    }
}

/// The next time at which a container is overdue or has recovered, or a penalty is confirmed or expires (unix ms).
pub(crate) fn next_deadline_ms(state: &State) -> Option<u64> {
    let failing = unsteady(state, |container| container.failing.is_some());
    let containers = failing.into_iter().filter_map(|container| match container.failing? {
        _ if container.is_serving() => Some(container.verdict.since_ms + RECOVERED_AFTER_MS),
        Failing { since_ms, is_overdue: false } if has_failed(container) => Some(since_ms + MOVE_AFTER_MS),
        _ => None,
    });
    let penalties = state.services.values().flat_map(|service| {
        service.penalties.iter().map(move |(node_id, penalty)| {
            let confirmed_ms = confirmed_ms(state, service, *node_id, penalty).filter(|_| !penalty.is_confirmed);
            ends_ms(state, service, *node_id, penalty).min(confirmed_ms.unwrap_or(u64::MAX))
        })
    });
    containers.chain(penalties).min()
}

/// When a penalty expires, or ends because a container has since come up on the host (unix ms).
fn ends_ms(state: &State, service: &Service, node_id: u32, penalty: &Penalty) -> u64 {
    let here = state.containers_of(service.id).filter(|c| c.node_id == node_id && is_well(c));
    let since_ms = here.map(|c| c.verdict.since_ms).filter(|since_ms| *since_ms > penalty.since_ms);
    since_ms.map(|since_ms| since_ms + RECOVERED_AFTER_MS).fold(penalty.until_ms, u64::min)
}

/// When the same spec has served on another host for long enough to show that this host is at fault (unix ms). A program
/// that crashes everywhere also serves for a moment after each move.
fn confirmed_ms(state: &State, service: &Service, node_id: u32, penalty: &Penalty) -> Option<u64> {
    let is_elsewhere = |c: &Container| c.node_id != node_id && c.spec_revision == penalty.spec_revision;
    let well = state.containers_of(service.id).filter(|c| is_well(c) && is_elsewhere(c));
    well.map(|c| c.verdict.since_ms + RECOVERED_AFTER_MS).min()
}

fn is_well(container: &Container) -> bool {
    container.is_serving() && container.failing.is_none()
}

fn has_failed(container: &Container) -> bool {
    let status = container.status.as_ref();
    status
        .is_some_and(|status| status.state == "failed" && [0, container.spec_revision].contains(&status.spec_revision))
}

fn has_started(container: &Container) -> bool {
    container.status.as_ref().is_some_and(|status| !status.started.is_empty())
}

fn failing(container: &Container, now_ms: u64) -> Option<Failing> {
    if !container.is_wanted() || container.is_done || container.has_timed_out() {
        return None;
    }
    if has_failed(container) {
        let since_ms = container.failing.map_or(now_ms, |failing| failing.since_ms.min(now_ms));
        return Some(Failing { since_ms, is_overdue: since_ms + MOVE_AFTER_MS <= now_ms });
    }
    container.failing.filter(|_| !container.is_serving() || now_ms < container.verdict.since_ms + RECOVERED_AFTER_MS)
}

fn may_move(state: &State, container: &Container) -> bool {
    let Some(service) = state.services.get(&container.service_id) else { return false };
    let is_at_rest = matches!(service.rollout.phase, Phase::Settled | Phase::Upgraded);
    let is_free = container.is_staying() && container.pinned_node == 0 && container.beside.is_empty();
    // A move is another start, which the restart policy may rule out.
    let is_retried = service.spec.restart != RestartPolicy::Never && service.spec.restart_limits.max_attempts.is_none();
    let has_data = |one: &Service| volumes::has_local_data(state, one, container.seat);
    is_at_rest
        && is_free
        && (is_retried || !has_started(container))
        && state.host_state(container.node_id) == HostState::Ready
        && !has_data(service)
        && !(has_started(container) && volumes::anonymous::home(state, service, container).is_some())
        && !sidekicks::of(state, service).any(|sidekick| has_data(sidekick))
}

fn penalize(state: &mut State, container: &Container, now_ms: u64) {
    // A penalty for a replaced spec would be dropped and added again in every change.
    let is_new = |service: &Arc<Service>| {
        service.spec_revision == container.spec_revision && !service.penalties.contains_key(&container.node_id)
    };
    if state.services.get(&container.service_id).is_some_and(is_new)
        && let Some(service) = state.services.get_mut(&container.service_id)
    {
        let penalty = Penalty::new(container.spec_revision, has_started(container), now_ms);
        Arc::make_mut(service).penalties.insert(container.node_id, penalty);
    }
}

fn review_penalties(state: &mut State, now_ms: u64) {
    let penalized: Vec<Arc<Service>> = state.services.values().filter(|s| !s.penalties.is_empty()).cloned().collect();
    for service in penalized {
        let review = |(id, penalty): (&u32, &Penalty)| Some((*id, reviewed(state, &service, *id, *penalty, now_ms)?));
        let penalties: BTreeMap<u32, Penalty> = service.penalties.iter().filter_map(review).collect();
        if penalties != service.penalties {
            state.services.insert(service.id, Arc::new(Service { penalties, ..(*service).clone() }));
        }
    }
}

/// Returns `None` if the penalty has expired, a container has since come up on the host, or the spec that may have been
/// at fault was replaced.
fn reviewed(state: &State, service: &Service, node_id: u32, penalty: Penalty, now_ms: u64) -> Option<Penalty> {
    let is_confirmed =
        penalty.is_confirmed || confirmed_ms(state, service, node_id, &penalty).is_some_and(|ms| ms <= now_ms);
    let applies = is_confirmed || penalty.spec_revision == service.spec_revision;
    let is_valid = applies && now_ms < ends_ms(state, service, node_id, &penalty) && state.nodes.contains_key(&node_id);
    is_valid.then_some(Penalty { is_confirmed, ..penalty })
}

/// Replaces each container for which a host is available where its service is not failing.
fn relocate(state: &mut State, overdue: &[Arc<Container>], now_ms: u64) {
    let mut hosts = place::hosts(state);
    let failing = unsteady(state, |container| container.failing.is_some()).into_iter();
    let failing: BTreeSet<(u32, u32)> = failing.map(|container| (container.service_id, container.node_id)).collect();
    for container in overdue {
        let Some(service) = state.services.get(&container.service_id).cloned() else { continue };
        let Ok(whole) = Whole::of(state, &service, container.seat) else { continue };
        let Ok(choice) = place::place(&whole.wish(state, &service, container.runtime, 0), &hosts) else { continue };
        if service.penalties.contains_key(&choice.node_id) || failing.contains(&(service.id, choice.node_id)) {
            continue;
        }
        hosts
            .iter_mut()
            .filter(|host| host.node_id == choice.node_id)
            .for_each(|host| host.take(service.id, &whole.claim));
        let host = state.nodes.get(&container.node_id).map(|node| node.name.as_str()).unwrap_or_default();
        let reason = container.status.as_ref().and_then(|status| status.reason.lines().next()).unwrap_or_default();
        let message = format!("rescheduling because it keeps failing on {host}: {reason}");
        leave(state, &container.name, now_ms);
        state.record(now_ms, EventKind::ContainerMoved, container.name.clone(), message);
    }
}
