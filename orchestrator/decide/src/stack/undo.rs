//! Rolls back the last deployment of a stack, for all of its services in one change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339_seconds;
use remuda_api::resource::FieldError;
use remuda_api::spec::{ServiceMode, ServiceSpec, StackSpec};

use super::declare::{self, Declared};
use super::edits::{self, update_log};
use super::{accept, partial, rotations};
use crate::rollouts::{revisions, rollback, rollout, update};
use crate::state::{LastDeployment, PreviousService, Rest, Revision, Service, State};
use crate::view;
use crate::volumes::anonymous;

/// Starts the cause of every revision that a rollback creates.
const ROLLBACK_CAUSE: &str = "rollback ";

/// Records what a deployment that turned `before` into `state` has changed. One without changes leaves the record.
pub fn record(before: &State, state: &mut State, stack: &str, author: &str, now_ms: u64) {
    let previous = |new: &Arc<Service>| {
        let old = before.services.get(&new.id).filter(|old| !old.removing);
        let previous = match (old, new.removing) {
            (None, true) => return None,
            (None, false) => PreviousService::Absent,
            (Some(old), true) => PreviousService::Pruned(Box::new(view::spec(old))),
            (Some(old), false) => {
                // A revision whose update never finished is no place to return to.
                let working = revisions::before_change(old).filter(|_| rollout::is_open(old));
                let number = working.map_or(old.about.number, |revision| revision.about.number);
                let revision = (old.about.number != new.about.number).then_some(number);
                let scale = (old.scale != new.scale).then_some((old.scale, new.scale));
                if revision.is_none() && scale.is_none() {
                    return None;
                }
                PreviousService::Changed { revision, scale }
            }
        };
        Some((new.name.clone(), previous))
    };
    let services: BTreeMap<_, _> = state.services_of(stack).filter_map(previous).collect();
    if services.is_empty() {
        return;
    }
    let existed = before.services_of(stack).any(|service| !service.removing);
    let mut last = LastDeployment::new(author, now_ms, services);
    let stopped = before.services_of(stack).filter(|old| old.rest == Some(Rest::Stopped)).map(|old| old.name.clone());
    last.stopped = stopped.filter(|name| matches!(last.services.get(name), Some(PreviousService::Pruned(_)))).collect();
    if let (Some(old), Some(new)) = (before.stacks.get(stack), state.stacks.get(stack)) {
        let changed = old.volumes.iter().filter(|(key, volume)| new.volumes.get(*key) != Some(*volume));
        last.volumes = changed.map(|(key, _)| key.clone()).collect();
    }
    let last = merge_retry(before, state, stack, &last).unwrap_or(last);
    let generation = state.revision;
    update_log(state, stack, |log| (log.generation, log.last) = (generation, existed.then_some(last)));
}

/// The recorded deployment combined with `retry`, if that only repeats the specs that failed in it.
fn merge_retry(before: &State, state: &State, stack: &str, retry: &LastDeployment) -> Option<LastDeployment> {
    let mut last = before.stacks.get(stack)?.deployments.last.clone()?;
    let attempt_ms = last.retried_ms.unwrap_or(last.at_ms);
    for (name, previous) in &retry.services {
        let failed = before.service(stack, name)?.history.last().filter(|revision| revision.has_failed)?;
        if failed.about.created_ms != attempt_ms || failed.spec != state.service(stack, name)?.spec {
            return None;
        }
        let PreviousService::Changed { revision: renumbered, scale: None } = previous else { return None };
        let PreviousService::Changed { revision, .. } = last.services.get_mut(name)? else { return None };
        // The automatic rollback gave the working revision a new number.
        *revision = *renumbered;
    }
    last.volumes.extend(retry.volumes.iter().cloned());
    last.retried_ms = Some(retry.at_ms);
    Some(last)
}

/// The rollback of a stack, before it is validated and applied.
#[derive(Debug)]
pub struct StackRollback {
    /// The whole stack afterwards.
    spec: StackSpec,
    /// The services that return to a revision, by id.
    restored: Vec<(u32, Revision)>,
    /// The services that are created again, but not started.
    stopped: BTreeSet<String>,
    /// `the deployment by key ann at …`.
    subject: String,
    warnings: Vec<String>,
}

