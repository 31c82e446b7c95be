//! The agent's part of wake on connect.
//!
//! The dataplane drops a SYN for a service that sleeps, and copies it to the event buffer. [`hold`] reports the service to
//! the server, and delivers the SYN when there is a backend.
//! [`measure`] keeps a new container out of service until it listens, and counts the open connections of containers.
//! Both only wait for the next assignment while no service uses the feature.

mod backlog;
mod held;
mod sockets;
mod syn;
mod watched;

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_agent_model::shown::Shown;
use remuda_api::link::{ContainerStatus, Report};
use remuda_api::scaling::{NOT_LISTENING, OpenConnections};

pub use held::hold;
pub use sockets::{Namespaces, measure};

/// What both tasks have found, for the next report.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Findings {
    awaited_services: Vec<u32>,
    open_connections: Option<OpenConnections>,
    /// The services whose containers must listen before they are healthy.
    waking_services: BTreeSet<u32>,
    /// The name and start time of each such container that listens.
    listening: BTreeSet<(String, String)>,
}

impl Findings {
    pub fn add_to(&self, report: &mut Report) {
        report.awaited_services.clone_from(&self.awaited_services);
        report.open_connections.clone_from(&self.open_connections);
    }

    /// `shown`, with containers that would reject a held connection marked as initializing.
    pub fn gate(&self, shown: Arc<Shown>) -> Arc<Shown> {
        let Some(assignment) = shown.told.as_ref().filter(|_| !self.waking_services.is_empty()) else { return shown };
        let wakes =
            |endpoint_id| assignment.service_of(endpoint_id).is_some_and(|id| self.waking_services.contains(&id));
        let gated = assignment.rest().containers.iter().filter(|container| wakes(container.endpoint_id));
        let gated: BTreeSet<&String> = gated.map(|container| &container.name).collect();
        let is_early = |status: &ContainerStatus| {
            (status.state == "running" && status.health == "healthy" && gated.contains(&status.name))
                && !self.listening.contains(&(status.name.clone(), status.started.clone()))
        };
        if !shown.containers.iter().any(is_early) {
            return shown.clone();
        }
        let mut changed = Shown::clone(&shown);
        for status in changed.containers.iter_mut().filter(|status| is_early(status)) {
            (status.health, status.reason) = ("initializing".to_owned(), NOT_LISTENING.to_owned());
        }
        Arc::new(changed)
    }
}
