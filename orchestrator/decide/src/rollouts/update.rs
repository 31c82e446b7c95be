//! Containers made from an older spec give way to the new one, at the pace their service asks for
//! ([`crate::rollout`] says who is next).
//!
//! A container leaves names, lists and rings, keeps its flows to their end, and another one is made at once; or, with
//! `start-first`, serves until that one does. Where two at a time would be in each other's way (one replica, a global
//! service, the host's own network), and where nothing serves, it is changed where it is, under its name and address.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::{Availability, FieldError};
use remuda_api::spec::{NetworkMode, RestartPolicy};
use remuda_api::update::{FailureAction, UpdateSpec};

use super::members::{counted, is_behind, is_counted, members, unsettled_sidekicks};
use super::replace::{self, Method, Replacement};
use super::{prefetch, rollback, trial};
use crate::placement::place::{self, Candidate};
use crate::placement::runtime;
use crate::replicas::leave::leave;
use crate::replicas::select::{keys, names_where, scoped, unsteady};
use crate::replicas::{sidekicks, single};
use crate::rollouts::revisions;
use crate::rollouts::rollout::{self, Step};
use crate::stack::accept;
use crate::stack::declare::{self, Declared};
use crate::state::{Claim, Container, Phase, Revision, Revived, Rollout, Service, Stage, State};
use crate::traffic::canary;
use crate::volumes;

/// Something will change at this time although nobody says anything (unix ms).
pub(crate) fn next_deadline_ms(state: &State) -> Option<u64> {
    let under_way = state.services.values().filter(|service| service.rollout.is_under_way() && !waits(state, service));
    let due = under_way.flat_map(|service| {
        let (rollout, counted) = (&service.rollout, counted(state, service));
        let pace = rollout::pace(&service.spec, rollout.phase);
        let step_ms = canary::next_deadline_ms(state, service, &counted, &rollout::next(rollout, &pace, &counted, 0));
        // A container that fails after `monitor` must have been noted as settled, whatever the update waits for.
        let monitor_ms = canary::monitored(service, rollout, &pace, &counted).monitor_ms;
        let all = members(state, service, |_| true).into_iter();
        let monitored =
            all.filter(|one| !one.is_behind && one.failure.is_none() && !rollout.settled.contains(&one.name));
        let settles_ms = monitored.filter_map(move |one| one.serves_since_ms?.checked_add(monitor_ms));
        let settles_ms = settles_ms.chain(unsettled_sidekicks(state, service).into_iter().map(|(.., ms)| ms));
        settles_ms.filter(|ms| *ms != u64::MAX).chain(step_ms.filter(|_| rollout.awaited_hosts.is_empty()))
    });
    due.min()
}

/// A sidekick's containers are replaced with those of its primary, so its own update waits for the primary's.
fn waits(state: &State, service: &Service) -> bool {
    state.services.get(&service.sidekick_of).is_some_and(|primary| primary.rollout.is_under_way())
}

/// One step of every change that is under way.
pub(crate) fn follow_specs(state: &mut State, now_ms: u64) {
    let is_behind = |container: &Container| {
        let service = state.services.get(&container.service_id);
        is_counted(state, container) && service.is_some_and(|service| is_behind(container, service))
    };
    let behind = scoped(state, |service, tally| tally.spec_revision != Some(service.spec_revision), is_behind);
    let behind: BTreeSet<u32> = behind.iter().map(|container| container.service_id).collect();
    let is_changing = |service: &&Arc<Service>| match service.rollout.phase {
        Phase::Updating | Phase::RollingBack => true,
        // A server that knew no such changes left it half-way.
        Phase::Settled => behind.contains(&service.id),
        Phase::Paused | Phase::Upgraded => false,
    };
    let changing: Vec<Arc<Service>> =
        state.services.values().filter(is_changing).filter(|service| !waits(state, service)).cloned().collect();
    for service in changing {
        // Another member of its group may just have rolled it back.
        if state.services.get(&service.id).is_none_or(|now| now.spec_revision != service.spec_revision) {
            continue;
        }
        match service.spec.job {
            // Its containers take no turns: the old ones leave, and the work begins anew.
            true => set(state, service.id, Rollout::default()),
            false => advance(state, &service, now_ms),
        }
        settle_sidekicks(state, service.id, now_ms);
    }
    release_kept(state);
}

