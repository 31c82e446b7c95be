//! The graceful shutdown of the host: it leaves the load balancers, and then drains and stops its containers.
//!
//! The phase is kept only in memory, so the next agent starts the containers again. The server takes a container out of
//! service when its host reports it as draining.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use remuda_agent_model::shown::Shown;
use remuda_api::assignment::floating::Announcement;
use remuda_api::link::ContainerStatus;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::desired::{Desired, DesiredUnit};
use crate::observed::{Unit, UnitState};
use crate::plan::comes_back;
use crate::runtime::Engine;
use crate::source::resume;

/// The wait for the server's confirmation, and for other hosts to take over the floating addresses.
const WITHDRAW_LIMIT: Duration = Duration::from_secs(5);
/// How long open connections may continue. A service's own drain timeout can be longer than systemd lets a shutdown take.
const DRAIN_MS: u64 = 10_000;
/// The time beyond the grace period that Docker gets to kill a container and report it.
const STOP_MARGIN_MS: u64 = 15_000;
const REASON: &str = "its host is shutting down";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Running,
    /// Containers are reported as draining, and still accept connections.
    Withdrawing,
    /// Containers drain and stop, except for sidekicks in the network of another one.
    Stopping,
    StoppingSidekicks,
}

impl Phase {
    fn stops(self, unit: &DesiredUnit) -> bool {
        self >= if unit.spec.network_mode == "shared" { Phase::StoppingSidekicks } else { Phase::Stopping }
    }

    /// The desired state in this phase. Stopped containers are kept, with their files and outcomes.
    pub(crate) fn apply(self, mut desired: Arc<Desired>) -> Arc<Desired> {
        if self >= Phase::Stopping {
            for unit in Arc::make_mut(&mut desired).units.values_mut().filter(|unit| self.stops(unit)) {
                unit.drain_ms = if unit.stop { unit.drain_ms.min(DRAIN_MS) } else { DRAIN_MS };
                unit.keep |= !unit.stop;
                unit.stop = true;
            }
        }
        desired
    }

    /// Adjusts the statuses of the containers that the server still wants to run. [`crate::permits::explain`] has
    /// already set the stopped ones to "pending".
    pub(crate) fn explain(self, containers: &mut [ContainerStatus], assigned: &Desired, completed: &BTreeSet<String>) {
        if self == Phase::Running {
            return;
        }
        for status in containers {
            let Some(unit) = assigned.units.get(&status.name).filter(|unit| !unit.stop) else { continue };
            match status.state.as_str() {
                "pending" if completed.contains(&status.name) => {
                    (status.state, status.reason) = ("complete".into(), String::new());
                    continue;
                }
                "running" => status.state = "draining".into(),
                "pending" if self.stops(unit) => status.state = "stopped".into(),
                _ if self.stops(unit) => {}
                _ => continue,
            }
            status.reason = REASON.into();
        }
    }

    /// The jobs that this phase would stop, but that have ended by themselves and must not run again. Most programs also
    /// exit with 0 on their stop signal, so those in `signalled` do not count.
    pub(crate) fn completed(
        self,
        assigned: &Desired,
        units: &BTreeMap<String, Unit>,
        signalled: &BTreeSet<String>,
    ) -> BTreeSet<String> {
        let has_completed = |unit: &&Unit| {
            let is_job = |wanted: &DesiredUnit| {
                self.stops(wanted) && !wanted.stop && wanted.is_made_as_wanted(unit) && !comes_back(wanted.restart, 0)
            };
            matches!(unit.state, UnitState::Exited { code: 0, .. })
                && !signalled.contains(&unit.name)
                && assigned.units.get(&unit.name).is_some_and(is_job)
        };
        units.values().filter(has_completed).map(|unit| unit.name.clone()).collect()
    }
}

/// Advances the phase, which the reconcile loop and the election of floating addresses follow.
#[derive(Clone)]
pub(crate) struct Shutdown {
    pub(crate) phase: watch::Sender<Phase>,
    pub(crate) engine: Option<Engine>,
}

impl Shutdown {
    /// Returns the containers that did not stop in time. Every wait has a limit, and a second call is harmless.
    pub(crate) async fn run(
        &self,
        data_dir: &Path,
        mut shown: watch::Receiver<Arc<Shown>>,
        mut floating: watch::Receiver<Vec<Announcement>>,
    ) -> BTreeSet<String> {
        tracing::info!("the host is shutting down; leaving the load balancers");
        let assignment = shown.borrow().told.clone().filter(|_| *self.phase.borrow() == Phase::Running);
        if let Some(Err(error)) = assignment.map(|assignment| resume::save(data_dir, &assignment)) {
            tracing::warn!(
                "cannot write to {}: {error}; after the boot, containers need a server to get traffic",
                data_dir.display()
            );
        }
        self.engine.iter().for_each(Engine::note_host_shutdown);
        self.advance(Phase::Withdrawing);
        let withdrawn = async {
            let current = shown.wait_for(|shown| is_withdrawn(shown)).await.ok()?.clone();
            floating.wait_for(|view| is_handed_over(&current, view)).await.ok().map(drop)
        };
        if timeout(WITHDRAW_LIMIT, withdrawn).await.is_err() {
            tracing::warn!("the server or the other hosts have not taken over in time; stopping the containers anyway");
        }
        for phase in [Phase::Stopping, Phase::StoppingSidekicks] {
            self.advance(phase);
            let limit = stop_limit(&shown.borrow());
            // The result below names what is left.
            let _ = timeout(limit, shown.wait_for(|shown| remaining(shown, phase).is_empty())).await;
        }
        remaining(&shown.borrow(), Phase::StoppingSidekicks)
    }

