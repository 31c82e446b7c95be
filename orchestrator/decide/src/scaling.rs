//! Decides replica counts from load.
//!
//! The [`Controller`] compares measured load with `idle` and `autoscale`, and returns [`Action`]s for the server to apply.

pub mod accept;
mod autoscale;
mod connections;
mod controller;
pub mod idle;
pub mod view;

use std::sync::Arc;

use crate::state::{Container, Service, State};
use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::scaling::ScalingDecision;

pub use controller::Controller;

/// Decisions kept per service. They are stored in its record.
const DECISIONS_MAX: usize = 20;

/// The measurements that decisions are based on. `None` means unknown, and is never treated as zero.
pub trait Metrics {
    fn usage(&self, container: &Container) -> Option<Usage>;
    fn traffic(&self, service: &Service) -> Traffic;
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub cpu_cores: f64,
    pub memory_bytes: u64,
}

/// The traffic of all replicas of a service.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub requests_per_second: f64,
    /// The last time at which it had a new connection or a request (unix ms), or 0.
    pub last_active_ms: u64,
}

/// Everything that is known about the load of one service.
#[derive(Clone, Copy)]
pub(crate) struct Load<'a> {
    metrics: &'a dyn Metrics,
    traffic: Traffic,
    open: Option<connections::Open>,
}

/// A change that the controller asks for. Each has no effect if the service has changed in the meantime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Scale {
        service_id: u32,
        from: u32,
        to: u32,
        reason: String,
    },
    /// Hold new connections, but keep the containers.
    Hold {
        service_id: u32,
    },
    /// Stop the containers of a service whose connections are held since `revision`.
    Sleep {
        service_id: u32,
        revision: u64,
    },
    Wake {
        service_id: u32,
        reason: String,
    },
}

pub fn apply(state: &mut State, action: &Action, now_ms: u64) {
    match action {
        Action::Scale { service_id, from, to, reason } => {
            let is_current = |service: &Service| {
                service.scale == *from && service.spec.autoscale.as_ref().is_some_and(|range| range.limit(*to) == *to)
            };
            if state.services.get(service_id).is_some_and(|service| is_current(service)) {
                // The generation stays, so that a concurrent deployment with `If-Match` still succeeds.
                edit(state, *service_id, |service| service.scale = *to);
                record(state, *service_id, EventKind::ServiceScaled, (*from, *to), reason, now_ms);
            }
        }
        Action::Hold { service_id } => idle::hold(state, *service_id),
        Action::Sleep { service_id, revision } => idle::sleep(state, *service_id, *revision, now_ms),
        Action::Wake { service_id, reason } => idle::wake(state, *service_id, reason, now_ms),
    }
}

pub(crate) fn edit(state: &mut State, service_id: u32, change: impl FnOnce(&mut Service)) {
    if let Some(service) = state.services.get_mut(&service_id) {
        change(Arc::make_mut(service));
    }
}

/// Stores a decision for `remuda why`, and records its event.
fn record(state: &mut State, service_id: u32, kind: EventKind, (from, to): (u32, u32), reason: &str, now_ms: u64) {
    let Some(service) = state.services.get_mut(&service_id).map(Arc::make_mut) else { return };
    let decisions = &mut service.scaling.decisions;
    decisions.push(ScalingDecision { time: rfc3339(now_ms), from, to, reason: reason.to_owned() });
    decisions.drain(..decisions.len().saturating_sub(DECISIONS_MAX));
    let (path, message) = (service.path(), format!("{}: scale {from} -> {to}: {reason}", service.name));
    state.record(now_ms, kind, path, message);
}
