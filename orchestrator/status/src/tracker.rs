//! The start and the end of each problem.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::moment::{rfc3339, unix_ns};
use remuda_api::resource::status::StatusProblem;
use remuda_decide::state::{ProblemStart, State};

/// A problem that returns within this time is still the same one.
pub const END_AFTER_MS: u64 = 15_000;
/// A server that has just started needs this long to hear from the hosts, or to declare them dead.
const RESUME_MS: u64 = 60_000;
/// Each write is a new generation for all hosts, so only the start of a lasting problem is stored.
const STORE_AFTER_MS: u64 = 10 * 60_000;
const STORED_MAX: usize = 1_000;

/// The open problems, by ID.
#[derive(Default)]
pub struct Tracker(BTreeMap<String, Open>);

struct Open {
    since_ms: u64,
    /// When it ends, unless it is seen again.
    ends_ms: u64,
}

impl Tracker {
    /// Continues with the problems that an earlier server has stored.
    pub fn resume(state: &State, now_ms: u64) -> Tracker {
        let starts = state.problem_starts.iter().map(|(id, start)| (id, start.since_ms));
        let sent = state.notified.values().flat_map(|notified| &notified.problems);
        let sent = sent.filter_map(|(id, problem)| Some((id, unix_ns(problem.since.as_ref()?)? / 1_000_000)));
        let open = |(id, since_ms): (&String, u64)| {
            (id.clone(), Open { since_ms: since_ms.min(now_ms), ends_ms: now_ms + RESUME_MS })
        };
        Tracker(starts.chain(sent).map(open).collect())
    }

    /// Notes that these problems exist now, and sets their start times.
    pub fn stamp(&mut self, problems: &mut [StatusProblem], now_ms: u64) {
        for problem in problems {
            let open = self.0.entry(problem.id.clone()).or_insert(Open { since_ms: now_ms, ends_ms: 0 });
            open.ends_ms = now_ms + END_AFTER_MS;
            problem.since = Some(rfc3339(open.since_ms));
        }
    }

    /// Ends the problems that have not been seen for a while. `now_ms` is the time of a complete [`Tracker::stamp`].
    pub fn expire(&mut self, now_ms: u64) {
        self.0.retain(|_, open| open.ends_ms > now_ms);
    }

    /// When an open problem began, in Unix milliseconds.
    pub fn since_ms(&self, id: &str) -> Option<u64> {
        self.0.get(id).map(|open| open.since_ms)
    }

    /// The new content of [`State::problem_starts`], if it has to change.
    pub fn starts_to_store(&self, state: &State, now_ms: u64) -> Option<Vec<(String, Arc<ProblemStart>)>> {
        let lasting = self.0.iter().filter(|(_, open)| open.since_ms + STORE_AFTER_MS <= now_ms).take(STORED_MAX);
        let starts: Vec<_> =
            lasting.map(|(id, open)| (id.clone(), Arc::new(ProblemStart { since_ms: open.since_ms }))).collect();
        starts.iter().map(|(id, start)| (id, start)).ne(state.problem_starts.iter()).then_some(starts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One round of the monitor. Returns the start of the problem.
    fn round(tracker: &mut Tracker, is_present: bool, now_ms: u64) -> Option<u64> {
        let mut problems = [StatusProblem { id: "service-down:a/b".into(), ..StatusProblem::default() }];
        tracker.stamp(&mut problems[..usize::from(is_present)], now_ms);
        tracker.expire(now_ms);
        tracker.since_ms("service-down:a/b")
    }

    #[test]
    fn a_problem_keeps_its_start_until_it_has_been_absent_for_a_while() {
        let mut tracker = Tracker::default();
        let rounds = [(true, 1), (false, 9), (true, 14), (false, 28), (false, 29), (true, 30)];
        let starts = rounds.map(|(is_present, second)| round(&mut tracker, is_present, second * 1000));
        assert_eq!(starts, [Some(1000), Some(1000), Some(1000), Some(1000), None, Some(30_000)]);
    }

    #[test]
    fn the_start_of_a_lasting_problem_is_stored_once_and_survives_a_restart() {
        let (mut tracker, mut state) = (Tracker::default(), State::default());
        round(&mut tracker, true, 1000);
        assert_eq!(tracker.starts_to_store(&state, STORE_AFTER_MS), None);
        state.problem_starts = tracker.starts_to_store(&state, 1000 + STORE_AFTER_MS).unwrap().into_iter().collect();
        assert_eq!(tracker.starts_to_store(&state, 2 * STORE_AFTER_MS), None);

        let now_ms = 3 * STORE_AFTER_MS;
        let mut next = Tracker::resume(&state, now_ms);
        assert_eq!(round(&mut next, false, now_ms + 2 * END_AFTER_MS), Some(1000), "the hosts may not have reported");
        assert_eq!(round(&mut next, false, now_ms + RESUME_MS), None);
        assert_eq!(next.starts_to_store(&state, now_ms + RESUME_MS), Some(Vec::new()));
    }
}