    fn advance(&self, next: Phase) {
        self.phase.send_modify(|phase| *phase = next.max(*phase));
    }
}

/// Whether the assignment, which all hosts receive at the same time, has no serving endpoint on this host.
fn is_withdrawn(shown: &Shown) -> bool {
    shown.told.as_ref().is_none_or(|told| told.rest().containers.iter().all(|one| !told.is_serving(one.endpoint_id)))
}

/// Whether another host announces each address for which there is another candidate.
fn is_handed_over(shown: &Shown, view: &[Announcement]) -> bool {
    let Some(assignment) = shown.told.as_ref().map(|told| told.rest()) else { return true };
    let addresses = assignment.environment.iter().flat_map(|environment| &environment.floating);
    addresses.filter(|floating| floating.candidates.len() > 1).all(|floating| {
        !view.iter().any(|seen| seen.address == floating.address && [0, assignment.node_id].contains(&seen.holder))
    })
}

/// The containers that have to stop in this phase and still have a process, or are about to get one.
fn remaining(shown: &Shown, phase: Phase) -> BTreeSet<String> {
    let is_due = |status: &&ContainerStatus| {
        let unit = shown.desired.as_ref().and_then(|desired| desired.units.get(&status.name));
        unit.is_none_or(|unit| phase.stops(unit))
    };
    let is_active = |status: &&ContainerStatus| status.pid != 0 || status.state == "starting";
    shown.containers.iter().filter(is_due).filter(is_active).map(|status| status.name.clone()).collect()
}

fn stop_limit(shown: &Shown) -> Duration {
    let grace_ms = shown.desired.iter().flat_map(|desired| desired.units.values()).map(|unit| unit.grace_ms).max();
    Duration::from_millis(grace_ms.unwrap_or(0).saturating_add(DRAIN_MS + STOP_MARGIN_MS))
}

#[cfg(test)]
mod tests {
    use remuda_agent_model::desired::Restart;
    use remuda_agent_model::desired::fixtures::{two_hosts, web_1};
    use remuda_agent_model::status::statuses;

    use super::*;

    #[test]
    fn a_container_stops_after_the_withdrawal_and_before_the_sidekick_in_its_network() {
        let mut desired = crate::desired::desired(&two_hosts(), &[]).unwrap();
        let mut sidekick = desired.units["shop-web-1"].clone();
        sidekick.spec.network_mode = "shared".into();
        desired.units.insert("sidekick".into(), sidekick);
        let desired = Arc::new(desired);
        let stopped = |phase: Phase| {
            let applied = phase.apply(desired.clone());
            ["shop-web-1", "sidekick"].map(|name| applied.units[name].stop && applied.units[name].keep)
        };
        assert_eq!(stopped(Phase::Withdrawing), [false, false]);
        assert_eq!(stopped(Phase::Stopping), [true, false]);
        assert_eq!(stopped(Phase::StoppingSidekicks), [true, true]);
    }

    #[test]
    fn a_job_that_ends_by_itself_during_the_shutdown_is_complete() {
        let state_of = |restart, state, signalled: Option<String>| {
            let mut assigned = crate::desired::desired(&two_hosts(), &[]).unwrap();
            let unit = assigned.units.get_mut("shop-web-1").unwrap();
            unit.restart = restart;
            let units = web_1(state, unit.spec.spec_revision);
            let stopping = Phase::Stopping.apply(Arc::new(assigned.clone()));
            let mut containers = statuses(&stopping, &units, &BTreeMap::new(), &Default::default());
            crate::permits::explain(&mut containers, &assigned, &stopping);
            let completed = Phase::Stopping.completed(&assigned, &units, &signalled.into_iter().collect());
            Phase::Stopping.explain(&mut containers, &assigned, &completed);
            containers.into_iter().find(|status| status.name == "shop-web-1").unwrap().state
        };
        let exited = || UnitState::Exited { code: 0, reason: String::new(), lines: Vec::new() };
        assert_eq!(state_of(Restart::OnFailure, exited(), None), "complete");
        assert_eq!(state_of(Restart::OnFailure, exited(), Some("shop-web-1".into())), "stopped");
        assert_eq!(state_of(Restart::Always, exited(), None), "stopped");
        assert_eq!(state_of(Restart::OnFailure, UnitState::Failed { reason: "interrupted".into() }, None), "stopped");
    }
}
