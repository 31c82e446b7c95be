//! One round: observe, plan, do. First what says where packets and names lead (`steps`), then what takes long (`units`).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Instant;

use remuda_sys::clock::now_ms;

use super::disconnected::{Disconnected, has_lost_namespace};
use super::{Look, Reconciler};
use crate::action::Action;
use crate::dataplane::{Depth, LEFT};
use crate::desired::Desired;
use crate::health::rota::join;
use crate::kernel::inbound_flows;
use crate::observed::{Observed, Unit, UnitState};
use crate::plan::{Plan, drains, plan_by};
use crate::shutdown::Phase;

/// How a round ended.
pub(super) enum Round {
    /// Nothing is left to do now; look again at this time (Unix milliseconds).
    Settled(Option<u64>),
    Again,
}

/// What a look found.
struct Found {
    observed: Observed,
    /// Endpoints of this host that serve nobody.
    unlisted: BTreeSet<u32>,
    plan: Plan,
    /// Unix milliseconds.
    at_ms: u64,
}

impl Reconciler {
    pub(super) async fn round(&mut self, look: Look) -> Result<Round, String> {
        self.watchdog.ready_and_alive(Instant::now());
        self.is_round_owed = false;
        self.parts.names.lock().await.mend();
        let Some(told) = self.take_assignment().await else { return Ok(Round::Settled(None)) };
        let (whole, lapses_in_ms) = self.effective(&told);
        let Found { observed, unlisted, plan, at_ms } = self.look(look, &whole).await?;
        self.failures.follow(whole.generation);
        self.failures.keep_planned(&plan.actions, &self.parts.problems);
        let blocked = self.failures.block(&plan.actions, at_ms, &self.parts.problems);
        let is_due = plan.actions.iter().any(|action| self.failures.is_due(action, at_ms) && !blocked.contains(action));
        self.current.progress.note(&whole, &observed, &plan, is_due);
        self.show(&told, &whole, observed, &plan);
        if !is_due {
            let lapses_ms = lapses_in_ms.map(|ms| at_ms.saturating_add(ms));
            let again_ms = [plan.again_ms, self.failures.next_ms(), lapses_ms].into_iter().flatten().min();
            return Ok(Round::Settled(again_ms));
        }
        let mut due = plan.actions;
        due.retain(|action| self.failures.is_due(action, at_ms) && !blocked.contains(action));
        let of_units = due.split_off(due.iter().rposition(|action| action.unit().is_none()).map_or(0, |last| last + 1));
        self.forward(&due, &unlisted).await;
        if *self.shutdown.borrow() != Phase::Running {
            let stops = of_units.iter().filter(|action| matches!(action, Action::StopUnit { .. }));
            self.signalled.extend(stops.filter_map(Action::unit).map(str::to_owned));
        }
        self.tend_units(&of_units, &whole).await;
        self.current.progress.round_made();
        Ok(Round::Again)
    }

    /// A round that leaves units alone, and so needs no look at their devices. A whole one has to follow.
    pub(super) async fn glance(&mut self, may_show: impl FnOnce(&Reconciler) -> bool) {
        let Some(told) = self.take_assignment().await else { return };
        let (whole, _) = self.effective(&told);
        let Found { observed, unlisted, mut plan, at_ms } = match self.look(Look::Forwarding, &whole).await {
            Ok(found) => found,
            Err(problem) => return self.parts.problems.set("observe", problem),
        };
        if may_show(self) {
            self.show(&told, &whole, observed, &plan);
        }
        // Units that run may have to be plugged anew for it, before names say so.
        if matches!(plan.actions.first(), Some(Action::SetHost(_))) {
            return;
        }
        plan.actions.retain(|action| action.unit().is_none() && self.failures.is_due(action, at_ms));
        self.forward(&plan.actions, &unlisted).await;
    }

