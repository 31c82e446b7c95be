//! Steps that fail: when each is tried again, and what to say about it meanwhile.

use std::collections::BTreeMap;

use crate::action::{Action, FrontendKey};
use crate::plan::{is_due, wait_ms};
use crate::problems::Problems;

/// Steps that failed and were not done since, by their text.
#[derive(Default)]
pub struct Failures {
    steps: BTreeMap<String, Failure>,
    /// Of the assignment that the steps are for.
    generation: u64,
}

struct Failure {
    count: u32,
    next_ms: u64,
    unit: Option<String>,
    error: String,
    kind: Kind,
    frontend: Option<FrontendKey>,
    /// The generation at the first of the `count` failures.
    first_generation: u64,
    /// The newest generation since which it has failed [`PORT_FAILURES_MIN`] times.
    failed_generation: Option<u64>,
}

/// A port whose step has failed this often is not just waiting for a map region to be released.
const PORT_FAILURES_MIN: u32 = 3;

/// The steps that a container needs before it can run, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Host,
    Create,
    Plug,
    Start,
    Other,
}

impl Kind {
    fn of(action: &Action) -> Kind {
        match action {
            Action::SetHost(_) => Kind::Host,
            Action::CreateUnit(_) => Kind::Create,
            Action::PlugEndpoint(_) => Kind::Plug,
            Action::StartUnit(_) => Kind::Start,
            _ => Kind::Other,
        }
    }
}

/// For each container, the failed step whose retry the later steps wait for.
pub struct Blocked(BTreeMap<String, Kind>);

impl Blocked {
    pub fn contains(&self, action: &Action) -> bool {
        let (kind, failed) = (Kind::of(action), action.unit().and_then(|unit| self.0.get(unit)));
        failed.is_some_and(|failed| *failed < kind && kind <= Kind::Start)
    }
}

impl Failures {
    /// Forgets steps that nobody plans any more.
    pub fn keep_planned(&mut self, actions: &[Action], problems: &Problems) {
        if self.steps.is_empty() {
            return;
        }
        let planned: std::collections::BTreeSet<_> = actions.iter().map(ToString::to_string).collect();
        let over: Vec<_> = self.steps.keys().filter(|step| !planned.contains(*step)).cloned().collect();
        for step in over {
            self.steps.remove(&step);
            problems.clear(&step);
        }
    }

    /// Retries the ports that failed under an earlier assignment at once, because this one may have made room for them.
    pub fn follow(&mut self, generation: u64) {
        self.generation = generation;
        for failure in self.steps.values_mut().filter(|failure| failure.frontend.is_some()) {
            if failure.count >= PORT_FAILURES_MIN && failure.first_generation != generation {
                (failure.count, failure.next_ms, failure.first_generation) = (0, 0, generation);
            }
        }
    }

    /// Whether the step may be tried at `now_ms`.
    pub fn is_due(&self, action: &Action, now_ms: u64) -> bool {
        self.steps.is_empty()
            || self.steps.get(&action.to_string()).is_none_or(|failure| is_due(failure.next_ms, now_ms))
    }

    /// The steps that must wait, because an earlier step of their container is not due for its retry. Their own
    /// failures are forgotten, so that the container reports the first cause.
    pub fn block(&mut self, actions: &[Action], now_ms: u64, problems: &Problems) -> Blocked {
        let mut blocked = Blocked(BTreeMap::new());
        for failure in self.steps.values().filter(|failure| !is_due(failure.next_ms, now_ms)) {
            if let Some(unit) = &failure.unit {
                let first = blocked.0.entry(unit.clone()).or_insert(failure.kind);
                *first = failure.kind.min(*first);
            }
        }
        actions.iter().filter(|action| blocked.contains(action)).for_each(|action| self.done(action, problems));
        blocked
    }

    /// Why containers could not be connected, by name. If the host's own setup failed, that is the cause.
    pub fn of_network(&self) -> BTreeMap<String, String> {
        let of_kind = |kind| self.steps.values().filter(move |failure| failure.kind == kind);
        let host = of_kind(Kind::Host).next();
        let cause = |failure: &Failure| Some((failure.unit.clone()?, host.unwrap_or(failure).error.clone()));
        of_kind(Kind::Plug).filter_map(cause).collect()
    }

    /// The earliest next try of any step.
    pub fn next_ms(&self) -> Option<u64> {
        self.steps.values().map(|failure| failure.next_ms).min()
    }

    /// The second try comes after 100 ms, then the wait doubles to 10 s.
    pub fn failed(&mut self, action: &Action, error: String, now_ms: u64, problems: &Problems) {
        if is_told_by_its_container(action) {
            return self.failed_in_container(action, error, now_ms, problems);
        }
        problems.set(&action.to_string(), error.clone());
        self.schedule_retry(action, error, now_ms);
    }

    /// As [`Failures::failed`], for a failure that only the container's status reports, because the host is not the cause.
    pub fn failed_in_container(&mut self, action: &Action, error: String, now_ms: u64, problems: &Problems) {
        let step = action.to_string();
        problems.clear(&step);
        if self.steps.get(&step).is_none_or(|failure| failure.error != error) {
            tracing::warn!("{step}: {error}");
        }
        self.schedule_retry(action, error, now_ms);
    }

