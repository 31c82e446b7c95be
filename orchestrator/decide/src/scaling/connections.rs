//! The open connections that hosts have reported.

use std::collections::BTreeMap;

use crate::state::{Service, State};
use remuda_api::scaling::OpenConnections;

/// Hosts measure once a second and report twice a second.
pub(crate) const FRESH_MS: u64 = 2_500;

/// The inbound TCP connections of all replicas. See [`remuda_api::scaling::OpenCount`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Open {
    pub(crate) all: u32,
    pub(crate) lasting: u32,
}

/// By node id: the latest measurement, and when it first arrived.
#[derive(Debug, Default)]
pub(crate) struct Measurements(BTreeMap<u32, (OpenConnections, u64)>);

impl Measurements {
    pub(crate) fn report(&mut self, node_id: u32, measured: &OpenConnections, now_ms: u64) {
        if self.0.get(&node_id).is_none_or(|(held, _)| held.sample != measured.sample) {
            self.0.insert(node_id, (measured.clone(), now_ms));
        }
    }

    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|_, (_, at_ms)| *at_ms + FRESH_MS >= now_ms);
    }

    /// `None` unless every running container was measured.
    pub(crate) fn of(&self, state: &State, service: &Service) -> Option<Open> {
        let mut running = state.containers_of(service.id).filter(|c| c.is_wanted() && c.is_running());
        running.try_fold(Open::default(), |sum, container| {
            let (measured, _) = self.0.get(&container.node_id)?;
            let count = measured.containers.iter().find(|count| count.endpoint_id == container.endpoint_id)?;
            Some(Open { all: sum.all.saturating_add(count.open), lasting: sum.lasting.saturating_add(count.lasting) })
        })
    }
}