    async fn look(&mut self, look: Look, whole: &Desired) -> Result<Found, String> {
        let since = self.parts.freshness.look();
        let mut units = self.parts.runtimes.observe().await;
        self.ended.restore(whole, &mut units);
        join(&mut units, &self.parts.health.borrow());
        let is_plugged = |name: &str| units.get(name).is_some_and(|unit| self.parts.runtimes.is_plugged(unit));
        // A setup also fails if the process exits meanwhile and takes its namespace along. That exit is the result.
        let mut errors = self.failures.of_network();
        errors.retain(|name, _| !units.get(name).is_some_and(has_lost_namespace));
        self.disconnected = Disconnected::find(errors, whole, is_plugged);
        let mut unlisted = self.disconnected.unlisted(whole, &units);
        unlisted.extend(self.unconfigured_proxies.borrow().iter());
        self.parts.freshness.looked(&unlisted, since);
        let desired = whole.without(&unlisted, &units);
        let mut observed = self.observe(look, whole, units, &unlisted).await?;
        let at_ms = now_ms();
        self.history.note(&whole.units, &observed.units, at_ms);
        // A container that has to stop gets no outcome, but a job that was faster than the shutdown needs one.
        let mut wanted = Cow::Borrowed(whole);
        for name in self.completed_in_shutdown(&observed.units) {
            wanted.to_mut().units.entry(name).and_modify(|unit| unit.stop = false);
        }
        self.ended.record(&wanted, &observed.units, &self.history, &self.parts.problems);
        self.history.note_drains(&whole.units, &observed.units, self.began.elapsed().as_millis() as u64);
        if look != Look::Forwarding {
            self.find_plugged(whole, &mut observed.units, at_ms);
        }
        self.current.differences.note(&desired, &observed.kernel);
        let differences = &self.current.differences;
        self.history.note_surplus(&desired, differences, at_ms);
        let plan = plan_by(differences, &desired, &observed, &self.history, self.current.synced, at_ms);
        Ok(Found { observed, unlisted, plan, at_ms })
    }

    fn find_plugged(&self, desired: &Desired, units: &mut BTreeMap<String, Unit>, now_ms: u64) {
        for unit in units.values_mut().filter(|unit| !matches!(unit.state, UnitState::Running { .. })) {
            let wanted = desired.units.get(&unit.name).filter(|wanted| !wanted.stop);
            let is_due =
                wanted.is_some_and(|wanted| self.history.waits_until_ms(&unit.name, &wanted.limits, now_ms).is_none());
            unit.plugged = is_due && self.parts.runtimes.is_plugged(unit);
        }
    }

    async fn observe(
        &self,
        look: Look,
        desired: &Desired,
        units: BTreeMap<String, Unit>,
        unlisted: &BTreeSet<u32>,
    ) -> Result<Observed, String> {
        let flows = if look == Look::Forwarding { BTreeMap::new() } else { self.flows(desired, &units).await };
        let depth = match look {
            Look::All => Depth::All,
            Look::Forwarding => Depth::Forwarding,
            Look::Remembered | Look::None => Depth::Recorded,
        };
        let kernel = self.parts.dataplane().observe(depth).await.ok_or(LEFT)?.map_err(|error| error.to_string())?;
        self.parts.problems.clear("observe");
        let names_generation = self.parts.names.lock().await.generation(unlisted);
        Ok(Observed { kernel, units, flows, names_generation })
    }

    /// Of the units that drain. One whose namespace cannot be looked at is left out.
    async fn flows(&self, desired: &Desired, units: &BTreeMap<String, Unit>) -> BTreeMap<String, usize> {
        let is_draining = |unit: &&Unit| desired.units.get(&unit.name).is_some_and(|wanted| drains(wanted, unit));
        let namespaces = units.values().filter(is_draining).filter_map(|unit| {
            let namespace = self.parts.runtimes.namespace(&unit.name)?;
            Some((unit.name.clone(), namespace))
        });
        let namespaces: Vec<_> = namespaces.collect();
        if namespaces.is_empty() {
            return BTreeMap::new();
        }
        let count = move || {
            let counted = |(name, path): (String, PathBuf)| Some((name, inbound_flows(&path).ok()?));
            namespaces.into_iter().filter_map(counted).collect()
        };
        tokio::task::spawn_blocking(count).await.unwrap_or_default()
    }
}
