//! The end of a run: all faults stop, and the fleet has to come to rest.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::{Availability, HostState};
use remuda_decide::reconcile::RULES;
use remuda_decide::state::{Phase, Service};

use super::{Order, World};
use crate::fleet::host::Host;
use crate::fleet::wish::{self, one_in};
use crate::fleet::{judge, operator};

/// Once nothing goes wrong any more, all is as declared within this time.
const REST_MS: u64 = 40 * 60_000;
/// A fleet comes to rest within this many revisions.
const REST_REVISIONS: u64 = 1_500;

impl World {
    /// Nothing goes wrong any more, and every program works.
    pub(super) fn mend(&mut self) -> Result<(), String> {
        self.tell(|| "! all that was wrong is mended".into());
        let now_ms = self.now_ms;
        self.server.down_until_ms = self.server.down_until_ms.map(|_| now_ms);
        for host in &mut self.hosts {
            host.trouble = host.trouble.map(|(trouble, _)| (trouble, now_ms));
            (host.delay_ms, host.dials_ms) = (50, host.dials_ms.min(now_ms + 1_000));
            host.units.values_mut().for_each(|unit| unit.mend(now_ms));
        }
        self.set_rate(0)?;
        self.pass(20_000)?;
        self.finish_resync()?;
        if one_in(&mut self.random, 2) {
            for node_id in self.hosts.iter().map(|host| host.node_id).collect::<Vec<_>>() {
                self.edit_host(node_id, |node| node.availability = Availability::Active)?;
            }
        }
        if self.focus.has_operations() {
            self.end_schedules()?;
        }
        self.version += 1;
        wish::mend(&mut self.file, self.version);
        for service in self.server.state.services.values().cloned().collect::<Vec<_>>() {
            let order: Order =
                if service.rollout.phase == Phase::Upgraded { operator::confirm } else { operator::undo };
            if service.rollout.keeps_old {
                self.order(format!("{} waits for a word", service.name), |world| {
                    world.change(|state, now_ms| order(state, &service, now_ms))
                })?;
            }
        }
        self.order("up, mended".into(), |world| world.up(operator::Up { is_pruned: true, ..Default::default() }))
    }

    /// Until nothing happens any more.
    pub(super) fn rest(&mut self) -> Result<(), String> {
        let (until_ms, last_revision) = (self.now_ms + REST_MS, self.server.state.revision + REST_REVISIONS);
        while let Some(due_ms) = self.due_ms() {
            if self.server.state.revision > last_revision {
                return Err(format!("after {REST_REVISIONS} revisions it still goes on"));
            }
            let crons = self.server.state.services.values().filter_map(|service| service.scaling.cron.as_ref());
            let next_run_ms = crons.filter_map(|cron| cron.next_ms).min();
            if due_ms > self.now_ms + REST_MS && next_run_ms == Some(self.server.now_ms(due_ms)) {
                break;
            }
            if due_ms > until_ms {
                let timed = RULES.iter().filter_map(|rule| Some((rule.name, (rule.deadline_ms)(&self.server.state)?)));
                let left_s = timed.map(|(name, ms)| (name, ms.saturating_sub(self.server.now_ms(self.now_ms)) / 1_000));
                return Err(format!("it does not come to rest; seconds left: {:?}", Vec::from_iter(left_s)));
            }
            self.pass(due_ms.saturating_sub(self.now_ms).max(1_000))?;
            // Its program works by now.
            let is_paused = |service: &&Arc<Service>| service.rollout.phase == Phase::Paused;
            if let Some(paused) = self.server.state.services.values().find(is_paused).cloned() {
                self.order(format!("resume {}", paused.name), |world| {
                    world.change(|state, now_ms| operator::resume(state, &paused, now_ms))
                })?;
            }
        }
        let is_ready = |host: &Host| self.server.state.host_state(host.node_id) == HostState::Ready;
        match self.hosts.iter().find(|host| !is_ready(host) || host.trouble.is_some()) {
            Some(host) => Err(format!("{} is not ready", host.name)),
            None => Ok(()),
        }
    }

    /// A controller that accesses a table mutably without changing it makes the others run in every change.
    pub(super) fn check_idle(&mut self) -> Result<(), String> {
        self.server.platform.audit.get_mut().checks_skips = true;
        for _ in 0..2 {
            let before = self.server.state.clone();
            self.commit(|_, _| Ok(()))??;
            self.commit(|_, _| Ok(()))??;
            // A scale policy can become due just now.
            if !judge::events(&before, &self.server.state).any(|event| event.kind == EventKind::ServiceScaled.name()) {
                break;
            }
        }
        let audit = self.server.platform.audit.get_mut();
        match audit.rules_run.len() {
            0 => Ok(()),
            count => Err(format!("{count} rules run although nothing changes; these write: {:?}", audit.writers)),
        }
    }
}
