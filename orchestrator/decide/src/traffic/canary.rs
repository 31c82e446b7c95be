//! Paces a rolling update by its canary steps and traffic checks, and weights its containers meanwhile.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::traffic::{CanaryStep, WEIGHT_DEFAULT};
use remuda_api::units::duration_ms;
use remuda_api::update::{FailureAction, UpdateSpec};

use super::{analysis, current, is_release, step_end_ms};
use crate::rollouts::rollout::{Member, Step};
use crate::state::{Container, Phase, Rollout, Service, State, replica_name};

/// How many of `all` containers are new at `step`: at least one, and of several never all.
fn new_containers(step: CanaryStep, all: usize) -> usize {
    (all * step.weight as usize).div_ceil(100).min(all.saturating_sub(1)).max(1)
}

/// Sets the step at which an open update continues after its spec was edited in place, from `held` to `next`. An early
/// step would send most of the traffic to the few old containers that are left.
pub fn carry_over(state: &mut State, held: &Service, next: &mut Service, now_ms: u64) {
    let is_open = |service: &Service| {
        matches!(service.rollout.phase, Phase::Updating | Phase::Paused) && is_release(service, &service.rollout)
    };
    let (steps, was) = (&next.spec.traffic.canary, &held.rollout.traffic);
    if held.spec_revision != next.spec_revision || steps.is_empty() || !is_open(held) || !is_open(next) {
        return;
    }
    let is_restarted = held.rollout.generation != next.rollout.generation;
    let check = &mut next.rollout.traffic;
    let so_far = |steps: &[CanaryStep]| steps.iter().take(was.step + 1).map(|step| step.weight).collect::<Vec<_>>();
    if so_far(&held.spec.traffic.canary) == so_far(steps) {
        if is_restarted {
            let since_ms = if was.step_since_ms == 0 { 0 } else { now_ms.max(1) };
            (check.step, check.step_since_ms, check.is_unweighted) = (was.step, since_ms, was.is_unweighted);
        }
        return;
    }
    let staying = || state.containers_of(held.id).filter(|container| container.is_staying());
    let all = staying().count().max(held.wanted() as usize);
    let old = staying().filter(|one| one.node_id != 0 && one.spec_revision != held.spec_revision).count();
    let passed = steps.iter().take_while(|step| new_containers(**step, all) < all - old).count();
    // An edit must not release the rest of an update that is still in its steps.
    let step = if current(held, &held.rollout).is_some() { passed.min(steps.len() - 1) } else { passed };
    (check.step, check.step_since_ms, check.is_unweighted) = (step, 0, step > 0);
    if step > 0 {
        let (count, replaced) = (steps.len(), all - old);
        let message =
            format!("skipping {step} of {count} steps, because {replaced} of {all} containers are already new");
        state.record(now_ms, EventKind::ServiceCanary, next.path(), message);
    }
}

/// The share of new connections that the new containers get now, in percent. Between two steps it is a minimum.
pub fn share_percent(service: &Service) -> Option<u32> {
    let (step, check) = (current(service, &service.rollout)?, &service.rollout.traffic);
    if check.is_unweighted {
        return None;
    }
    // The share grows only when the containers for it serve.
    let before = check.step.checked_sub(1).filter(|_| check.step_since_ms == 0);
    Some(before.map_or(step, |index| service.spec.traffic.canary[index]).weight)
}

/// A serving container's relative weight, where the mean is [`WEIGHT_DEFAULT`]. `None` if all have the same.
pub fn weight(state: &State, container: &Container) -> Option<u32> {
    let service = state.services.get(&container.service_id)?;
    let percent = share_percent(service)?;
    let is_new = |one: &Container| one.spec_revision == service.spec_revision;
    let serves = |one: &Container| one.is_serving() && !one.is_ejected() && !state.is_down(one.node_id);
    let (mut all, mut new) = (0, 0);
    for other in state.containers_of(service.id).filter(|other| serves(other)) {
        all += 1;
        new += u32::from(is_new(other));
    }
    // Between two steps the share follows the replaced containers, so that the remaining old ones are not overloaded.
    let percent = percent.max((new * 100 / all.max(1)).min(current(service, &service.rollout)?.weight));
    let (share, same) = if is_new(container) { (percent, new) } else { (100_u32.saturating_sub(percent), all - new) };
    (serves(container) && same < all).then(|| ((share * all * WEIGHT_DEFAULT / 100 + same / 2) / same).max(1))
}

/// Whether the container is one of those that get the share of the current canary step.
pub(crate) fn is_canary(state: &State, container: &Container) -> bool {
    let service = state.services.get(&container.service_id);
    service.is_some_and(|service| container.spec_revision == service.spec_revision && share_percent(service).is_some())
}

/// `pace`, except that new containers are monitored until the last canary step has passed.
pub fn monitored(service: &Service, rollout: &Rollout, pace: &UpdateSpec, members: &[Member]) -> UpdateSpec {
    let is_in_steps = current(service, rollout).is_some() && members.iter().any(|member| member.is_behind);
    UpdateSpec { monitor_ms: if is_in_steps { u64::MAX } else { pace.monitor_ms }, ..*pace }
}