/// A sidekick's update waits for its primary's, which can take hours. A restart after `monitor` must not fail it then.
fn settle_sidekicks(state: &mut State, primary_id: u32, now_ms: u64) {
    let Some(primary) = state.services.get(&primary_id) else { return };
    for (id, name, _) in unsettled_sidekicks(state, primary).into_iter().filter(|(.., ms)| *ms <= now_ms) {
        if let Some(sidekick) = state.services.get_mut(&id) {
            Arc::make_mut(sidekick).rollout.settled.insert(name);
        }
    }
}

fn advance(state: &mut State, service: &Service, now_ms: u64) {
    let mut rollout = Rollout { awaited_hosts: BTreeSet::new(), ..service.rollout.clone() };
    if rollout.phase == Phase::Settled {
        // These containers missed an update that has finished, so the revision is not a new release.
        let from = service.spec_revision;
        rollout = Rollout { generation: service.generation, from, ..revisions::begun(state, service) };
    }
    if rollout.unplaced > 0 && is_ready_to_place(state, service) {
        // The new spec may fit where the old one did not. The update then waits for those containers first.
        crate::placement::pending::place_service(state, service, now_ms);
    }
    let pace = rollout::pace(&service.spec, rollout.phase);
    let counted = counted(state, service);
    // Later replacements must not inherit the allowance of a container that has found a host.
    rollout.unplaced = rollout.unplaced.min(counted.iter().filter(|member| !member.is_placed).count() as u32);
    let monitored = canary::monitored(service, &rollout, &pace, &counted);
    // One that failed may be on its way out already.
    rollout = rollout::noted(&rollout, &monitored, &members(state, service, |_| true), now_ms);
    let step = rollout::next(&rollout, &pace, &counted, now_ms);
    match canary::gate(state, service, &mut rollout, &counted, step, now_ms) {
        Step::Wait(_) => set(state, service.id, rollout),
        Step::Replace(names) => {
            set(state, service.id, rollout);
            replace_batch(state, service, &names, &pace, now_ms);
        }
        Step::Finish => conclude(state, service, rollout, now_ms),
        Step::GiveUp(action, why) => give_up(state, service, rollout, action, &why, now_ms),
    }
}

/// Whether the rules that precede placement have neither surplus containers to retire nor new sidekicks to attach.
fn is_ready_to_place(state: &State, service: &Service) -> bool {
    let staying = state.containers_of(service.id).filter(|container| container.is_staying()).count();
    let has_surplus = !service.is_global() && staying > service.wanted() as usize;
    !has_surplus && sidekicks::of(state, service).count() == service.spec.sidekicks.len()
}

fn set(state: &mut State, service_id: u32, rollout: Rollout) {
    if state.services.get(&service_id).is_some_and(|held| held.rollout != rollout) {
        state.services.entry(service_id).and_modify(|held| Arc::make_mut(held).rollout = rollout);
    }
}

/// All are new but those that serve until their successors do. These wait for room and for a start; for successors that
/// fail they serve on until somebody says that they shall not.
fn conclude(state: &mut State, service: &Service, rollout: Rollout, now_ms: u64) {
    let serves_on = |c: &&Arc<Container>| c.is_wanted() && (c.is_superseded || c.is_trying_revision());
    let serving_on: Vec<Arc<Container>> = state.containers_of(service.id).filter(serves_on).cloned().collect();
    let unplaced = state.containers_of(service.id).filter(|c| c.is_staying() && c.node_id == 0).count();
    let is_testing = serving_on.iter().any(|c| c.is_trying_revision() && c.trial_result().is_none());
    match () {
        () if serving_on.is_empty() => finish(state, service, rollout, now_ms),
        () if is_testing || unplaced > rollout.unplaced as usize => set(state, service.id, rollout),
        () if rollout.failures() > 0 => pause_failed(state, service, rollout, now_ms),
        () if rollout.forgiven > 0 => {
            for container in serving_on {
                match container.is_superseded {
                    true => leave(state, &container.name, now_ms),
                    false => trial::adopt(state, &container.name, service.spec_revision, now_ms),
                }
            }
            finish(state, service, rollout, now_ms);
        }
        () => set(state, service.id, rollout),
    }
}