impl StackRollback {
    /// # Errors
    ///
    /// With the reason, if the stack has no deployment to roll back.
    pub fn plan(state: &State, stack: &str) -> Result<Self, String> {
        let last = last_deployment(state, stack)?;
        let spec = view::stack_spec(state, stack).unwrap_or_default();
        let subject = format!("the deployment by {} at {}", last.author, rfc3339_seconds(last.at_ms));
        let mut plan = Self { spec, restored: Vec::new(), stopped: BTreeSet::new(), subject, warnings: Vec::new() };
        if state.stacks.get(stack).and_then(|record| record.deployments.last.as_ref()) != Some(&last) {
            plan.warn(stack, "no deployment is on record, so only the services that changed last return");
        }
        let rotated = rotated_since(state, stack, last.at_ms);
        for (name, previous) in &last.services {
            match (previous, state.service(stack, name).filter(|service| !service.removing)) {
                (PreviousService::Absent, Some(service)) => plan.remove(state, service),
                (PreviousService::Pruned(spec), None) => {
                    plan.restore(name, spec, &rotated);
                    plan.stopped.extend(last.stopped.get(name).cloned());
                }
                (PreviousService::Changed { revision, scale }, Some(service)) => {
                    if let Some(number) = revision {
                        plan.return_to(service, *number, &rotated);
                    }
                    if let Some(scale) = scale {
                        plan.rescale(state, service, *scale);
                    }
                }
                (PreviousService::Pruned(_), Some(_)) => plan.warn(name, "stays, because it was created again since"),
                (PreviousService::Changed { .. }, None) => plan.warn(name, "was removed since, and does not return"),
                _ => {}
            }
        }
        plan.keep_needed(state);
        for key in &last.volumes {
            let text =
                "its earlier definition and backup settings do not return; to restore them, deploy the earlier file";
            plan.warn(&format!("volume {key}"), text);
        }
        Ok(plan)
    }

    /// The stack with only the services that get another spec. The caller needs the right to deploy these.
    pub fn changed_part(&self, state: &State) -> StackSpec {
        let mut part = self.spec.clone();
        part.services.retain(|name, spec| {
            let current = state.service(&self.spec.name, name).filter(|service| !service.removing);
            current.is_none_or(|service| !declare::is_same(service, spec))
        });
        part
    }

    /// Starts the rollback. The first line of the changes names the deployment.
    ///
    /// # Errors
    ///
    /// If the earlier specs are no longer valid, or nothing is left to roll back.
    pub fn apply(self, state: &mut State, author: &str, why: &str, now_ms: u64) -> Result<Declared, Vec<FieldError>> {
        let (before, stack) = (state.clone(), self.spec.name.as_str());
        let errors = accept::stack(state, stack, &self.spec, true);
        if !errors.is_empty() {
            return Err(errors);
        }
        let mut declared = declare::stack(state, &self.spec, true)?;
        for name in &self.stopped {
            let id = state.service(stack, name).map(|service| service.id);
            declared.changes.extend(id.and_then(|id| declare::rest(state, id, Some(Rest::Stopped))));
        }
        for (id, revision) in &self.restored {
            let is_declared = state.services[id].generation == state.revision;
            if revisions::prefer(&before, state, *id, revision) && !is_declared {
                declared.changes.push(format!("{}: containers replaced", state.services[id].name));
            }
        }
        if declared.changes.is_empty() {
            let reasons = std::iter::once(format!("nothing is left to roll back of {}", self.subject));
            let message = reasons.chain(self.warnings).collect::<Vec<_>>().join("; ");
            return Err(vec![FieldError { field: "services".into(), message }]);
        }
        let cause = format!("{ROLLBACK_CAUSE}of {}: {why}", self.subject);
        revisions::remember(&before, state, stack, author, &cause, now_ms);
        for (id, _) in &self.restored {
            let service = state.services[id].clone();
            if service.generation == state.revision {
                state.record(now_ms, EventKind::ServiceRollingBack, service.path(), cause.clone());
                rollback::begin_rollback(state, &service, false, why);
                update::revive(state, *id);
            }
        }
        update_log(state, stack, |log| {
            let last = log.last.get_or_insert_default();
            last.services.clear();
            last.undone_ms = Some(now_ms);
        });
        declared.changes.insert(0, format!("rollback of {}", self.subject));
        state.record(now_ms, EventKind::StackApplied, stack, declared.changes.join("; "));
        declared.warnings = [edits::reverted(&before, state, stack, true), self.warnings, declared.warnings].concat();
        Ok(declared)
    }

