//! Decisions that depend on real traffic.
//!
//! [`Record`] sums what hosts count per backend. [`ejection`] takes failing backends out of service, [`analysis`] compares
//! the new containers of a rolling update with the old ones, and [`canary`] paces the update by weight.
//! [`adaptive`] weights backends by their response times.

pub mod adaptive;
pub mod analysis;
pub mod canary;
pub mod ejection;
pub mod port_handover;
mod record;
pub mod view;

pub use record::{Backend, Record};

use remuda_api::traffic::CanaryStep;

use crate::state::{Phase, Rollout, Service};

/// Whether `rollout` introduces a revision. If it restores the one that the service had settled on, its old containers are
/// the unproven ones, so they must not get most of the traffic or be the baseline of a comparison.
fn is_release(service: &Service, rollout: &Rollout) -> bool {
    !rollout.goes_back && rollout.from != service.spec_revision
}

/// The canary step that `rollout` is at. Rollbacks have none.
fn current(service: &Service, rollout: &Rollout) -> Option<CanaryStep> {
    let is_forward = matches!(rollout.phase, Phase::Updating | Phase::Paused) && is_release(service, rollout);
    service.spec.traffic.canary.get(rollout.traffic.step).copied().filter(|_| is_forward)
}

/// When the pause of the current canary step ends, if it has begun.
fn step_end_ms(service: &Service) -> Option<u64> {
    let since_ms = service.rollout.traffic.step_since_ms;
    current(service, &service.rollout).filter(|_| since_ms != 0).map(|step| since_ms.saturating_add(step.pause_ms))
}

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) mod eject_tests;
}
