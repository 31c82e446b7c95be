//! Containers of a service as a change of it sees them ([`crate::rollout`]): old or new, serving or failed.

use std::sync::Arc;

use remuda_api::resource::{ContainerState, Health};

use crate::replicas::sidekicks;
use crate::rollouts::rollout::{self, Member};
use crate::state::{Container, Service, State, replica_name};

/// Those that set the pace, with those that are about to be made: one that went with its host is waited for like any other.
pub(crate) fn counted(state: &State, service: &Service) -> Vec<Member> {
    let mut all = members(state, service, |container| is_counted(state, container));
    // The sidekick of a service that has just woken has no containers yet. It gets one with each of its primary's.
    let follows_primary = all.is_empty() && service.is_active();
    let scaled = if follows_primary { sidekicks::primary(state, service) } else { service };
    all.extend(std::iter::repeat_n(Member::default(), missing(state, scaled)));
    all
}

/// How many containers a replicated service lacks. 0 for a sidekick, which has no scale of its own.
fn missing(state: &State, service: &Service) -> usize {
    let staying = state.containers_of(service.id).filter(|container| container.is_staying()).count();
    let is_scaled = !service.is_global() && service.sidekick_of == 0 && service.spec.has_containers();
    if is_scaled { (service.wanted() as usize).saturating_sub(staying) } else { 0 }
}

/// Containers of `service` that it chooses from: kept ones are nobody's.
pub(crate) fn members(state: &State, service: &Service, chosen: impl Fn(&Container) -> bool) -> Vec<Member> {
    let counted = state.containers_of(service.id).filter(|container| !container.is_kept && chosen(container));
    // Sidekicks that change with it are watched with it, or one that fails would get to every replica.
    let changing = sidekicks::of(state, service).filter(|sidekick| sidekick.rollout.is_under_way());
    let is_new =
        |c: &Container, of: &Service| c.is_wanted() && !is_behind(c, of) && !of.rollout.settled.contains(&c.name);
    let new: Vec<&Arc<Container>> =
        changing.flat_map(|of| state.containers_of(of.id).filter(move |c| is_new(c, of))).collect();
    let member = |container: &Arc<Container>| {
        let all =
            || std::iter::once(container).chain(new.iter().copied().filter(|other| other.beside == container.name));
        let failed = |one: &Arc<Container>| {
            failure(state, one).map(|why| {
                if one.name == container.name {
                    return why;
                }
                format!("service {}/{}, sidekick {}: {why}", one.stack, one.service, replica_name(&one.name))
            })
        };
        if container.is_trying_revision() {
            let failure = container.trial_result().and_then(Result::err).map(str::to_owned);
            return Member { name: container.name.clone(), failure, is_placed: true, ..Member::default() };
        }
        let is_behind = is_behind(container, service);
        // An old container that serves is not free to replace, whatever the state of a new sidekick beside it.
        let mut awaited = all().take(if is_behind { 1 } else { usize::MAX });
        Member {
            name: container.name.clone(),
            is_behind,
            serves_since_ms: awaited.try_fold(0, |since_ms, one| Some(serves_since_ms(one)?.max(since_ms))),
            failure: all().find_map(failed),
            is_placed: container.node_id != 0,
        }
    };
    counted.map(member).collect()
}

/// The new sidekick containers whose primary container has settled, each with the end of its own `monitor` (unix ms).
pub(crate) fn unsettled_sidekicks(state: &State, primary: &Service) -> Vec<(u32, String, u64)> {
    let changing = sidekicks::of(state, primary).filter(|sidekick| sidekick.rollout.is_under_way());
    let unsettled = changing.flat_map(|sidekick| {
        let monitor_ms = rollout::pace(&sidekick.spec, sidekick.rollout.phase).monitor_ms;
        let is_open =
            |c: &Container| primary.rollout.settled.contains(&c.beside) && !sidekick.rollout.settled.contains(&c.name);
        let working =
            members(state, sidekick, is_open).into_iter().filter(|one| !one.is_behind && one.failure.is_none());
        working.filter_map(move |one| Some((sidekick.id, one.name, one.serves_since_ms?.checked_add(monitor_ms)?)))
    });
    unsettled.collect()
}

/// It counts towards its service's scale, and its host can do what it is told: one that is dead holds up no other.
pub(crate) fn is_counted(state: &State, container: &Container) -> bool {
    let can_rerun = container.is_done && container.pinned_node == 0 && container.beside.is_empty();
    container.is_staying() && (can_rerun || !state.is_down(container.node_id))
}

/// One without a place is made of whatever its service says then.
pub(crate) fn is_behind(container: &Container, service: &Service) -> bool {
    (container.node_id != 0 || container.is_done) && container.spec_revision != service.spec_revision
}

/// What has done its work serves as well as it ever will.
fn serves_since_ms(container: &Container) -> Option<u64> {
    let is_new = container.status.as_ref().is_some_and(|status| status.spec_revision == container.spec_revision);
    match container.state() {
        ContainerState::Complete if is_new || container.is_done => Some(0),
        _ if is_new && container.is_serving() => Some(container.verdict.since_ms),
        _ => None,
    }
}

fn failure(state: &State, container: &Container) -> Option<String> {
    let status = container.status.as_ref().filter(|status| status.spec_revision == container.spec_revision)?;
    let said = || state.exit_reason(container, status);
    let revived = container.revived.as_ref();
    let restarts = revived.map_or(container.earlier_restarts, |revived| revived.restarts + 1);
    match status.state.as_str() {
        _ if revived.is_some_and(|revived| revived.started == status.started) => None,
        "failed" => Some(said()),
        _ if status.restarts > restarts => Some(said()),
        _ if container.verdict.health == Health::Unhealthy => Some(container.verdict.reason.clone()),
        _ => None,
    }
}
