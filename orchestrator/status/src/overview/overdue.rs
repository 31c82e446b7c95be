//! Finds the jobs and hooks that seem to hang, and that no time limit will stop.

use remuda_api::engine::HOOK_OVERDUE;
use remuda_api::problem::ProblemKind;
use remuda_api::resource::ContainerState;
use remuda_decide::jobs::time_limit::running_since_ms;
use remuda_decide::state::{Container, Service, State};

/// Most migrations and backups end well within this time. A longer job sets a time limit.
const JOB_OVERDUE_MS: u64 = 3_600_000;

/// The kind, the message and the next step.
pub(super) fn problem(state: &State, service: &Service, now_ms: u64) -> Option<(ProblemKind, String, String)> {
    let is_unlimited_job = service.spec.job && service.spec.time_limit_ms.is_none();
    let (container, why) = state
        .containers_of(service.id)
        .find_map(|container| Some((container, why(state, container, is_unlimited_job, now_ms)?)))?;
    let fix =
        format!("if it hangs, run `remuda stop {}`; set `x-remuda.time_limit` on the job or hook", service.path());
    Some((ProblemKind::RunOverdue, format!("{}: {why}", state.public_name(container)), fix))
}

fn why<'a>(state: &State, container: &'a Container, is_unlimited_job: bool, now_ms: u64) -> Option<&'a str> {
    let reason = container.status.as_ref()?.reason.as_str();
    if container.state() == ContainerState::Starting && reason.ends_with(HOOK_OVERDUE) {
        return Some(reason);
    }
    let is_overdue = is_unlimited_job && running_since_ms(state, container)? + JOB_OVERDUE_MS <= now_ms;
    is_overdue.then_some("the job has been running for more than an hour, and has no time limit")
}

#[cfg(test)]
mod tests {
    use remuda_api::link::ContainerStatus;
    use remuda_api::moment::rfc3339;
    use remuda_api::resource::HostState;
    use remuda_decide::state::Live;

    use super::*;

    #[test]
    fn only_a_long_job_without_a_limit_and_an_overdue_hook_are_reported() {
        let mut state = State::default();
        state.live.insert(1, Live { state: HostState::Ready, generation: 1, ..Live::default() });
        let container = |word: &str, reason: &str| {
            let (state, reason, started) = (word.to_owned(), reason.to_owned(), rfc3339(1_000));
            let status = ContainerStatus { state, reason, started, ..ContainerStatus::default() };
            Container { node_id: 1, status: Some(status), ..Container::default() }
        };
        let is_reported = |container: Container, is_job, now_ms| why(&state, &container, is_job, now_ms).is_some();
        let due_ms = 1_000 + JOB_OVERDUE_MS;
        assert!(is_reported(container("running", ""), true, due_ms));
        assert!(!is_reported(container("running", ""), true, due_ms - 1));
        assert!(!is_reported(container("running", ""), false, due_ms));
        assert!(!is_reported(container("complete", ""), true, due_ms));
        assert!(is_reported(container("starting", &format!("pre_start[0] {HOOK_OVERDUE}")), false, 0));
        assert!(!is_reported(container("starting", "running pre_start[0]"), false, due_ms));
    }
}
