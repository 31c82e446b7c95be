//! The services of an imported Swarm: their origin, the meaning of their constraints, and their jobs.
//!
//! The import declares each service stopped, with [`ORIGIN_LABEL`] and with its ports held, and ends the handover last.
//! What follows from that is stored beside the spec, because the user's own file replaces the spec.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::spec::{RestartPolicy, StackSpec};
use remuda_api::swarm::{MANAGER_LABEL, ORIGIN_LABEL};

use crate::placement::place;
use crate::replicas::{numbers, sidekicks};
use crate::rollouts::revisions;
use crate::state::{Rest, Service, State};

/// Bounds the record of the environment. The services that are later added to a further stack use the fleet's roles.
const IMPORTED_STACKS_MAX: usize = 1_000;

/// Stores the origins of the services of `spec`, whose declaration has turned `before` into `state`.
pub(crate) fn record_origins(before: &State, state: &mut State, spec: &StackSpec) {
    let label = |name: &String| {
        // An earlier release has left it in the stored spec.
        let stored = || before.service(&spec.name, name)?.spec.service_labels.get(ORIGIN_LABEL);
        spec.services[name].service_labels.get(ORIGIN_LABEL).or_else(stored)
    };
    let stacks = &state.fleet.imported_stacks;
    let is_new = !stacks.contains(&spec.name) && spec.services.keys().any(|name| label(name).is_some());
    if is_new && stacks.len() < IMPORTED_STACKS_MAX {
        Arc::make_mut(&mut state.fleet).imported_stacks.insert(spec.name.clone());
    }
    let is_imported = state.fleet.imported_stacks.contains(&spec.name);
    for service in state.services_of(&spec.name).cloned().collect::<Vec<_>>() {
        if !spec.services.contains_key(&service.name) {
            continue;
        }
        let label = label(&service.name);
        let swarm_id = label.or(service.swarm_origin()).cloned();
        // A service that the stack had before the import keeps its hosts.
        let is_added = is_imported && !before.services.contains_key(&service.id);
        let is_in_imported_stack = service.is_in_imported_stack || label.is_some() || is_added;
        if (&swarm_id, is_in_imported_stack) != (&service.swarm_id, service.is_in_imported_stack) {
            let next = Service { swarm_id, is_in_imported_stack, ..Arc::unwrap_or_clone(service) };
            state.services.insert(next.id, Arc::new(next));
        }
    }
}

/// The labels that the API shows: those of the spec, and the origin.
pub(crate) fn labels(service: &Service) -> BTreeMap<String, String> {
    let mut labels = service.spec.service_labels.clone();
    labels.extend(service.swarm_origin().map(|id| (ORIGIN_LABEL.to_owned(), id.clone())));
    labels
}

/// Whether host labels decide the service's constraints on Swarm's nodes. If no host has a role, the fleet's own apply.
pub(crate) fn uses_swarm_labels(state: &State, service: &Service) -> bool {
    sidekicks::primary(state, service).is_in_imported_stack
        && state.nodes.values().any(|node| node.labels.contains_key(MANAGER_LABEL))
}

/// Turns the jobs that an import has left stopped into completed ones, so that they run again like any other job.
pub(crate) fn complete_jobs(state: &mut State, now_ms: u64) {
    let finished = state.services.values().filter(|service| has_finished_in_swarm(service));
    for service in finished.cloned().collect::<Vec<_>>() {
        let mut service = Service { rest: None, generation: state.revision, ..Arc::unwrap_or_clone(service) };
        service.spec.start_on_create = true;
        let pinned_hosts = match service.is_global() {
            true => place::eligible_hosts(state, &service, state.nodes.values().map(Arc::as_ref)),
            false => vec![0; service.wanted() as usize],
        };
        state.services.insert(service.id, Arc::new(service.clone()));
        for (number, node_id) in (1..).zip(pinned_hosts) {
            let name = numbers::create(state, &service, node_id, number, now_ms);
            state.edit_container(&name, |container| container.is_done = true);
        }
    }
}

/// Whether its import has ended without starting it, and it still has the spec that Swarm ran.
fn has_finished_in_swarm(service: &Service) -> bool {
    let spec = &service.spec;
    let is_stopped = service.rest == Some(Rest::NotStarted) && !service.removing && service.port_handover.is_none();
    // Earlier releases did not mark an unfinished import, so only a job is certain to have been left stopped.
    let is_imported = || service.swarm_id.is_some() || (spec.job && service.swarm_origin().is_some());
    is_stopped
        && service.history.is_empty()
        && spec.restart != RestartPolicy::Always
        && spec.schedule.is_none()
        && is_imported()
}

/// After a request of the Docker API: runs the job of an imported stack that it has updated again. Swarm does that for
/// every update, even one that changes nothing. Returns one line for each job.
pub fn rerun_updated_jobs(before: &State, state: &mut State, now_ms: u64) -> Vec<String> {
    let record = |service: &Service| service.docker.as_ref().map(Arc::as_ptr);
    let is_due = |job: &&Arc<Service>| {
        let is_updated = |old: &Arc<Service>| record(old) != record(job) && old.is_active();
        let is_replaced = |old: &Arc<Service>| old.program() != job.program();
        let old = before.services.get(&job.id).filter(|_| job.is_in_imported_stack && job.spec.job);
        old.is_some_and(|old| is_updated(old) && !is_replaced(old))
    };
    let mut lines = Vec::new();
    for job in state.services.values().filter(is_due).cloned().collect::<Vec<_>>() {
        // A scheduled job cannot be restarted, and waits for its next run.
        if let Ok(line) = revisions::restart(state, &job) {
            state.record(now_ms, EventKind::ServiceRestarted, job.path(), line.clone());
            lines.push(line);
        }
    }
    lines
}