fn finish(state: &mut State, service: &Service, rollout: Rollout, now_ms: u64) {
    let (phase, kind, words) = match (rollout.phase, rollout.keeps_old) {
        (Phase::RollingBack, _) => (Phase::Settled, EventKind::ServiceRolledBack, rollout.reason.clone()),
        (_, true) => (
            Phase::Upgraded,
            EventKind::ServiceUpgraded,
            "its old containers are stopped and kept until the upgrade is confirmed".to_owned(),
        ),
        (_, false) => (Phase::Settled, EventKind::ServiceUpdated, format!("revision {}", service.about.number)),
    };
    // What nobody asked for is told until the next change.
    let is_news = rollout.phase == Phase::RollingBack && service.about.author.is_empty();
    let reason = if is_news { rollout.reason.clone() } else { String::new() };
    let (settled, failed) = (BTreeSet::new(), BTreeSet::new());
    let traffic = crate::state::TrafficCheck::default();
    set(state, service.id, Rollout { phase, reason, settled, failed, pull: None, traffic, ..rollout });
    state.record(now_ms, kind, service.path(), words);
}

fn give_up(state: &mut State, service: &Service, rollout: Rollout, action: FailureAction, why: &str, now_ms: u64) {
    let is_first = rollout.phase == Phase::Updating;
    let mut reason = why.to_owned();
    let leader = revisions::leader(state, service).clone();
    if [action, leader.spec.update.failure_action].contains(&FailureAction::Rollback) && is_first {
        let service = &leader;
        // Not one that only says how the same program is watched.
        let other = || service.history.iter().rev().find(|revision| revision.spec_revision != service.spec_revision);
        let back = revisions::before_change(service)
            .or_else(other)
            .cloned()
            .ok_or_else(|| "there is no earlier revision with different containers".to_owned());
        let gone_back = back.and_then(|revision| {
            let told = |fault: FieldError| format!("{}: {}", fault.field, fault.message);
            let words = |faults: Vec<FieldError>| faults.into_iter().map(told).collect::<Vec<_>>().join("; ");
            go_back(state, service, &revision, "", why, now_ms).map_err(words)
        });
        match gone_back {
            Ok(_) => return,
            Err(refused) => reason = format!("{why}; the rollback failed: {refused}"),
        }
    }
    pause_failed(state, service, Rollout { reason, ..rollout }, now_ms);
}

fn pause_failed(state: &mut State, service: &Service, rollout: Rollout, now_ms: u64) {
    state.record(now_ms, EventKind::ServiceUpdatePaused, service.path(), rollout.reason.clone());
    set(state, service.id, Rollout { phase: Phase::Paused, ..rollout });
}

/// Replaces the named containers once their hosts have the new image.
fn replace_batch(state: &mut State, service: &Service, names: &[String], pace: &UpdateSpec, now_ms: u64) {
    // The stored record has the update's generation, even if it has only just begun.
    let Some(service) = &state.services.get(&service.id).cloned() else { return };
    let (staying, batch): (Vec<_>, Vec<_>) =
        replace::plan(state, service, names, pace.order).into_iter().partition(|one| one.method == Method::Reconfigure);
    staying.iter().for_each(|one| trial::begin(state, service, &one.container, now_ms));
    let awaited = prefetch::request(state, service, &batch);
    let Some(rollout) = state.services.get(&service.id).map(|held| held.rollout.clone()) else { return };
    match awaited {
        Ok(awaited_hosts) if awaited_hosts.is_empty() => give_way(state, service, &batch, now_ms),
        Ok(awaited_hosts) => set(state, service.id, Rollout { awaited_hosts, ..rollout }),
        // `continue` pauses too: it would stop containers that nothing can replace.
        Err(why) => give_up(state, service, rollout, pace.failure_action, &why, now_ms),
    }
}

