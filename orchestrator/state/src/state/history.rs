//! The containers that each replica had before, for `service ps` and `logs`.

use std::ops::Bound;
use std::sync::Arc;

use remuda_api::resource::history::PAST_CONTAINERS_MAX;
use remuda_api::resource::{ContainerState, Health};
use serde::{Deserialize, Serialize};

use super::{Container, Service, State, replica_name};

/// The past containers of one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    pub service_id: u32,
    pub replica: u32,
    /// Oldest first.
    pub containers: Vec<Past>,
}

/// A container as it was when it was taken out of service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Past {
    /// The key of its record, by which its host knows it.
    pub name: String,
    pub node_id: u32,
    /// The name of that host, which may have left the fleet since.
    pub host: String,
    pub endpoint_id: u32,
    pub spec_revision: u64,
    pub image: Option<String>,
    pub state: ContainerState,
    pub reason: String,
    pub exit_code: i32,
    pub created_ms: u64,
    pub ended_ms: u64,
}

impl Past {
    fn is(&self, container: &Container) -> bool {
        self.name == container.name
            && (self.node_id, self.endpoint_id) == (container.node_id, container.endpoint_id)
            && (self.spec_revision, self.created_ms) == (container.spec_revision, container.created_ms)
    }
}

impl State {
    /// Adds a container that is being replaced or removed to its replica's history, or updates its entry.
    pub fn add_to_history(&mut self, container: &Container, now_ms: u64) {
        let service = self.services.get(&container.service_id).filter(|service| !service.removing);
        let Some(service) = service.filter(|_| container.node_id != 0 && !container.is_waiting) else { return };
        let (state, reason) = self.outcome(container);
        let past = Past {
            name: container.name.clone(),
            node_id: container.node_id,
            host: self.nodes.get(&container.node_id).map(|node| node.name.clone()).unwrap_or_default(),
            endpoint_id: container.endpoint_id,
            spec_revision: container.spec_revision,
            image: service.spec_as_of(container.spec_revision).image.clone(),
            state,
            reason,
            exit_code: container.status.as_ref().map_or(0, |status| status.exit_code),
            created_ms: container.created_ms,
            ended_ms: now_ms,
        };
        let history = Arc::make_mut(self.histories.entry(replica_name(&container.name).to_owned()).or_default());
        (history.service_id, history.replica) = (container.service_id, container.replica());
        history.containers.retain(|other| !other.is(container));
        history.containers.push(past);
        history.containers.drain(..history.containers.len().saturating_sub(PAST_CONTAINERS_MAX));
    }

    fn outcome(&self, container: &Container) -> (ContainerState, String) {
        let status = container.status.as_ref();
        let failed = |reason: &str| (ContainerState::Failed, reason.to_owned());
        if container.is_done || status.is_some_and(|status| status.state == "complete") {
            (ContainerState::Complete, String::new())
        } else if !self.nodes.contains_key(&container.node_id) {
            failed("its host was removed")
        } else if self.is_down(container.node_id) {
            failed("its host was lost")
        } else if let Some(status) = status.filter(|status| status.state == "failed") {
            failed(&status.reason)
        } else if container.verdict.health == Health::Unhealthy {
            failed(&container.verdict.reason)
        } else {
            (ContainerState::Stopped, String::new())
        }
    }

    /// The past containers of a service with their replica numbers, by replica and oldest first. A container that still
    /// has a record, because it is stopping or an upgrade keeps it, is left out.
    pub fn past_of(&self, service: &Service) -> Vec<(u32, &Past)> {
        let prefix = service.container_prefix();
        let from = self.histories.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        let named = from.take_while(|(name, _)| name.starts_with(&prefix)).map(|(_, history)| history);
        let own = named.filter(|history| history.service_id == service.id);
        let all = own.flat_map(|history| history.containers.iter().map(|past| (history.replica, past)));
        let has_record = |past: &Past| self.containers.get(&past.name).is_some_and(|container| past.is(container));
        let mut ended: Vec<(u32, &Past)> = all.filter(|(_, past)| !has_record(past)).collect();
        ended.sort_by_key(|(replica, _)| *replica);
        ended
    }
}
