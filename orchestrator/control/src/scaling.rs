//! Applies `idle` and `autoscale`, and wakes sleeping services.

use remuda_decide::scaling::{self, Action, Metrics, Traffic, Usage};
use remuda_decide::state::{Container, Service, State};
use remuda_decide::table::Version;

use crate::controller::{Controller, Inputs, Step};
use crate::memory::{Memory, lock};

const INTERVAL_MS: u64 = 1_000;

pub(crate) struct Scaling;

impl Controller for Scaling {
    fn name(&self) -> &'static str {
        "scaling"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![state.services.version()]
    }

    fn has_input(&self, memory: &Memory) -> bool {
        !lock(&memory.awaited).is_empty()
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        let Inputs { memory, now_ms, .. } = step.inputs;
        let mut actions = Vec::new();
        if !scaling::Controller::is_needed(state) {
            *memory.scaler() = scaling::Controller::default();
        } else if step.is_due {
            actions = memory.scaler().tick(step.committed, &step.inputs, now_ms);
        }
        // These come last, so that a service does not go to sleep while a client waits for it.
        actions.extend(std::mem::take(&mut *lock(&memory.awaited)).into_iter().map(|(service_id, node_id)| {
            let host = state.nodes.get(&node_id).map_or("", |node| node.name.as_str());
            Action::Wake { service_id, reason: format!("a connection arrived at {host}") }
        }));
        actions.iter().for_each(|action| scaling::apply(state, action, now_ms));
    }

    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64> {
        scaling::Controller::is_needed(state).then_some(due_ms + INTERVAL_MS)
    }
}

impl Metrics for Inputs<'_> {
    fn usage(&self, container: &Container) -> Option<Usage> {
        self.server.usage(container)
    }

    fn traffic(&self, service: &Service) -> Traffic {
        let record = self.memory.traffic();
        let requests_per_second = record.requests_per_second(service.id, self.now_ms);
        Traffic { requests_per_second, last_active_ms: record.last_active_ms(service.id) }
    }
}
