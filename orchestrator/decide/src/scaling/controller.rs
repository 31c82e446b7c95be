//! The in-memory state of `idle` and `autoscale` for one environment.

use std::collections::BTreeMap;

use remuda_api::scaling::OpenConnections;

use crate::scaling::autoscale::Autoscaler;
use crate::scaling::connections::Measurements;
use crate::scaling::idle::{Hosts, Timer};
use crate::scaling::{Action, Load, Metrics};
use crate::state::{Service, State};

/// Losing this state only delays scaling down, so it is not stored.
#[derive(Debug, Default)]
pub struct Controller {
    services: BTreeMap<u32, (Timer, Autoscaler)>,
    measurements: Measurements,
}

impl Controller {
    /// Whether any service needs [`Controller::tick`].
    pub fn is_needed(state: &State) -> bool {
        state.services.values().any(|service| is_controlled(service))
    }

    pub fn report(&mut self, node_id: u32, measured: &OpenConnections, now_ms: u64) {
        self.measurements.report(node_id, measured, now_ms);
    }

    /// A client is waiting for these services, so they are not idle.
    pub fn note_awaited(&mut self, service_ids: &[u32], now_ms: u64) {
        for id in service_ids {
            self.services.get_mut(id).into_iter().for_each(|(timer, _)| timer.quiet_since_ms = Some(now_ms));
        }
    }

    /// Evaluates every service. Call it about once a second, and apply the actions before the next call.
    pub fn tick(&mut self, state: &State, metrics: &dyn Metrics, now_ms: u64) -> Vec<Action> {
        self.services.retain(|id, _| state.services.get(id).is_some_and(|service| is_controlled(service)));
        self.measurements.expire(now_ms);
        let (mut actions, hosts) = (Vec::new(), Hosts::of(state));
        for service in state.services.values().filter(|service| is_controlled(service)) {
            let (timer, autoscaler) = self.services.entry(service.id).or_default();
            let load = Load { metrics, traffic: metrics.traffic(service), open: self.measurements.of(state, service) };
            if !service.wakes() {
                *timer = Timer::default();
            }
            actions.extend(timer.next(state, hosts, service, load, now_ms));
            match service.spec.autoscale.as_deref().filter(|_| service.scaling.sleep.is_none()) {
                Some(settings) => actions.extend(autoscaler.next(state, service, settings, load, now_ms)),
                None => *autoscaler = Autoscaler::default(),
            }
        }
        actions
    }

    /// The latest evaluation of a service, one sentence each.
    pub fn status(&self, service_id: u32) -> Vec<String> {
        let lines = self.services.get(&service_id).map(|(timer, autoscaler)| [&autoscaler.status, &timer.status]);
        lines.into_iter().flatten().filter(|line| !line.is_empty()).cloned().collect()
    }
}

fn is_controlled(service: &Service) -> bool {
    service.is_active() && (service.spec.idle_ms.is_some() || service.spec.autoscale.is_some())
}
