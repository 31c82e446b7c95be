//! The outcomes of containers that must not start again.
//!
//! A stopped container is the runtime's only evidence that it ran, and `docker container prune` or a reboot can remove
//! it. The recorded outcome then takes its place in the observed state, so the plan does not create it again.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::desired::{DesiredUnit, Restart};
use crate::observed::{Health, Unit, UnitState};
use crate::plan::{History, comes_back};

const UNKNOWN_EXIT: &str =
    "the container was removed outside Remuda, and its restart policy does not allow another run";

/// The reason of an exit whose code is only assumed.
pub const UNREPORTED_EXIT: &str = "the process has exited, and Docker has not reported its exit code yet";

/// Outcomes by container name. The agent stores them as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes(BTreeMap<String, Outcome>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Outcome {
    spec_revision: u64,
    ip: Option<Ipv4Addr>,
    restarts: u32,
    started_ms: u64,
    /// `None` for a container that may run only once, and whose exit has not been observed.
    exit: Option<Exit>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Exit {
    code: i32,
    reason: String,
    lines: Vec<String>,
    at_ms: u64,
}

/// The result of [`Outcomes::record`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Recorded {
    /// The outcomes must be stored again.
    pub is_changed: bool,
    /// Containers whose final exit was observed for the first time.
    pub finished: Vec<Unit>,
}

impl Outcomes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Puts each outcome into `units` if its container is gone or is being removed by someone else, or if the runtime
    /// has lost its exit in a reboot.
    ///
    /// A container whose restart depends on its exit code has no outcome until the runtime has reported that code.
    pub fn restore(&self, desired: &BTreeMap<String, DesiredUnit>, units: &mut BTreeMap<String, Unit>) {
        for (name, unit) in units.iter_mut() {
            if matches!(&unit.state, UnitState::Exited { reason, .. } if reason == UNREPORTED_EXIT)
                && desired.get(name).is_some_and(|wanted| !wanted.stop && wanted.restart != Restart::Always)
            {
                unit.state = UnitState::Working { what: UNREPORTED_EXIT.into() };
            }
        }
        for (name, outcome) in &self.0 {
            let Some(wanted) = desired.get(name).filter(|wanted| !wanted.stop && outcome.is_of(wanted)) else {
                continue;
            };
            let is_gone = units.get(name).is_none_or(|unit| {
                let is_being_removed = outcome.exit.is_some() && matches!(unit.state, UnitState::Stopping { .. });
                let has_lost_exit = outcome.exit.is_some()
                    && unit.started_ms == outcome.started_ms
                    && matches!(unit.state, UnitState::Failed { .. });
                wanted.is_made_as_wanted(unit) && (unit.started_ms == 0 || is_being_removed || has_lost_exit)
            });
            if is_gone {
                units.insert(name.clone(), outcome.unit(name));
            }
        }
    }

    /// Records the outcomes that are final, and drops those of containers that are being removed or replaced.
    pub fn record(
        &mut self,
        desired: &BTreeMap<String, DesiredUnit>,
        units: &BTreeMap<String, Unit>,
        history: &History,
    ) -> Recorded {
        let count = self.0.len();
        self.0.retain(|name, outcome| {
            desired.get(name).is_some_and(|wanted| outcome.is_of(wanted) && (!wanted.stop || wanted.keep))
        });
        let mut recorded = Recorded { is_changed: self.0.len() != count, finished: Vec::new() };
        for (name, unit) in units.iter().filter(|(_, unit)| unit.started_ms != 0) {
            let Some(wanted) = desired.get(name).filter(|wanted| !wanted.stop && wanted.is_made_as_wanted(unit)) else {
                continue;
            };
            let is_given_up = || history.given_up_after(name, &wanted.limits).is_some();
            let exit = match &unit.state {
                UnitState::Exited { code, reason, lines } if !comes_back(wanted.restart, *code) || is_given_up() => {
                    Some(Exit { code: *code, reason: reason.clone(), lines: lines.clone(), at_ms: unit.exited_ms })
                }
                UnitState::Running { .. } if wanted.restart == Restart::Never => None,
                UnitState::Running { .. } | UnitState::Exited { .. } => {
                    recorded.is_changed |= self.0.remove(name).is_some();
                    continue;
                }
                _ => continue,
            };
            let Unit { spec_revision, ip, restarts, started_ms, .. } = *unit;
            let outcome = Outcome { spec_revision, ip, restarts, started_ms, exit };
            if self.0.get(name) != Some(&outcome) {
                recorded.is_changed = true;
                recorded.finished.extend(outcome.exit.is_some().then(|| unit.clone()));
                self.0.insert(name.clone(), outcome);
            }
        }
        recorded
    }
}

impl Outcome {
    fn is_of(&self, wanted: &DesiredUnit) -> bool {
        (self.spec_revision, self.ip) == (wanted.spec.spec_revision, wanted.spec.ip)
    }

