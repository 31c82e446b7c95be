//! Runs jobs concurrently: the longest first, and as many as their lanes and the idle cores allow.

use super::cpu::IdleMeter;
use super::durations::Durations;
use super::job::{Finished, Job, Lane};
use std::cmp::Reverse;
use std::sync::mpsc;
use std::time::Duration;

/// How long the load is measured before one more job starts. A fleet needs about this long to begin its work.
const LOAD_INTERVAL: Duration = Duration::from_secs(2);
/// With this many cores idle, there is room for one more job.
const SPARE_CORES: f64 = 0.4;
/// A guest looks idle while it waits, but then needs a whole core and 3 GiB.
const COMPUTE_MAX: usize = 2;

/// How many jobs run at the same time, once the quiet ones have ended.
#[derive(Clone, Copy)]
pub struct Concurrency {
    /// Shared jobs that start whatever the load is.
    pub base: usize,
    /// Further jobs start while cores are idle, up to this total.
    pub max: usize,
}

/// Runs the jobs, and those that they plan.
pub fn run(mut waiting: Vec<Job>, limits: Concurrency, durations: &Durations, mut on_finished: impl FnMut(&Finished)) {
    let (sender, ended) = mpsc::channel();
    let (mut running, mut load) = (Vec::new(), IdleMeter::start());
    while !(waiting.is_empty() && running.is_empty()) {
        waiting.sort_by_cached_key(|job| Reverse((job.is_planning, durations.seconds(job.group, &job.name))));
        let lanes: Vec<Lane> = waiting.iter().map(|job| job.lane).collect();
        let has_room = load.take_after(LOAD_INTERVAL).is_some_and(|idle| idle >= SPARE_CORES);
        if let Some(index) = next(&lanes, &running, limits, has_room) {
            let (job, sender) = (waiting.remove(index), sender.clone());
            running.push(job.lane);
            std::thread::spawn(move || drop(sender.send(job.run())));
        } else if let Ok(finished) = ended.recv_timeout(LOAD_INTERVAL) {
            running.remove(running.iter().position(|lane| *lane == finished.lane).expect("the job was running"));
            on_finished(&finished);
            waiting.extend(finished.planned.into_iter().flatten());
        }
    }
}

/// The index of the first waiting job that may start now.
fn next(waiting: &[Lane], running: &[Lane], limits: Concurrency, has_room: bool) -> Option<usize> {
    let count = |lane: Lane| running.iter().filter(|other| **other == lane).count();
    let is_quiet = waiting.contains(&Lane::Quiet) || running.contains(&Lane::Quiet);
    let allows_extra = has_room && !is_quiet && running.len() < limits.max;
    waiting.iter().position(|lane| match lane {
        Lane::Idle => true,
        Lane::Quiet => count(Lane::Quiet) + count(Lane::Shared) == 0,
        Lane::Compute => count(Lane::Compute) == 0 || (allows_extra && count(Lane::Compute) < COMPUTE_MAX),
        Lane::Shared => (!is_quiet && count(Lane::Shared) < limits.base) || allows_extra,
    })
}

#[cfg(test)]
mod tests {
    use super::Lane::{Compute, Idle, Quiet, Shared};
    use super::*;

    const LIMITS: Concurrency = Concurrency { base: 2, max: 3 };

    #[test]
    fn a_quiet_job_runs_only_beside_one_compute_job_and_idle_work() {
        assert_eq!(next(&[Shared, Quiet], &[], LIMITS, true), Some(1));
        assert_eq!(next(&[Shared, Quiet, Compute], &[Quiet], LIMITS, true), Some(2));
        assert_eq!(next(&[Shared, Quiet, Compute, Idle], &[Quiet, Compute], LIMITS, true), Some(3));
        assert_eq!(next(&[Shared, Quiet], &[Shared], LIMITS, true), None);
    }

    #[test]
    fn further_jobs_start_only_while_cores_are_idle() {
        assert_eq!(next(&[Shared], &[Shared], LIMITS, false), Some(0));
        assert_eq!(next(&[Shared], &[Shared; 2], LIMITS, false), None);
        assert_eq!(next(&[Shared], &[Shared; 2], LIMITS, true), Some(0));
        assert_eq!(next(&[Shared], &[Shared; 3], LIMITS, true), None);
        assert_eq!(next(&[Compute], &[Compute], LIMITS, false), None);
        assert_eq!(next(&[Compute], &[Compute], LIMITS, true), Some(0));
        assert_eq!(next(&[Compute], &[Compute; 2], LIMITS, true), None);
    }

    #[test]
    fn the_longest_job_starts_first_also_if_it_was_planned_later_and_a_panic_fails_only_its_job() {
        use super::super::Group::Unit;
        let job = |name| Job::new(Unit, Shared, name, |_| Ok(()));
        let jobs = vec![
            job("pool unknown"),
            Job::new(Unit, Shared, "pool short", |_| panic!("expected")),
            Job::planning(Unit, Shared, "pool build", move || Ok(vec![job("pool long")])),
        ];
        let durations = Durations::parse("60 unit pool long\n30 unit pool short\n").unwrap();
        let mut order = Vec::new();
        let serial = Concurrency { base: 1, max: 1 };
        run(jobs, serial, &durations, |job| order.push(format!("{} {}", job.name, job.result.is_ok())));
        assert_eq!(order, ["pool build true", "pool long true", "pool short false", "pool unknown true"]);
    }
}
