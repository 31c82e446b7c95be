//! Chooses the revisions that a rollback restores. A primary and the sidekicks that changed with it return together.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::spec::StackSpec;

use super::revisions::{before_change, begun, prefer};
use crate::replicas::sidekicks;
use crate::rollouts::rollout::{is_open, is_restoring};
use crate::state::{Phase, Revision, Rollout, Service, State};
use crate::view;

/// The service whose rollback ends the open update of `service`: its primary if one deployment changed both.
pub fn leader<'a>(state: &'a State, service: &'a Service) -> &'a Service {
    let primary = sidekicks::primary(state, service);
    let is_joint = is_open(service) && primary.rollout.generation == service.rollout.generation;
    if is_joint && before_change(primary).is_some() { primary } else { service }
}

/// The revision with this number, or else the last one before the current revision that has not failed.
pub fn wanted(service: &Service, number: Option<u32>) -> Result<&Revision, String> {
    let (path, rollout) = (service.path(), &service.rollout);
    let kept = || {
        let numbers: Vec<String> = service.history.iter().map(|revision| revision.about.number.to_string()).collect();
        format!("`remuda rollout history {path}` lists the stored revisions ({})", numbers.join(", "))
    };
    let other = || format!("to choose another revision, pass `--to N`; {}", kept());
    let is_restored = rollout.goes_back
        && rollout.from == service.spec_revision
        && service.history.last().is_some_and(|revision| revision.has_failed);
    match number {
        Some(number) if number == service.about.number => Err(format!("revision {number} is the current revision")),
        _ if service.history.is_empty() => Err(format!("{path} has no earlier revision")),
        Some(number) => {
            let found = service.history.iter().find(|revision| revision.about.number == number);
            found.ok_or_else(|| format!("there is no revision {number}: {}", kept()))
        }
        None if is_restoring(service) && rollout.phase == Phase::Paused => Err(format!(
            "{path} is paused on its way back to the last working revision: continue with `remuda rollout resume \
             {path}`, or, {}",
            other()
        )),
        None if is_restoring(service) || is_restored => {
            Err(format!("{path} is already back at its last working revision: {}", other()))
        }
        None => {
            // Several deployments may have followed each other without one of them finishing.
            let before = before_change(service).filter(|_| is_open(service) || rollout.keeps_old);
            let found = before.or_else(|| service.history.iter().rfind(|revision| !revision.has_failed));
            found.ok_or_else(|| format!("all earlier revisions of {path} have failed: {}", other()))
        }
    }
}

/// The sidekicks that change when `service` returns to `revision`, each with its own revision. One without a revision
/// was added since, and is removed.
fn affected_sidekicks(state: &State, service: &Service, revision: &Revision) -> Vec<(Arc<Service>, Option<Revision>)> {
    // The revisions of one deployment have the same time.
    let all = service.history.iter().map(|stored| &stored.about).chain([&service.about]);
    let undone: BTreeSet<u64> =
        all.filter(|one| one.number > revision.about.number).map(|one| one.created_ms).collect();
    let is_undone = |stored: &Revision| undone.contains(&stored.about.created_ms);
    let is_usable = |stored: &Revision| !stored.has_failed || stored.about.created_ms == revision.about.created_ms;
    let affected = |sidekick: &Arc<Service>| {
        let is_joint = undone.contains(&sidekick.about.created_ms);
        if is_joint && !revision.spec.sidekicks.contains(&sidekick.name) && sidekick.history.iter().all(is_undone) {
            return Some((sidekick.clone(), None));
        }
        let earlier = sidekick.history.iter().rfind(|stored| is_joint && !is_undone(stored) && is_usable(stored));
        let earlier = earlier.or_else(|| before_change(sidekick).filter(|_| is_open(sidekick)))?;
        Some((sidekick.clone(), Some(earlier.clone())))
    };
    sidekicks::of(state, service).filter_map(affected).collect()
}

/// The whole stack, with `service` and its sidekicks as they were in `revision`. Their current scale stays.
pub fn wish(state: &State, service: &Service, revision: &Revision) -> StackSpec {
    let mut stack = view::stack_spec(state, &service.stack).unwrap_or_default();
    stack.services.insert(service.name.clone(), revision.spec.clone());
    for (sidekick, earlier) in affected_sidekicks(state, service, revision) {
        match earlier {
            Some(earlier) => stack.services.insert(sidekick.name.clone(), earlier.spec),
            None => stack.services.remove(&sidekick.name),
        };
    }
    stack
}

/// Calls [`prefer`] for `service` and its sidekicks, after [`wish`] has turned `before` into `state`. Returns whether that
/// changed `service`.
pub(crate) fn prefer_with_sidekicks(before: &State, state: &mut State, service: &Service, revision: &Revision) -> bool {
    for (sidekick, earlier) in affected_sidekicks(before, service, revision) {
        if let Some(earlier) = earlier {
            prefer(before, state, sidekick.id, &earlier);
        }
    }
    prefer(before, state, service.id, revision)
}

/// Marks the change that has just been declared for `service` and its sidekicks as a rollback.
pub(crate) fn begin_rollback(state: &mut State, service: &Service, is_automatic: bool, why: &str) {
    let changed = sidekicks::of(state, service).filter(|sidekick| sidekick.generation == state.revision);
    let group: Vec<Arc<Service>> = state.services.get(&service.id).into_iter().chain(changed).cloned().collect();
    for mut member in group {
        // If no container needs to be replaced, nothing has begun yet.
        let is_begun = member.rollout.generation == state.revision;
        let mut rollout = if is_begun { member.rollout.clone() } else { begun(state, &member) };
        // The failed release can make containers fail that it never replaced. They must not stop its rollback.
        let placed = state.containers_of(member.id).filter(|container| container.is_wanted() && container.node_id != 0);
        rollout.settled.extend(placed.filter(|container| container.is_current(&member)).map(|c| c.name.clone()));
        let next = Arc::make_mut(&mut member);
        if is_automatic {
            rollout.from = next.spec_revision;
            next.history.last_mut().into_iter().for_each(|replaced| replaced.has_failed = true);
        }
        next.rollout = Rollout { phase: Phase::RollingBack, goes_back: true, reason: why.to_owned(), ..rollout };
        state.services.insert(member.id, member);
    }
}