    fn warn(&mut self, service: &str, text: &str) {
        self.warnings.push(format!("{service}: {text}"));
    }

    fn remove(&mut self, state: &State, service: &Service) {
        if has_anonymous_volumes(state, service) {
            let command = format!("remuda service rm {}", service.path());
            self.warn(
                &service.name,
                &format!("stays, because it has anonymous volumes; to remove it, use `{command}`"),
            );
        } else {
            self.spec.services.remove(&service.name);
        }
    }

    /// Cancels the removal of the dependencies and sidekicks of the services that stay.
    fn keep_needed(&mut self, state: &State) {
        let mut all = view::stack_spec(state, &self.spec.name).unwrap_or_default();
        all.services.extend(self.spec.services.clone());
        let staying = self.spec.services.iter();
        let mut needed: BTreeMap<_, _> =
            staying.flat_map(|(name, spec)| partial::related(&all, name, spec.clone())).collect();
        needed.retain(|name, _| !self.spec.services.contains_key(name));
        needed.keys().for_each(|name| self.warn(name, "stays, because another service needs it"));
        self.spec.services.extend(needed);
    }

    fn return_to(&mut self, service: &Service, number: u32, rotated: &BTreeMap<String, String>) {
        // A service that returns to a revision gives it a new number.
        let Some(revision) = service.history.iter().find(|revision| revision.about.number == number) else {
            let text = format!("was already rolled back to revision {number}, or no longer stores it");
            return self.warn(&service.name, &text);
        };
        self.restore(&service.name, &revision.spec, rotated);
        self.restored.push((service.id, revision.clone()));
    }

    fn restore(&mut self, name: &str, spec: &ServiceSpec, rotated: &BTreeMap<String, String>) {
        let mut spec = spec.clone();
        for file in spec.secrets.iter_mut().chain(&mut spec.configs) {
            let title = rotations::title_of(&file.blob);
            if let Some(id) = rotated.get(&title).filter(|id| **id != file.blob) {
                file.blob.clone_from(id);
                self.warn(name, &format!("{title} keeps the value that it was given after the deployment"));
            }
        }
        self.spec.services.insert(name.to_owned(), spec);
    }

    fn rescale(&mut self, state: &State, service: &Service, (from, to): (u32, u32)) {
        let reason = if service.scale != to {
            "it was scaled since"
        } else if from < to && has_anonymous_volumes(state, service) {
            "its replicas have anonymous volumes"
        } else {
            if let Some(spec) = self.spec.services.get_mut(&service.name).filter(|one| one.mode != ServiceMode::Global)
            {
                spec.mode = ServiceMode::Replicated { replicas: Some(from) };
            }
            return;
        };
        self.warn(&service.name, &format!("keeps the scale {}, because {reason}", service.scale));
    }
}

/// The anonymous volumes of a replica that is gone eventually lose their protection from pruning.
fn has_anonymous_volumes(state: &State, service: &Service) -> bool {
    service.spec.engine.mounts.iter().any(|mount| mount.is_anonymous())
        || !anonymous::of_service(state, service).is_empty()
}

/// The current ids of the secrets and configs that got a new value after `since_ms`, by title.
fn rotated_since(state: &State, stack: &str, since_ms: u64) -> BTreeMap<String, String> {
    let edits = state.stacks.get(stack).into_iter().flat_map(|record| &record.deployments.edits);
    let current = edits.filter(|edit| edit.at_ms >= since_ms && !edit.is_in_source).filter_map(|edit| {
        let id = rotations::mounted(&state.service(stack, &edit.service)?.spec).remove(&edit.field)?;
        Some((edit.field.clone(), id.to_owned()))
    });
    // An older server recorded a rotation only as the cause of a revision.
    let unrecorded = state.services_of(stack).filter(|one| one.about.created_ms >= since_ms).flat_map(|one| {
        let is_rotated =
            move |id: &str| state.blobs.get(id).is_some_and(|blob| one.about.cause == rotations::cause(blob));
        rotations::mounted(&one.spec).into_iter().filter(move |(_, id)| is_rotated(id))
    });
    unrecorded.map(|(title, id)| (title, id.to_owned())).chain(current).collect()
}