    fn unit(&self, name: &str) -> Unit {
        let (state, exited_ms) = match self.exit.clone() {
            Some(Exit { code, reason, lines, at_ms }) => (UnitState::Exited { code, reason, lines }, at_ms),
            None => (UnitState::Failed { reason: UNKNOWN_EXIT.into() }, 0),
        };
        Unit {
            name: name.to_owned(),
            spec_revision: self.spec_revision,
            ip: self.ip,
            state,
            restarts: self.restarts,
            started_ms: self.started_ms,
            exited_ms,
            can_start: false,
            plugged: false,
            health: Health::default(),
            image_health: None,
            image_port: 0,
            gate: Default::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Action;
    use crate::desired::fixtures::{two_hosts, web_1};
    use crate::desired::{Desired, desired};
    use crate::observed::Observed;
    use crate::plan::plan;
    use crate::status::statuses;

    const NAME: &str = "shop-web-1";

    fn with_policy(restart: &str, max_attempts: Option<u32>) -> Desired {
        let mut assignment = two_hosts();
        assignment.containers[0].restart = restart.into();
        assignment.containers[0].restart_max_attempts = max_attempts;
        desired(&assignment, &[]).expect("valid")
    }

    fn exited(code: i32) -> BTreeMap<String, Unit> {
        web_1(UnitState::Exited { code, reason: String::new(), lines: Vec::new() }, 1)
    }

    #[test]
    fn a_job_has_no_result_until_its_exit_code_is_reported() {
        let unreported =
            || web_1(UnitState::Exited { code: 255, reason: UNREPORTED_EXIT.into(), lines: Vec::new() }, 1);
        let (mut outcomes, job) = (Outcomes::default(), with_policy("never", None));
        assert_eq!(round(&mut outcomes, &job, unreported()), (false, "starting".into()));
        assert_eq!(round(&mut outcomes, &job, exited(0)), (false, "complete".into()));
        assert_eq!(round(&mut Outcomes::default(), &with_policy("always", None), unreported()).1, "failed");
    }

    /// One round of a freshly started agent. Returns whether it creates the container, and the state that it reports.
    fn round(outcomes: &mut Outcomes, desired: &Desired, mut units: BTreeMap<String, Unit>) -> (bool, String) {
        let mut history = History::default();
        outcomes.restore(&desired.units, &mut units);
        history.note(&desired.units, &units, 1_000);
        outcomes.record(&desired.units, &units, &history);
        let status = statuses(desired, &units, &BTreeMap::new(), &history).into_iter().find(|s| s.name == NAME);
        let plan = plan(desired, &Observed { units, ..Observed::default() }, &history, true, 60_000);
        let creates = plan.actions.iter().any(|action| matches!(action, Action::CreateUnit(spec) if spec.name == NAME));
        (creates, status.expect("a status").state)
    }

    #[test]
    fn a_removed_container_is_created_again_only_if_its_restart_policy_allows_it() {
        let running = || web_1(UnitState::Running { pid: 9 }, 1);
        // Docker reports this if only the holder is left.
        let mut holder_only = web_1(UnitState::Failed { reason: "removed".into() }, 1);
        holder_only.values_mut().for_each(|unit| (unit.started_ms, unit.can_start) = (0, false));
        for (restart, max_attempts, before, expected) in [
            ("never", None, exited(0), Some("complete")),
            ("never", None, exited(3), Some("failed")),
            ("never", None, running(), Some("failed")),
            ("on-failure", None, exited(0), Some("complete")),
            ("on-failure", Some(0), exited(3), Some("failed")),
            ("on-failure", None, exited(3), None),
            ("on-failure", None, running(), None),
            ("always", None, exited(0), None),
        ] {
            for after in [BTreeMap::new(), holder_only.clone()] {
                let (desired, mut outcomes) = (with_policy(restart, max_attempts), Outcomes::default());
                round(&mut outcomes, &desired, before.clone());
                for _ in 0..2 {
                    let (creates, state) = round(&mut outcomes, &desired, after.clone());
                    assert_eq!((!creates).then_some(state.as_str()), expected, "{restart} after {before:?}");
                }
            }
        }
    }

    #[test]
    fn a_recorded_exit_outweighs_an_interruption_of_the_same_run() {
        let interrupted = || web_1(UnitState::Failed { reason: "interrupted".into() }, 1);
        let (job, mut outcomes) = (with_policy("on-failure", None), Outcomes::default());
        assert_eq!(round(&mut outcomes, &job, interrupted()).1, "failed");
        round(&mut outcomes, &job, exited(0));
        assert_eq!(round(&mut outcomes, &job, interrupted()), (false, "complete".into()));
    }

    #[test]
    fn an_outcome_ends_with_its_revision_or_its_container() {
        let changes: [fn(&mut DesiredUnit); 2] = [|unit| unit.spec.spec_revision += 1, |unit| unit.stop = true];
        for (change, expected) in changes.into_iter().zip([(true, "pending"), (false, "stopped")]) {
            let (mut desired, mut outcomes) = (with_policy("never", None), Outcomes::default());
            round(&mut outcomes, &desired, exited(0));
            change(desired.units.get_mut(NAME).expect("in the fixture"));
            let (creates, state) = round(&mut outcomes, &desired, BTreeMap::new());
            assert_eq!((creates, state.as_str()), expected);
            assert!(outcomes.is_empty());
        }
    }

    #[test]
    fn an_exit_is_reported_once() {
        let (desired, mut outcomes) = (with_policy("never", None), Outcomes::default());
        let first = outcomes.record(&desired.units, &exited(0), &History::default());
        assert_eq!(first, Recorded { is_changed: true, finished: exited(0).into_values().collect() });
        assert_eq!(outcomes.record(&desired.units, &exited(0), &History::default()), Recorded::default());
    }
}
