//! Runs jobs on a schedule. A scheduled job has containers only while one of its runs is active.
//!
//! A run and the time of the next one are committed together. No file is read except the time zone database.

mod calendar;
mod runs;

use std::sync::Arc;

use remuda_api::moment::rfc3339_seconds;
use remuda_api::scaling::{JobRun, RunState, Schedule};
use remuda_api::units;

pub use self::calendar::Calendar;
use self::runs::Job;
use crate::scaling::edit;
use crate::state::{Service, State};

/// A run that is this late counts as punctual, whatever `catch_up` says.
const PUNCTUAL_MS: u64 = 5_000;
/// The limit on times that are examined after an outage.
const LATE_TIMES_MAX: usize = 1_000;

/// Ends the runs whose containers have ended, and starts those that are due.
pub fn follow(state: &mut State, now_ms: u64) {
    let is_relevant = |service: &&Arc<Service>| service.spec.schedule.is_some() || service.scaling.cron.is_some();
    for service in state.services.values().filter(is_relevant).cloned().collect::<Vec<_>>() {
        let Some(schedule) = service.spec.schedule.as_deref() else {
            edit(state, service.id, |service| service.scaling.cron = None);
            continue;
        };
        let mut job = Job::new(state, &service, schedule, now_ms);
        if is_enabled(&service) {
            job.conclude();
            advance(&mut job, schedule, now_ms);
            job.start_queued();
        } else {
            job.cancel_all("the job was stopped");
            (job.record.planned_for, job.record.next_ms) = (String::new(), None);
        }
        job.store();
    }
}

/// When the next run of any job is due (unix ms).
pub fn next_deadline_ms(state: &State) -> Option<u64> {
    state.services.values().filter_map(|service| service.scaling.cron.as_ref()?.next_ms).min()
}

/// Starts a run now, within the overlap policy. The error is a message for the user.
pub fn request(state: &mut State, service: &Service, now_ms: u64) -> Result<JobRun, String> {
    let path = service.path();
    let Some(schedule) = service.spec.schedule.as_deref() else {
        return Err(format!("`{path}` has no schedule: to run a job again, use `remuda restart {path}`"));
    };
    if !is_enabled(service) {
        return Err(format!("`{path}` is stopped or scaled to 0: start it with `remuda start {path}` or scale it up"));
    }
    let mut job = Job::new(state, service, schedule, now_ms);
    if let Some(conflict) = job.conflict() {
        return Err(format!("`{path}` was not started: {conflict}"));
    }
    job.enqueue(now_ms, "started manually");
    job.start_queued();
    let run = job.record.runs.last().cloned().unwrap_or_default();
    job.store();
    Ok(run)
}

fn is_enabled(service: &Service) -> bool {
    service.is_active() && (service.is_global() || service.scale > 0)
}

/// Queues the run that is due, if any, and plans the next one.
fn advance(job: &mut Job, schedule: &Schedule, now_ms: u64) {
    let key = format!("{} {}", schedule.cron, schedule.time_zone);
    let is_planned = job.record.planned_for == key;
    let due_ms = job.record.next_ms.filter(|next_ms| is_planned && *next_ms <= now_ms);
    if is_planned && due_ms.is_none() {
        return;
    }
    // This server may lack a time zone that the previous leader had. The next change tries again.
    let calendar = Calendar::of(schedule).ok();
    job.record.planned_for = if calendar.is_some() { key } else { String::new() };
    job.record.next_ms = calendar.as_ref().and_then(|calendar| calendar.next_ms(now_ms));
    let Some(due_ms) = due_ms else { return };
    let limit_ms = now_ms.saturating_sub(schedule.catch_up_ms.max(PUNCTUAL_MS));
    let next = |after_ms: u64| calendar.as_ref()?.next_ms(after_ms).filter(|at_ms| *at_ms <= now_ms);
    let first_ms = if due_ms >= limit_ms { Some(due_ms) } else { next(limit_ms - 1) };
    // Of several runs that are late, only the last one starts.
    let latest_ms = std::iter::successors(first_ms, |at_ms| next(*at_ms)).take(LATE_TIMES_MAX).last();
    if latest_ms != Some(due_ms) {
        let catch_up = units::duration_ms(schedule.catch_up_ms);
        let outcome = match latest_ms {
            Some(_) => "only the latest one is made up".to_owned(),
            None => format!("none was due within `catch_up` ({catch_up})"),
        };
        let reason = format!("no server started the runs until {}; {outcome}", rfc3339_seconds(now_ms));
        job.leave_out(due_ms, RunState::Missed, &reason);
    }
    if let Some(latest_ms) = latest_ms {
        job.give_up_stuck();
        match job.conflict() {
            Some(conflict) => job.leave_out(latest_ms, RunState::Skipped, &conflict),
            None => job.enqueue(latest_ms, ""),
        }
    }
}

#[cfg(test)]
mod autoscaling_tests {
    use crate::state::{Container, Live};
    use remuda_api::link::ContainerStatus;
    use remuda_api::spec::ServiceMode;

    use super::*;

    #[test]
    fn a_container_on_a_lost_host_does_not_block_later_runs() {
        let mut service = Service { id: 1, stack: "s".into(), name: "job".into(), ..Service::default() };
        let schedule = Schedule { cron: "@every 60s".into(), ..Schedule::default() };
        (service.spec.job, service.spec.mode) = (true, ServiceMode::Global);
        service.spec.schedule = Some(Box::new(schedule));
        let mut state = State::default();
        state.services.insert(1, Arc::new(service));
        follow(&mut state, 1_000);
        follow(&mut state, 60_000);
        let container = Container {
            name: "s-job-1".into(),
            service_id: 1,
            node_id: 1,
            pinned_node: 1,
            status: Some(ContainerStatus { state: "running".into(), ..ContainerStatus::default() }),
            ..Container::default()
        };
        state.containers.insert(container.name.clone(), Arc::new(container));
        follow(&mut state, 120_000);
        state.live.insert(1, Live { is_lost: true, ..Live::default() });
        follow(&mut state, 180_000);

        let runs = &state.services[&1].scaling.cron.as_ref().unwrap().runs;
        let states: Vec<RunState> = runs.iter().map(|run| run.state).collect();
        assert_eq!(states, [RunState::Failed, RunState::Skipped, RunState::Running]);
        assert_eq!(runs[0].reason, "s-job-1: its host was lost");
    }
}