    fn schedule_retry(&mut self, action: &Action, error: String, now_ms: u64) {
        let step = action.to_string();
        let held = self.steps.get(&step);
        let count = held.map_or(1, |failure| failure.count.saturating_add(1));
        let next_ms = now_ms.saturating_add(wait_ms(count.saturating_add(1)));
        let (unit, kind) = (action.unit().map(str::to_owned), Kind::of(action));
        let frontend = if let Action::PutFrontend(frontend) = action { Some(frontend.key) } else { None };
        let first_generation = held.map_or(self.generation, |failure| failure.first_generation);
        let failed_generation =
            (count >= PORT_FAILURES_MIN).then_some(first_generation).or_else(|| held?.failed_generation);
        self.steps
            .insert(step, Failure { count, next_ms, unit, error, kind, frontend, first_generation, failed_generation });
    }

    pub fn done(&mut self, action: &Action, problems: &Problems) {
        if self.steps.is_empty() {
            return;
        }
        let step = action.to_string();
        if self.steps.remove(&step).is_some() {
            problems.clear(&step);
        }
    }

    /// The frontends that keep failing, each with its error and the generation under which it has failed.
    pub fn of_frontends(&self) -> impl Iterator<Item = (FrontendKey, &str, u64)> {
        self.steps.values().filter_map(|one| Some((one.frontend?, one.error.as_str(), one.failed_generation?)))
    }

    /// Why a unit does not get on, by its name.
    pub fn by_unit(&self) -> BTreeMap<String, String> {
        let told = |(step, failure): (&String, &Failure)| {
            failure.unit.clone().map(|unit| (unit, format!("{step}: {}", failure.error)))
        };
        self.steps.iter().filter_map(told).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }
}

/// Nothing is wrong with the host when a container cannot begin: the container's own status says why.
fn is_told_by_its_container(action: &Action) -> bool {
    matches!(action, Action::CreateUnit(_) | Action::StartUnit(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_not_started_while_its_failed_network_setup_waits_for_a_retry() {
        let desired = crate::desired::desired(&crate::desired::fixtures::two_hosts(), &[]).expect("valid");
        let plug = Action::PlugEndpoint(desired.units["shop-web-1"].plug.clone().expect("on the overlay"));
        let plan = [plug, Action::StartUnit("shop-web-1".into()), Action::StartUnit("shop-db-1".into())];
        let (mut failures, problems) = (Failures::default(), Problems::default());
        failures.failed(&plan[1], "no such program".into(), 0, &problems);
        failures.failed(&plan[0], "no space left".into(), 1000, &problems);
        let blocked = failures.block(&plan, 1099, &problems);
        assert_eq!(plan.each_ref().map(|action| blocked.contains(action)), [false, true, false]);
        assert_eq!(failures.next_ms(), Some(1100), "the loop does not wake for a blocked step");
        assert!(!failures.block(&plan, 1100, &problems).contains(&plan[1]));
        assert_eq!(failures.of_network()["shop-web-1"], "no space left");
        failures.failed(&Action::SetHost(desired.host.clone()), "nft is missing".into(), 1100, &problems);
        assert_eq!(failures.of_network()["shop-web-1"], "nft is missing");
    }

    #[test]
    fn a_failed_port_is_retried_under_a_new_assignment_and_stays_reported_meanwhile() {
        let desired = crate::desired::desired(&crate::desired::fixtures::two_hosts(), &[]).expect("valid");
        let put = Action::PutFrontend(desired.frontends.values().next().expect("a frontend").clone());
        let (mut failures, problems) = (Failures::default(), Problems::default());
        for (generation, expected) in [(4, [None, None, Some(4)]), (5, [Some(4), Some(4), Some(5)])] {
            failures.follow(generation);
            assert!(failures.is_due(&put, 1000));
            let reported = [(); 3].map(|()| {
                failures.failed(&put, "no room".into(), 1000, &problems);
                failures.follow(generation);
                failures.of_frontends().next().map(|(.., generation)| generation)
            });
            assert_eq!((reported, failures.is_due(&put, 1000)), (expected, false));
        }
    }

    #[test]
    fn a_network_setup_is_no_problem_of_the_host_once_the_container_has_exited() {
        let desired = crate::desired::desired(&crate::desired::fixtures::two_hosts(), &[]).expect("valid");
        let plug = Action::PlugEndpoint(desired.units["shop-web-1"].plug.clone().expect("on the overlay"));
        let (mut failures, problems) = (Failures::default(), Problems::default());
        failures.failed(&plug, "no space left".into(), 1000, &problems);
        assert_eq!(problems.lines().len(), 1);
        failures.failed_in_container(&plug, "no namespace".into(), 1100, &problems);
        assert!(problems.lines().is_empty());
        assert!(failures.by_unit()["shop-web-1"].ends_with("no namespace"));
        assert_eq!(failures.next_ms(), Some(1300));
    }

    #[test]
    fn a_failing_step_is_tried_again_later_and_later_and_forgotten_when_done_or_unplanned() {
        let (mut failures, problems) = (Failures::default(), Problems::default());
        let step = Action::StartUnit("shop-web-1".into());
        failures.failed(&step, "no such program".into(), 1000, &problems);
        assert!(!failures.is_due(&step, 1099) && failures.is_due(&step, 1100));
        failures.failed(&step, "no such program".into(), 1100, &problems);
        assert!(!failures.is_due(&step, 1299) && failures.is_due(&step, 1300));
        assert!(problems.lines().is_empty(), "the container says it");
        assert_eq!(failures.by_unit()["shop-web-1"], "start shop-web-1: no such program");
        failures.keep_planned(&[], &problems);
        assert!(failures.is_empty());
        let step = Action::RemoveUnit("shop-web-1".into());
        failures.failed(&step, "busy".into(), 2000, &problems);
        assert_eq!(problems.lines(), ["remove container shop-web-1: busy"]);
        failures.done(&step, &problems);
        assert!(failures.is_empty() && problems.lines().is_empty());
    }
}
