//! Runs the controller for `idle` and `autoscale`, and wakes sleeping services. `remuda-scale` has the rules.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use remuda_api::link::Report;
use remuda_decide::scaling::{Action, Controller, Metrics, Traffic, Usage};
use remuda_decide::state::{Container, Service, State};

use crate::fleet::Fleet;

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Scaler {
    controller: Mutex<Controller>,
    is_running: AtomicBool,
}

impl Scaler {
    pub(crate) fn controller(&self) -> MutexGuard<'_, Controller> {
        self.controller.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Handles the scaling part of a host's report. Only the leader receives reports.
pub(crate) fn report(fleet: &Arc<Fleet>, state: &State, node_id: u32, report: &Report) {
    if let Some(measured) = &report.open_connections {
        fleet.scaler.controller().report(node_id, measured, fleet.now_ms());
    }
    if report.awaited_services.is_empty() {
        return;
    }
    fleet.scaler.controller().note_awaited(&report.awaited_services, fleet.now_ms());
    let is_sleeping = |id: &&u32| state.services.get(id).is_some_and(|service| service.scaling.sleep.is_some());
    let wake = |service_id: &u32| {
        let host = state.nodes.get(&node_id).map_or("", |node| node.name.as_str());
        Action::Wake { service_id: *service_id, reason: format!("a connection arrived at {host}") }
    };
    let actions: Vec<Action> = report.awaited_services.iter().filter(is_sleeping).map(wake).collect();
    if !actions.is_empty() && !state.restore.is_waiting {
        tokio::spawn(apply(fleet.clone(), actions));
    }
}

/// Starts the controller's task if a service needs it. Call it after each change.
pub(crate) fn start_if_needed(fleet: &Arc<Fleet>, state: &State) {
    let is_running = &fleet.scaler.is_running;
    if !is_running.load(Ordering::SeqCst) && Controller::is_needed(state) && !is_running.swap(true, Ordering::SeqCst) {
        tokio::spawn(run(Arc::downgrade(fleet)));
    }
}

/// Ends when no service needs it or the fleet is gone.
async fn run(fleet: Weak<Fleet>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(fleet) = fleet.upgrade() else { return };
        let state = fleet.state();
        if !Controller::is_needed(&state) {
            *fleet.scaler.controller() = Controller::default();
            fleet.scaler.is_running.store(false, Ordering::SeqCst);
            return start_if_needed(&fleet, &fleet.state());
        }
        if state.restore.is_waiting {
            continue;
        }
        let actions = fleet.scaler.controller().tick(&state, &*fleet, fleet.now_ms());
        if !actions.is_empty() {
            apply(fleet, actions).await;
        }
    }
}

async fn apply(fleet: Arc<Fleet>, actions: Vec<Action>) {
    let change = fleet.change(move |state, now_ms| {
        actions.iter().for_each(|action| remuda_decide::scaling::apply(state, action, now_ms));
        Ok::<(), Infallible>(())
    });
    if let Err(error) = change.await {
        tracing::error!(%error, "cannot scale or wake services; retrying");
    }
}

impl Metrics for Fleet {
    fn usage(&self, container: &Container) -> Option<Usage> {
        let reading = self.stats.container(container, self.now_ms())?;
        Some(Usage { cpu_cores: reading.cpu_cores, memory_bytes: reading.memory_bytes })
    }

    fn traffic(&self, service: &Service) -> Traffic {
        let record = self.connections.traffic();
        let requests_per_second = record.requests_per_second(service.id, self.now_ms());
        Traffic { requests_per_second, last_active_ms: record.last_active_ms(service.id) }
    }
}