/// The recorded deployment. Without one, as for a stack of an older server or the Docker API, the newest revisions.
fn last_deployment(state: &State, stack: &str) -> Result<LastDeployment, String> {
    let recorded = state.stacks.get(stack).and_then(|record| record.deployments.last.as_ref());
    if let Some(last) = recorded.filter(|last| last.undone_ms.is_none()) {
        return Ok(last.clone());
    }
    let services = || state.services_of(stack).filter(|service| !service.removing);
    let all = services().flat_map(|one| one.history.iter().map(|revision| &revision.about).chain([&one.about]));
    // An automatic rollback has no author.
    let newest = all.filter(|about| !about.author.is_empty()).max_by_key(|about| about.created_ms);
    let first =
        || format!("stack `{stack}` has no earlier deployment on record: see `remuda rollout history {stack}/SERVICE`");
    let newest = newest.ok_or_else(first)?;
    let undone_ms = recorded.and_then(|last| last.undone_ms);
    if newest.cause.starts_with(ROLLBACK_CAUSE) || undone_ms.is_some_and(|at_ms| at_ms >= newest.created_ms) {
        return Err(format!(
            "the last deployment of stack `{stack}` is already rolled back: deploy a file, or choose a revision with \
             `remuda rollout undo {stack}/SERVICE --to N`"
        ));
    }
    // The revisions of one deployment have the same time.
    let previous = |service: &Arc<Service>| {
        let mut earlier = service.history.iter().filter(|one| one.about.created_ms < newest.created_ms);
        let number = earlier.rfind(|revision| !revision.has_failed)?.about.number;
        let previous = PreviousService::Changed { revision: Some(number), scale: None };
        (service.about.created_ms == newest.created_ms).then(|| (service.name.clone(), previous))
    };
    let services: BTreeMap<_, _> = services().filter_map(previous).collect();
    if services.is_empty() {
        return Err(first());
    }
    Ok(LastDeployment::new(&newest.author, newest.created_ms, services))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconcile::tests::{declare_service, fleet, service};
    use crate::state::Rollout;

    /// Sets the commands of `api` and `web`, and ends their updates. Without an author, `web` rolls back automatically.
    fn deploy(state: &mut State, author: &str, api: &str, web: &str) {
        state.revision += 1;
        let (before, now_ms) = (state.clone(), state.revision);
        for (name, command) in [("api", api), ("web", web)] {
            declare_service(state, name, ServiceSpec { command: Some(vec![command.into()]), ..service(1, 0, None) });
        }
        revisions::remember(&before, state, "s", author, "", now_ms);
        if author.is_empty() {
            let failed = state.service("s", "web").expect("declared").clone();
            rollback::begin_rollback(state, &failed, true, "unhealthy");
        } else {
            record(&before, state, "s", author, now_ms);
        }
        for name in ["api", "web"] {
            let id = state.service("s", name).expect("declared").id;
            Arc::make_mut(state.services.get_mut(&id).expect("declared")).rollout = Rollout::default();
        }
    }

    #[test]
    fn retries_belong_to_their_deployment_and_a_changed_file_does_not() {
        for (web, expected) in [("b", ["a", "a"]), ("c", ["b", "a"])] {
            let mut state = fleet();
            deploy(&mut state, "ann", "a", "a");
            for _ in 0..2 {
                deploy(&mut state, "ann", "b", "b");
                deploy(&mut state, "", "b", "a");
            }
            deploy(&mut state, "ann", "b", web);
            let plan = StackRollback::plan(&state, "s").expect("a deployment");
            let commands = plan.spec.services.values().flat_map(|spec| spec.command.clone().unwrap_or_default());
            assert_eq!(commands.collect::<Vec<String>>(), expected, "{web}");
        }
    }
}
