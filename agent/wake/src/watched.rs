//! The services of an assignment that wake on connect or whose connections are counted.

use std::collections::{BTreeMap, BTreeSet};

use remuda_agent_model::shown::Shown;
use remuda_agent_model::told::Told;
use remuda_api::assignment::Service;

#[derive(Default)]
pub(crate) struct Watched {
    pub(crate) assignment: Told,
    pub(crate) services: BTreeMap<u32, Service>,
    /// Those of `services` that have a serving endpoint.
    served: BTreeSet<u32>,
}

impl Watched {
    /// Looks only at the services that have changed.
    pub(crate) fn follow(&mut self, shown: &Shown) {
        let Some(assignment) = &shown.told else { return };
        let touched = assignment.touched(&self.assignment, []);
        self.services.retain(|id, _| !touched.contains(id));
        let changed = touched.iter().filter_map(|id| assignment.service(*id));
        let watched = changed.filter(|service| service.wakes || service.counts_connections);
        self.services.extend(watched.map(|service| (service.id, service.clone())));
        self.served.retain(|id| !touched.contains(id));
        let watched: BTreeSet<u32> = touched.into_iter().filter(|id| self.services.contains_key(id)).collect();
        if !watched.is_empty() {
            let endpoints = assignment.alone(&watched).endpoints.into_iter();
            self.served.extend(endpoints.filter(|one| one.serving).map(|one| one.service_id));
        }
        self.assignment = assignment.clone();
    }

    pub(crate) fn is_served(&self, service_id: u32) -> bool {
        self.served.contains(&service_id)
    }

    pub(crate) fn waking(&self) -> impl Iterator<Item = &Service> {
        self.services.values().filter(|service| service.wakes)
    }
}