fn give_way(state: &mut State, service: &Service, batch: &[Replacement], now_ms: u64) {
    let mut hosts = place::hosts(state);
    for Replacement { container, method } in batch {
        let name = &container.name;
        let is_here = |host: &&mut Candidate| host.node_id == container.node_id && !state.is_down(host.node_id);
        match (method, hosts.iter_mut().find(is_here)) {
            (Method::InPlace, Some(host)) => change_in_place(state, service, container, host, now_ms),
            (Method::StartFirst, _) => state.edit_container(name, |c| c.is_superseded = true),
            _ => {
                leave(state, name, now_ms);
                state.edit_container(name, |c| c.is_kept = *method == Method::Keep);
            }
        }
    }
}

/// Its host makes it anew, if what its service now says can run there.
fn change_in_place(state: &mut State, service: &Service, container: &Container, host: &mut Candidate, now_ms: u64) {
    let claim = Claim::of(&service.spec);
    // A finished container takes no room.
    if !container.is_done {
        host.give_back(service.id, &container.claim);
    }
    // A container that has to wait for the hooks of another one is replaced, because only a pending one can wait.
    if fits(state, service, container, &claim, host)
        && has_right_addresses(container, service)
        && let Ok(runs_pre_start) = crate::replicas::pre_start::is_first(state, service, container)
    {
        host.take(service.id, &claim);
        state.add_to_history(container, now_ms);
        let trial = trial::for_new(state, service, container.node_id);
        state.edit_container(&container.name, |c| {
            c.recreate_from(service, trial);
            (c.claim, c.is_done, c.failing) = (claim, false, None);
            c.runs_pre_start = runs_pre_start;
        });
        volumes::settle(state, service, container.seat, container.node_id);
    } else {
        host.occupy(&container.claim);
        leave(state, &container.name, now_ms);
    }
}

fn fits(state: &State, service: &Service, container: &Container, claim: &Claim, host: &Candidate) -> bool {
    let Ok(data) = volumes::pin(state, service, container.seat) else { return false };
    let wish =
        place::Wish { data, ..place::wish(state, service, runtime::of(state, service), claim, container.pinned_node) };
    wish.runtime == container.runtime
        && volumes::unnamed::hosts::Needs::of(state, service, container).is_none_or(|all| all.is_met_on(host.node_id))
        && volumes::operations::hold::require_released(state, service, container.seat).is_ok()
        && place::lack_of_kind(&wish, host).or_else(|| place::lack_of_room(&wish, host)).is_none()
}

fn has_right_addresses(container: &Container, service: &Service) -> bool {
    match service.spec.network_mode {
        NetworkMode::Managed => container.ip.is_some(),
        NetworkMode::Host => container.ip.is_none() && container.endpoint_id != 0,
        NetworkMode::None | NetworkMode::Shared => container.endpoint_id == 0,
    }
}

/// Stopped containers go for good once their service needs none of them any more.
fn release_kept(state: &mut State) {
    let is_needed = |container: &Container| {
        let service = state.services.get(&container.service_id);
        let is_drained = state.nodes.get(&container.node_id).is_some_and(|n| n.availability == Availability::Drain);
        !is_drained && service.is_some_and(|service| service.is_active() && service.rollout.keeps_old)
    };
    for name in keys(unsteady(state, |container| container.is_kept && !is_needed(container))) {
        state.edit_container(&name, |container| container.is_kept = false);
    }
}

/// The old containers of an upgraded service go for good. None = it waits for no such word.
pub fn confirm(state: &mut State, service_id: u32, now_ms: u64) -> Option<String> {
    let held = state.services.get_mut(&service_id).filter(|held| held.rollout.phase == Phase::Upgraded)?;
    let service = Arc::make_mut(held);
    service.rollout = Rollout::default();
    service.generation = state.revision;
    let (path, name) = (service.path(), service.name.clone());
    state.record(now_ms, EventKind::ServiceConfirmed, path, "removing the old containers");
    Some(format!("{name}: confirmed"))
}

/// Holds the change of a service, because `why`. False = none is under way.
pub fn pause(state: &mut State, service_id: u32, why: String) -> bool {
    let is_under_way = |held: &&mut Arc<Service>| held.rollout.is_under_way();
    let Some(held) = state.services.get_mut(&service_id).filter(is_under_way) else { return false };
    let rollout = &mut Arc::make_mut(held).rollout;
    (rollout.phase, rollout.reason) = (Phase::Paused, why);
    true
}

