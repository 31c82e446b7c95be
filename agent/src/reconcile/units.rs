//! Doing the steps of units, which take long. What is learned meanwhile reaches the balancer and the names without waiting for them.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Instant;

use futures::FutureExt;
use futures::future::join_all;

use super::Reconciler;
use super::steps::chunks;
use crate::action::Action;
use crate::desired::Desired;

/// Units created or started at the same time: namespaces are made under one kernel lock, more gain nothing.
const UNITS_AT_ONCE: usize = 8;

impl Reconciler {
    /// Does the steps that were planned for `wanted`, in order. A unit is left to the next round when one of its steps fails, or
    /// something else is wanted of it by now.
    pub(super) async fn tend_units(&mut self, actions: &[Action], wanted: &Desired) {
        let mut stuck = BTreeSet::new();
        for mut chunk in chunks(actions, Action::is_of_runtime, UNITS_AT_ONCE) {
            if self.news().now_or_never().is_some() {
                self.glance(|_| true).await;
            }
            stuck.extend(chunk.iter().filter(|action| !self.still_wants(wanted, action)).map(|action| action.unit()));
            chunk.retain(|action| !stuck.contains(&action.unit()));
            let results = match chunk[..] {
                [one] if !one.is_of_runtime() => vec![self.in_kernel(one).await],
                _ => self.in_runtimes(&chunk, wanted).await,
            };
            // Not by glances: they go on while a step hangs.
            self.watchdog.ready_and_alive(Instant::now());
            stuck.extend(self.note(&chunk, results).into_iter().map(Action::unit));
        }
    }

    /// Steps of one kind are for different units, so they may run at the same time.
    async fn in_runtimes(&mut self, actions: &[&Action], wanted: &Desired) -> Vec<Result<(), String>> {
        let mut started = Vec::new();
        for action in actions {
            let (runtimes, action) = (self.parts.runtimes.clone(), Action::clone(action));
            // The step names the unit already.
            let task =
                tokio::spawn(async move { runtimes.apply(&action).await.map_err(|error| error.reason().to_owned()) });
            started.push(task.map(|ended| ended.unwrap_or_else(|error| Err(error.to_string()))));
        }
        let mut results = pin!(join_all(started));
        loop {
            tokio::select! {
                biased;
                results = &mut results => return results,
                // A unit that is being made is not there yet: were it unwanted by now, it would be reported as stopped.
                () = self.news() => self.glance(|this| actions.iter().all(|action| this.still_wants(wanted, action))).await,
            }
        }
    }

    fn still_wants(&self, wanted: &Desired, action: &Action) -> bool {
        let now = self.current.desired.as_ref().zip(action.unit());
        now.is_some_and(|(told, unit)| self.effective(told).0.units.get(unit) == wanted.units.get(unit))
    }

    /// What it means for units is for the next round to find out.
    async fn news(&mut self) {
        tokio::select! {
            Ok(()) = self.assignments.changed() => {}
            () = self.parts.freshness.sign() => {}
        }
        self.is_round_owed = true;
    }
}
