//! Stops the containers of a job that run for longer than its time limit.

use remuda_api::engine::JOB_TIMED_OUT;
use remuda_api::event::EventKind;
use remuda_api::moment::unix_ns;
use remuda_api::resource::{ContainerState, HostState};
use remuda_api::units::duration_ms;

use crate::replicas::leave::leave;
use crate::replicas::select::keys;
use crate::state::{Container, State};

/// When the current attempt of a running container started (unix ms).
///
/// None while its host is not reporting, as after a server restart: the container may have finished in time.
pub fn running_since_ms(state: &State, container: &Container) -> Option<u64> {
    let status = container.status.as_ref().filter(|status| status.spec_revision == container.spec_revision)?;
    let live = state.live.get(&container.node_id)?;
    if container.state() != ContainerState::Running || live.state != HostState::Ready || live.generation == 0 {
        return None;
    }
    // The host's clock may be behind.
    Some((unix_ns(&status.started)? / 1_000_000).max(container.created_ms))
}

/// Each running container that has a limit, with the limit and the time at which it is reached (unix ms).
fn limited(state: &State) -> Vec<(&Container, u64, u64)> {
    let mut found = Vec::new();
    for service in state.services.values() {
        let Some(limit_ms) = service.spec.time_limit_ms else { continue };
        for container in state.containers_of(service.id) {
            if let Some(since_ms) = running_since_ms(state, container) {
                found.push((&**container, limit_ms, since_ms.saturating_add(limit_ms)));
            }
        }
    }
    found
}

pub(crate) fn enforce(state: &mut State, now_ms: u64) {
    let due = limited(state).into_iter().filter(|(_, _, due_ms)| *due_ms <= now_ms);
    let due: Vec<(String, u64)> = due.map(|(container, limit_ms, _)| (container.name.clone(), limit_ms)).collect();
    for (name, limit_ms) in due {
        state.edit_container(&name, |container| container.timed_out_revision = Some(container.spec_revision));
        state.record(now_ms, EventKind::ContainerFailed, name, format!("{JOB_TIMED_OUT} of {}", duration_ms(limit_ms)));
    }
}

/// Before a job gets a new limit: replaces the containers that exceeded the old one. If they were only released, their
/// hosts would report the exit code of the interrupted run as the result.
pub(crate) fn retry(state: &mut State, service_id: u32) {
    let limit_ms = state.services.get(&service_id).and_then(|service| service.spec.time_limit_ms).unwrap_or(0);
    for name in keys(state.containers_of(service_id).filter(|one| one.is_wanted() && one.has_timed_out())) {
        let container = &state.containers[&name];
        let started_ns = container.status.as_ref().and_then(|status| unix_ns(&status.started));
        let ended_ms = started_ns.map_or(container.created_ms, |ns| ns / 1_000_000) + limit_ms;
        leave(state, &name, ended_ms);
        state.edit_container(&name, |container| (container.timed_out_revision, container.status) = (None, None));
    }
}

pub(crate) fn next_deadline_ms(state: &State) -> Option<u64> {
    limited(state).into_iter().map(|(_, _, due_ms)| due_ms).min()
}

#[cfg(test)]
mod tests {
    use remuda_api::moment::rfc3339;
    use remuda_api::scaling::{RunState, Schedule};

    use super::{JOB_TIMED_OUT, next_deadline_ms};
    use crate::jobs::cron;
    use crate::publish;
    use crate::reconcile::tests::*;

    const NAME: &str = "s-work-1";

    fn declared(schedule: Option<Box<Schedule>>) -> State {
        let mut state = fleet();
        add_host(&mut state, 1);
        let spec = ServiceSpec { job: true, time_limit_ms: Some(5_000), schedule, ..service(1, 0, None) };
        declare_service(&mut state, "work", spec);
        step(&mut state);
        state
    }

    /// The host reports this state for a process that started at 1,000 ms.
    fn report_state(state: &mut State, word: &str) {
        let (node_id, spec_revision) = (state.containers[NAME].node_id, state.containers[NAME].spec_revision);
        let (name, started) = (NAME.to_owned(), rfc3339(1_000));
        let status = ContainerStatus { name, state: word.into(), spec_revision, started, ..ContainerStatus::default() };
        let said = Report { generation: u64::MAX, containers: vec![status], ..Report::default() };
        report::apply(state, node_id, &said, 1_000);
    }

    #[test]
    fn a_job_is_stopped_at_its_limit_and_fails_even_if_it_then_exits_with_zero() {
        let mut state = declared(None);
        report_state(&mut state, "running");
        reconcile(&mut state, 5_999);
        assert_eq!((state.containers[NAME].state(), next_deadline_ms(&state)), (ContainerState::Running, Some(6_000)));
        reconcile(&mut state, 6_000);
        let assignment = publish::assignment(&state, &publish::Shared::of(&state), state.containers[NAME].node_id);
        assert!(assignment.containers[0].stop && assignment.containers[0].keep);
        report_state(&mut state, "complete");
        reconcile(&mut state, 100_000);
        let shown = view::container(&state, &state.containers[NAME]);
        assert_eq!((shown.state, shown.reason.as_deref()), (ContainerState::Failed, Some(JOB_TIMED_OUT)));
        assert_eq!(next_deadline_ms(&state), None);
    }

    #[test]
    fn a_stopped_job_runs_again_with_a_new_limit() {
        let mut state = declared(None);
        report_state(&mut state, "running");
        reconcile(&mut state, 6_000);
        let spec = ServiceSpec { job: true, time_limit_ms: Some(60_000), ..service(1, 0, None) };
        declare_service(&mut state, "work", spec);
        assert!(!state.containers[NAME].is_wanted());
        report_state(&mut state, "stopped");
        reconcile(&mut state, 7_000);
        let wanted = state.containers.values().filter(|container| container.is_wanted());
        assert_eq!(wanted.map(|container| container.created_ms).collect::<Vec<_>>(), [7_000]);
    }

    #[test]
    fn a_job_that_finished_while_the_server_was_down_has_succeeded() {
        let mut state = declared(None);
        report_state(&mut state, "running");
        state.live.values_mut().for_each(|live| live.generation = 0);
        reconcile(&mut state, 100_000);
        report_state(&mut state, "complete");
        reconcile(&mut state, 100_001);
        assert_eq!(state.containers[NAME].state(), ContainerState::Complete);
    }

    #[test]
    fn a_scheduled_run_fails_at_the_limit() {
        let mut state = declared(Some(Box::new(Schedule { cron: "@every 1h".into(), ..Schedule::default() })));
        let job = state.service("s", "work").expect("declared").clone();
        cron::request(&mut state, &job, 0).expect("it starts");
        step(&mut state);
        report_state(&mut state, "running");
        reconcile(&mut state, 6_000);
        let run = &state.services[&job.id].scaling.cron.as_ref().expect("a record").runs[0];
        assert_eq!((run.state, run.reason.clone()), (RunState::Failed, format!("{NAME}: {JOB_TIMED_OUT}")));
        assert!(state.containers.values().all(|container| !container.is_wanted()));
    }

    #[test]
    fn only_a_job_can_have_a_limit_and_only_within_the_range() {
        let errors = |job, limit_ms| {
            let spec = ServiceSpec { job, time_limit_ms: Some(limit_ms), ..service(1, 0, None) };
            crate::scaling::accept::check("work", &spec, &StackSpec::default()).len()
        };
        assert_eq!([errors(true, 1_000), errors(false, 1_000), errors(true, 0)], [0, 1, 1]);
    }
}