/// What the update does in place of `step`, which its pace alone would take. It advances the canary steps in `rollout`.
pub fn gate(
    state: &mut State,
    service: &Service,
    rollout: &mut Rollout,
    members: &[Member],
    step: Step,
    now_ms: u64,
) -> Step {
    if rollout.phase == Phase::Updating && !rollout.traffic.rejection.is_empty() {
        return Step::GiveUp(service.spec.update.failure_action, rollout.traffic.rejection.clone());
    }
    let is_held = analysis::awaited(state, service).next().is_some();
    let Step::Replace(mut names) = step else {
        return if is_held && step == Step::Finish { Step::Wait(None) } else { step };
    };
    let new = members.iter().filter(|member| !member.is_behind).count();
    let has_old = members.iter().any(|member| member.is_behind && member.serves_since_ms.is_some());
    // `max_failure_ratio` can tolerate the failure of all canaries, but then nothing shows that the release works.
    let have_all_failed = rollout.failures() > 0
        && service.spec.update.failure_action != FailureAction::Continue
        && members.iter().all(|member| member.is_behind || member.serves_since_ms.is_none());
    while let Some(canary) = current(service, rollout) {
        let (check, count) = (&mut rollout.traffic, service.spec.traffic.canary.len());
        if members.len() < 2 || !has_old {
            let message = "the canary steps are skipped, because no old container can keep serving beside a new one";
            state.record(now_ms, EventKind::ServiceCanary, service.path(), message);
            (check.step, check.step_since_ms) = (count, 0);
            break;
        }
        let wanted = new_containers(canary, members.len());
        if new < wanted {
            names.truncate(wanted - new);
            break;
        }
        if check.step_since_ms == 0 {
            (check.step_since_ms, check.is_unweighted) = (now_ms.max(1), false);
            let (number, percent, time) = (check.step + 1, canary.weight, duration_ms(canary.pause_ms));
            let message = format!("step {number} of {count}: {percent}% of new connections for {time}");
            state.record(now_ms, EventKind::ServiceCanary, service.path(), message);
        }
        let end_ms = check.step_since_ms.saturating_add(canary.pause_ms);
        if is_held || now_ms < end_ms {
            return Step::Wait(None);
        }
        if have_all_failed {
            return Step::GiveUp(service.spec.update.failure_action, rollout.reason.clone());
        }
        // A container that passed early in the step may have failed since.
        if analysis::is_judged(service) && check.rechecked_ms.replace(end_ms) != Some(end_ms) {
            check.passed.clear();
            return Step::Wait(None);
        }
        (check.step, check.step_since_ms) = (check.step + 1, 0);
        if check.step == count {
            state.record(now_ms, EventKind::ServiceCanary, service.path(), "all steps passed; updating the rest");
        }
    }
    if is_held { Step::Wait(None) } else { Step::Replace(names) }
}

/// When [`gate`] must be called again, given the step that the pace alone takes at time 0.
pub fn deadline_ms(state: &State, service: &Service, step: &Step) -> Option<u64> {
    // The verdict that ends this wait is itself a change of the state.
    paced_ms(service, step).filter(|_| analysis::awaited(state, service).next().is_none())
}

/// Like [`deadline_ms`], and also the start of a canary step, which does not wait for a verdict on its containers.
pub(crate) fn next_deadline_ms(state: &State, service: &Service, members: &[Member], step: &Step) -> Option<u64> {
    let new = members.iter().filter(|member| !member.is_behind).count();
    let begins = service.rollout.traffic.step_since_ms == 0
        && current(service, &service.rollout).is_some_and(|canary| new >= new_containers(canary, members.len()));
    if begins { paced_ms(service, step) } else { deadline_ms(state, service, step) }
}

fn paced_ms(service: &Service, step: &Step) -> Option<u64> {
    match step {
        Step::Wait(due_ms) => due_ms.map(|due_ms| due_ms.max(step_end_ms(service).unwrap_or(0))),
        Step::Replace(_) => step_end_ms(service),
        Step::GiveUp(..) | Step::Finish => None,
    }
}

/// What the update waits for, for progress reports.
pub fn waiting_for(service: &Service, containers: &[&Arc<Container>]) -> Option<String> {
    if service.rollout.phase != Phase::Updating {
        return None;
    }
    if let Some((end_ms, percent)) = step_end_ms(service).zip(share_percent(service)) {
        let (number, count) = (service.rollout.traffic.step + 1, service.spec.traffic.canary.len());
        return Some(format!("canary step {number} of {count} at {percent}%, until {}", rfc3339(end_ms)));
    }
    let awaited = containers.iter().find(|container| analysis::is_awaited(service, container))?;
    Some(format!("checking the traffic to {}", replica_name(&awaited.name)))
}
