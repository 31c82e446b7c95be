//! Whether another container takes the place of an unhealthy one, and when.
//!
//! Only of hosts that are ready: what is wrong with a host is judged elsewhere, and moves containers by its own rules.
//! Of one service one container is replaced at a time, the one that has been unhealthy longest, a second after the one
//! before. A replacement that did not help, because the container had not been healthy for a minute, doubles the wait up
//! to a minute, as a crash loop does; one that was healthy for longer ends it, and so does half an hour without any.
//!
//! What was found while the container's host, or all its checkers, were cut off says nothing about the container: it is
//! left alone until somebody who checks it has had the time to say otherwise.
//!
//! A quorum is counted when checkers would have noticed by then what befell the others at the same time: of two that
//! fail together one is found first, and the other one must not count as healthy because of that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::health::Strategy;
use remuda_api::resource::{Availability, Health, HostState};
use remuda_api::spec::RestartPolicy;

use super::evidence::{Finding, Outside};
use super::{check_of, has_checkers, inside, settled_ms};
use crate::replicas::select::scoped;
use crate::state::{Container, Penalty, Service, State, Verdict};
use crate::volumes;

/// After so many replacements in a row that did not help, the host of the next one is ranked down.
const PENALTY_AFTER_COUNT: u32 = 3;

/// Names of the containers to replace now, at most one of each service; `news` are verdicts not yet written down.
pub(super) fn doomed(state: &State, news: &BTreeMap<String, Verdict>, now_ms: u64) -> Vec<String> {
    candidates(state, news).filter(|(_, due_ms)| *due_ms <= now_ms).map(|(name, _)| name).collect()
}

/// One more will be replaced at this time (unix ms).
pub(super) fn next_deadline_ms(state: &State) -> Option<u64> {
    let news = BTreeMap::new();
    candidates(state, &news).map(|(_, due_ms)| due_ms).min()
}

/// Writes down that `name` is being replaced.
pub(super) fn remember(state: &mut State, name: &str, now_ms: u64) {
    let Some(lost) = state.containers.get(name).cloned() else { return };
    // The verdict was not stored yet when the container left.
    state.add_to_history(&lost, now_ms);
    let works_elsewhere = state.containers_of(lost.service_id).any(|c| c.is_serving() && c.node_id != lost.node_id);
    // A tunnel fault explains the failed checks, and keeps new containers off the host for exactly as long as it lasts.
    let is_explained = state.has_tunnel_fault(lost.node_id);
    let may_penalize = !is_explained && !is_bound_to_host(state, &lost);
    if let Some(service) = state.services.get_mut(&lost.service_id) {
        let service = Arc::make_mut(service);
        let mut next = service.recreation.after(&lost.verdict, now_ms);
        if is_explained {
            // It may lower the count of replacements that did not help, but does not raise it.
            next.in_vain = next.in_vain.min(service.recreation.in_vain);
        }
        service.recreation = next;
        // If all replicas are unhealthy, the host is probably not the cause.
        if service.recreation.in_vain >= PENALTY_AFTER_COUNT && may_penalize && (works_elsewhere || service.scale == 1)
        {
            service.penalties.entry(lost.node_id).or_insert(Penalty::new(lost.spec_revision, true, now_ms));
        }
    }
    state.record(
        now_ms,
        EventKind::ContainerRecreated,
        name,
        format!("replacing the unhealthy container: {}", lost.verdict.reason),
    );
}

/// Of each service the container that is to be replaced next, and when (unix ms).
fn candidates<'a>(state: &'a State, news: &'a BTreeMap<String, Verdict>) -> impl Iterator<Item = (String, u64)> {
    let is = |c: &Container, health| c.is_wanted() && c.is_running() && latest(news, c).health == health;
    let mut worst: BTreeMap<u32, (u64, &Container)> = BTreeMap::new();
    for container in scoped(state, has_checkers, |c| is(c, Health::Unhealthy) && is_replaceable(state, c)) {
        let Some(sure_ms) = sure_ms(state, container, latest(news, container)) else { continue };
        let worst = worst.entry(container.service_id).or_insert((sure_ms, container));
        if sure_ms < worst.0 {
            *worst = (sure_ms, container);
        }
    }
    worst.into_iter().filter_map(move |(service_id, (sure_ms, container))| {
        let service = state.services.get(&service_id).filter(|service| !service.removing)?;
        let healthy = || state.containers_of(service_id).filter(|c| is(c, Health::Healthy)).count();
        let due_ms = match (check_of(service, container), strategy(service, container)) {
            (_, Strategy::None) => return None,
            (_, Strategy::RecreateOnQuorum { quorum }) if healthy() < quorum as usize => return None,
            (Some(check), Strategy::RecreateOnQuorum { .. }) => settled_ms(check, latest(news, container)),
            (_, Strategy::Recreate | Strategy::RecreateOnQuorum { .. }) => 0,
        };
        Some((container.name.clone(), due_ms.max(sure_ms).max(service.recreation.next_ms())))
    })
}

/// A service with a health command alone has no word for it: another container takes the place of an unhealthy one, as
/// Swarm does, unless what ends shall not come back.
fn strategy(service: &Service, container: &Container) -> Strategy {
    match (check_of(service, container), service.spec.restart) {
        (Some(own), _) => service.spec.health_check.as_ref().unwrap_or(own).strategy,
        (None, RestartPolicy::Never) => Strategy::None,
        (None, RestartPolicy::Always | RestartPolicy::OnFailure) => Strategy::Recreate,
    }
}

/// What is wrong may be the container, and another one can be made: that of a global service on a paused host cannot.
fn is_replaceable(state: &State, container: &Container) -> bool {
    let is_active = || {
        let node = state.nodes.get(&container.pinned_node);
        node.is_some_and(|node| node.availability == Availability::Active)
    };
    // Checks from other hosts cannot pass through a broken tunnel, and a replacement would run on the same host.
    let is_cut_off = state.has_tunnel_fault(container.node_id) && is_bound_to_host(state, container);
    !is_cut_off
        && state.host_state(container.node_id) == HostState::Ready
        && (container.pinned_node == 0 || is_active())
}

fn is_bound_to_host(state: &State, container: &Container) -> bool {
    let has_data = |service: &Arc<Service>| matches!(volumes::pin(state, service, container.seat), Ok(Some(_)));
    container.pinned_node != 0
        || !container.beside.is_empty()
        || state.services.get(&container.service_id).is_some_and(has_data)
}

/// Since when an unhealthy container is known to be so (unix ms, may lie ahead): somebody could have said otherwise by
/// then. None = nobody is there who could. Its health command needs nobody.
fn sure_ms(state: &State, container: &Container, held: &Verdict) -> Option<u64> {
    let service = state.services.get(&container.service_id)?;
    match check_of(service, container).filter(|_| container.endpoint_id != 0) {
        Some(check) if !matches!(inside(service, container), Finding::Fails(_)) => {
            let outside = Outside::of(state, &BTreeSet::new(), container, check, held.since_ms);
            outside.heard_ms.map(|heard_ms| heard_ms.max(held.since_ms))
        }
        _ => Some(held.since_ms),
    }
}

fn latest<'a>(news: &'a BTreeMap<String, Verdict>, container: &'a Container) -> &'a Verdict {
    news.get(&container.name).unwrap_or(&container.verdict)
}
