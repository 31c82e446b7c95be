//! What the loop tells everybody else of this host.

use std::sync::Arc;

use remuda_agent_model::shown::Shown;

use super::{Look, Reconciler};
use crate::action::Action;
use crate::desired::Desired;
use crate::observed::Observed;
use crate::permits;
use crate::plan::Plan;
use crate::status::statuses;

/// Steps people are shown: more than one reads.
const SHOWN_MAX: usize = 1000;

impl Reconciler {
    fn generation(&self) -> u64 {
        self.breaks.hold_at().unwrap_or(self.current.progress.reached)
    }

    /// Only that is new.
    pub(super) fn show_generation(&self) -> Look {
        self.shown.send_modify(|shown| Arc::make_mut(shown).generation = self.generation());
        Look::None
    }

    /// `desired` is what is done of what was `told`: units without a permit stop.
    pub(super) fn show(&self, told: &Arc<Desired>, desired: &Desired, observed: Observed, plan: &Plan) {
        let mut containers = statuses(desired, &observed.units, &self.failures.by_unit(), &self.history);
        self.disconnected.explain(&mut containers);
        permits::explain(&mut containers, told, desired);
        let completed = self.completed_in_shutdown(&observed.units);
        self.shutdown.borrow().explain(&mut containers, told, &completed);
        let shown = Shown {
            generation: self.generation(),
            is_applied: self.current.progress.is_applied,
            wanted_generation: desired.generation,
            synced: self.current.synced,
            is_observed: true,
            containers,
            exits: self.ended.exits.clone(),
            failed_ports: self.current.told.as_ref().map_or_else(Vec::new, |assignment| {
                super::failed_ports::by_service(self.failures.of_frontends(), desired, assignment)
            }),
            told: self.current.told.clone(),
            desired: Some(told.clone()),
            observed,
            plan: lines(&plan.actions),
        };
        // A look that found nothing new wakes nobody.
        self.shown.send_if_modified(|held| {
            let is_news = **held != shown;
            if is_news {
                *held = Arc::new(shown);
            }
            is_news
        });
    }
}

/// What is left to do; of very much, the beginning.
fn lines(actions: &[Action]) -> Vec<String> {
    let mut lines: Vec<_> = actions.iter().take(SHOWN_MAX).map(ToString::to_string).collect();
    if actions.len() > SHOWN_MAX {
        lines.push(format!("and {} more", actions.len() - SHOWN_MAX));
    }
    lines
}
