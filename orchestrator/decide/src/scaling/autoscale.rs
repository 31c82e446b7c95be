//! Chooses the replica count of a service with `autoscale`.
//!
//! Each evaluation yields a recommendation. The count rises to the lowest recommendation of the short upward window,
//! and falls to the highest one of the long stabilisation window. A load that varies therefore causes no oscillation.

mod capacity;
mod targets;

use std::collections::VecDeque;

use remuda_api::scaling::Autoscale;
use remuda_api::units;

use crate::scaling::idle::whole_seconds;
use crate::scaling::{Action, Load};
use crate::state::{Phase, Service, State};

#[derive(Debug, Default)]
pub(crate) struct Autoscaler {
    /// Each recommendation with the last time at which it was made, oldest first.
    recommendations: VecDeque<(u32, u64)>,
    /// The replica count that this autoscaler last saw or chose.
    replicas: Option<u32>,
    /// With `increment`: no replica is added before this time.
    paused_until_ms: u64,
    pub(crate) status: String,
}

impl Autoscaler {
    pub(crate) fn next(
        &mut self,
        state: &State,
        service: &Service,
        settings: &Autoscale,
        load: Load,
        now_ms: u64,
    ) -> Option<Action> {
        let from = service.scale;
        let (to, reason) = match settings.increment {
            Some(step) => capacity::next(state, service, (settings, step), &mut self.paused_until_ms, now_ms),
            None => {
                let (needed, reason) = targets::recommend(state, service, settings, load, now_ms);
                let (to, delay) = self.stabilize(service, settings, needed, now_ms);
                (to, format!("{reason}{delay}"))
            }
        };
        self.replicas = Some(to);
        self.status = format!("autoscale ({} to {}): {reason}", settings.min, settings.max);
        (to != from).then_some(Action::Scale { service_id: service.id, from, to, reason })
    }

    /// The count to use now, and a clause that explains why it differs from `needed`.
    fn stabilize(&mut self, service: &Service, settings: &Autoscale, needed: u32, now_ms: u64) -> (u32, String) {
        let (from, allowed) = (service.scale, settings.limit(needed));
        // After a fail-over or a manual change, the current count is kept for one window.
        if self.replicas != Some(from) {
            self.recommendations = VecDeque::from([(from, now_ms)]);
        }
        // Removing replicas would hide a failure of the new ones.
        let is_updating = service.rollout.phase != Phase::Settled;
        let recommended = if is_updating { allowed.max(from) } else { allowed };
        self.recommendations.pop_back_if(|last| last.0 == recommended);
        self.recommendations.push_back((recommended, now_ms));
        let longest_ms = settings.stabilization_ms.max(settings.up_stabilization_ms);
        self.recommendations.retain(|(_, at_ms)| at_ms + longest_ms >= now_ms);
        let within = |window_ms: u64| self.recommendations.iter().filter(move |(_, at_ms)| at_ms + window_ms >= now_ms);
        let lowest = within(settings.up_stabilization_ms).map(|(count, _)| *count).min().unwrap_or(from);
        let (highest, at_ms) = within(settings.stabilization_ms).max().copied().unwrap_or((from, now_ms));
        let to = settings.limit(from.max(lowest).min(highest.max(lowest)));
        let clause = match () {
            () if to < allowed => {
                format!("; adds replicas once that lasts {}", units::duration_ms(settings.up_stabilization_ms))
            }
            () if to > allowed && is_updating => "; removes no replica during an update".to_owned(),
            () if to > allowed => {
                let left = whole_seconds((at_ms + settings.stabilization_ms).saturating_sub(now_ms));
                format!("; the stabilisation window keeps {to} for another {left}")
            }
            () if needed > allowed => format!("; the maximum is {allowed}"),
            () if needed < allowed => format!("; the minimum is {allowed}"),
            () => String::new(),
        };
        (to, clause)
    }
}
