//! The jobs of an imported Swarm, which count as completed and run again when Swarm would run them.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::spec::RestartPolicy;

use crate::placement::place;
use crate::replicas::numbers;
use crate::rollouts::revisions;
use crate::state::{Rest, Service, State};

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

/// Runs an imported job that has only completed in the Swarm, so that its containers have no host. None for any other service.
pub fn start_job(state: &mut State, id: u32) -> Option<String> {
    let job = state.services.get(&id).filter(|job| job.swarm_origin().is_some())?.clone();
    let has_containers = state.containers_of(id).next().is_some();
    if !has_containers || !state.containers_of(id).all(|container| container.is_done && container.node_id == 0) {
        return None;
    }
    revisions::restart(state, &job).ok().map(|_| format!("{}: started", job.name))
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