/// Lets a change go on the way it went; what failed until now counts no more. False = none is paused.
pub fn resume(state: &mut State, service_id: u32) -> bool {
    let is_paused = |held: &&mut Arc<Service>| held.rollout.phase == Phase::Paused;
    let Some(held) = state.services.get_mut(&service_id).filter(is_paused) else { return false };
    let rollout = &mut Arc::make_mut(held).rollout;
    rollout.phase = if rollout.goes_back { Phase::RollingBack } else { Phase::Updating };
    rollout.reason.clear();
    rollout.forgive();
    rollout.traffic.resume();
    true
}

/// Gives a service a spec it had, because `why`; refused, and nothing done, where that may no longer be.
pub fn go_back(
    state: &mut State,
    service: &Service,
    revision: &Revision,
    author: &str,
    why: &str,
    now_ms: u64,
) -> Result<Declared, Vec<FieldError>> {
    let wish = revisions::wish(state, service, revision);
    // It lacks only the sidekicks that were added since.
    let faults = accept::stack(state, &service.stack, &wish, true);
    if !faults.is_empty() {
        return Err(faults);
    }
    let before = state.clone();
    let mut declared = declare::stack(state, &wish, true)?;
    if rollback::prefer_with_sidekicks(&before, state, service, revision) && declared.changes.is_empty() {
        declared.changes.push(format!("{}: containers replaced", service.name));
    }
    if declared.changes.is_empty() && !service.rollout.keeps_old {
        let message = format!(
            "revision {} has the same spec and no containers left: choose another with `--to N`",
            revision.about.number
        );
        return Err(vec![FieldError { field: format!("services.{}", service.name), message }]);
    }
    let cause = format!("rollback to revision {}: {why}", revision.about.number);
    state.record(now_ms, EventKind::ServiceRollingBack, service.path(), cause.clone());
    revisions::remember(&before, state, &service.stack, author, &cause, now_ms);
    rollback::begin_rollback(state, service, author.is_empty(), why);
    revive(state, service.id);
    Ok(declared)
}

/// Kept containers start again where they are, if there is room still; those made since then serve until they do.
pub(crate) fn revive(state: &mut State, service_id: u32) {
    // Beside those made since, one would be too many: these are changed instead.
    let is_free = |service: &&Arc<Service>| {
        !single::takes_turns(state, service) && crate::volumes::handover::may_overlap(state, service)
    };
    let Some(service) = state.services.get(&service_id).filter(is_free).cloned() else { return };
    let mut hosts = place::hosts(state);
    let kept: Vec<Arc<Container>> = state.containers_of(service_id).filter(|c| c.is_kept).cloned().collect();
    let mut revived = Vec::new();
    for container in kept {
        let host = hosts.iter_mut().find(|host| host.node_id == container.node_id);
        let Some(host) = host.filter(|host| comes_back(state, &service, &container, host)) else { continue };
        host.take(service.id, &container.claim);
        let status = container.status.clone().unwrap_or_default();
        state.edit_container(&container.name, |c| {
            (c.stage, c.drains, c.is_kept, c.left_revision) = (Stage::Wanted, false, false, 0);
            (c.is_superseded, c.moving_since_ms) = (false, None);
            c.revived = Some(Revived { started: status.started, restarts: status.restarts });
        });
        revived.push(container.replica());
    }
    let is_newer = |c: &Container| c.service_id == service_id && c.is_staying() && is_behind(c, &service);
    let mut newer = names_where(state, is_newer);
    newer.sort_by_cached_key(|name| !revived.contains(&state.containers[name].replica()));
    for name in newer.into_iter().take(revived.len()) {
        state.edit_container(&name, |container| container.is_superseded = true);
    }
    let is_right_again = |c: &Container| c.service_id == service_id && c.is_superseded && !is_behind(c, &service);
    for name in names_where(state, is_right_again) {
        state.edit_container(&name, |container| container.is_superseded = false);
    }
}

fn comes_back(state: &State, service: &Service, container: &Container, host: &Candidate) -> bool {
    // What ended well and is not to come back would stay as it is.
    let is_restarted = service.spec.restart == RestartPolicy::Always;
    let is_same = container.spec_revision == service.spec_revision;
    is_same && is_restarted && fits(state, service, container, &container.claim, host)
}
