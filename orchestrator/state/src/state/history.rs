//! The containers that each replica had before, for `service ps` and `logs`.

use std::ops::Bound;
use std::sync::Arc;

use remuda_api::link::{ContainerExit, ContainerStatus};
use remuda_api::resource::history::PAST_CONTAINERS_MAX;
use remuda_api::resource::{ContainerState, Health};
use serde::{Deserialize, Serialize};

use super::{Container, Service, State, replica_name};
use crate::table::{RestoreRule, Schema, Stored};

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
    /// Its [`Container::program`].
    pub spec_revision: u64,
    pub image: Option<String>,
    pub state: ContainerState,
    pub reason: String,
    pub exit_code: i32,
    /// The exit code that its host reported after it was taken out of service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_code: Option<i32>,
    pub created_ms: u64,
    pub ended_ms: u64,
}

impl History {
    /// The position of the entry that describes `container` as it is now. A record that is updated in place stands for
    /// one container after another, and a rollback repeats a revision, so only the record's last entry can match.
    fn position_of(&self, container: &Container) -> Option<usize> {
        self.position_of_program(container, container.program())
    }

    fn position_of_program(&self, container: &Container, program: u64) -> Option<usize> {
        let record = (&container.name, container.node_id, container.endpoint_id, container.created_ms);
        let is_of_record = |past: &Past| (&past.name, past.node_id, past.endpoint_id, past.created_ms) == record;
        let last = self.containers.iter().rposition(is_of_record)?;
        (self.containers[last].spec_revision == program).then_some(last)
    }
}

impl State {
    /// Adds a container that is being replaced or removed to its replica's history, or updates its entry.
    pub fn add_to_history(&mut self, container: &Container, now_ms: u64) {
        let service = self.services.get(&container.service_id).filter(|service| !service.removing);
        let Some(service) = service.filter(|_| container.node_id != 0 && !container.is_waiting) else { return };
        let (state, reason) = self.outcome(service, container);
        let past = Past {
            name: container.name.clone(),
            node_id: container.node_id,
            host: self.nodes.get(&container.node_id).map(|node| node.name.clone()).unwrap_or_default(),
            endpoint_id: container.endpoint_id,
            spec_revision: container.program(),
            image: service.spec_as_of(container.spec_revision).image.clone(),
            state,
            reason,
            exit_code: container.status.as_ref().map_or(0, |status| status.exit_code),
            stop_code: None,
            created_ms: container.created_ms,
            ended_ms: now_ms,
        };
        let history = Arc::make_mut(self.histories.entry(replica_name(&container.name).to_owned()).or_default());
        (history.service_id, history.replica) = (container.service_id, container.replica());
        if let Some(at) = history.position_of(container) {
            history.containers.remove(at);
        }
        history.containers.push(past);
        history.containers.drain(..history.containers.len().saturating_sub(PAST_CONTAINERS_MAX));
    }

    /// Records an exit that host `node_id` reports. The container must still have the status from before that report.
    pub fn add_exit(&mut self, node_id: u32, exit: ContainerExit) {
        let is_same_run = |container: &&Arc<Container>| {
            container.node_id == node_id && container.status.as_ref().is_some_and(|own| own.started == exit.started)
        };
        let (replica, container) = (replica_name(&exit.name), self.containers.get(&exit.name).filter(is_same_run));
        let at = container.and_then(|one| self.histories.get(replica)?.position_of_program(one, exit.spec_revision));
        if let Some(at) = at
            && let Some(history) = self.histories.get_mut(replica)
        {
            Arc::make_mut(history).containers[at].stop_code = Some(exit.code);
        }
        if let Some(live) = self.live.get_mut(&node_id).filter(|live| !live.exits.contains(&exit)) {
            let exits = Arc::make_mut(&mut live.exits);
            exits.push(exit);
            exits.drain(..exits.len().saturating_sub(ContainerExit::KEPT_MAX));
        }
    }

    /// Why a container has ended a run. One that was restarted at once has no reason in its status any more, and
    /// its runtime may have reported no code for that run.
    pub fn exit_reason(&self, container: &Container, status: &ContainerStatus) -> String {
        let exits = self.live.get(&container.node_id).into_iter().flat_map(|live| live.exits.iter());
        // If `container` still has its status from before the restart, that rules out the exits of earlier runs.
        let before = container.status.as_ref().filter(|before| before.restarts < status.restarts);
        let exits = exits.filter(|exit| before.is_none_or(|before| exit.started >= before.started));
        match exits.rev().find(|exit| exit.name == container.name && exit.spec_revision == container.program()) {
            // In any other state, the reason describes the next run.
            _ if status.state == "failed" && !status.reason.is_empty() => status.reason.clone(),
            // The words before the code are those of a reason, because the Docker API reads `exitCode` from them.
            Some(exit) => format!("the process exited with code {} (as last reported)", exit.code),
            None => "the process exited".to_owned(),
        }
    }

    fn outcome(&self, service: &Service, container: &Container) -> (ContainerState, String) {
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
        } else if container.failing.is_some() {
            // It is between two failures, so its status has no error. An update that it broke still has.
            let prefix = format!("{} failed: ", replica_name(&container.name));
            failed(service.rollout.reason.strip_prefix(&prefix).unwrap_or("it had just restarted after a failure"))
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
        let mut ended = Vec::new();
        for history in own {
            for (at, past) in history.containers.iter().enumerate() {
                if self.containers.get(&past.name).is_none_or(|record| history.position_of(record) != Some(at)) {
                    ended.push((history.replica, past));
                }
            }
        }
        ended.sort_by_key(|(replica, _)| *replica);
        ended
    }
}

impl Stored for History {
    const SCHEMA: Schema<Self> = Schema { prefix: "history", encrypted: None, restore: RestoreRule::Disposable };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Failing, Node};

    /// A state with one service on one host, and the record of its container.
    fn one_replica() -> (State, Container) {
        let mut state = State::default();
        let service = Service { id: 1, stack: "s".into(), name: "web".into(), ..Service::default() };
        state.services.insert(1, Arc::new(service));
        state.nodes.insert(1, Arc::new(Node::default()));
        (state, Container { name: "s-web-1".into(), service_id: 1, node_id: 1, ..Container::default() })
    }

    fn past(state: &State) -> Vec<&Past> {
        state.past_of(&state.services[&1]).into_iter().map(|(_, past)| past).collect()
    }

    #[test]
    fn a_rollback_in_place_keeps_the_earlier_container_of_the_same_revision() {
        let (mut state, mut container) = one_replica();
        let revisions = |state: &State| past(state).iter().map(|past| past.spec_revision).collect::<Vec<_>>();
        for (next, expected) in [(1, &[0][..]), (0, &[0, 1]), (2, &[0, 1, 0])] {
            state.add_to_history(&container, 1);
            container.spec_revision = next;
            state.containers.insert(container.name.clone(), Arc::new(container.clone()));
            assert_eq!(revisions(&state), expected);
        }
        // A container that is stopping is listed once, and only after its record is gone.
        state.add_to_history(&container, 2);
        state.add_to_history(&container, 3);
        assert_eq!(revisions(&state), [0, 1, 0]);
        state.containers.clear();
        assert_eq!(revisions(&state), [0, 1, 0, 2]);
    }

    #[test]
    fn a_container_that_is_replaced_between_two_crashes_has_failed() {
        let (mut state, mut container) = one_replica();
        container.failing = Some(Failing::default());
        for (rollout_reason, expected) in [
            ("s-web-1 failed: exited with code 1", "exited with code 1"),
            ("s-web-2 failed: exited with code 2", "it had just restarted after a failure"),
        ] {
            Arc::make_mut(state.services.get_mut(&1).expect("inserted")).rollout.reason = rollout_reason.into();
            state.add_to_history(&container, 1);
            assert_eq!((past(&state)[0].state, past(&state)[0].reason.as_str()), (ContainerState::Failed, expected));
        }
    }
}
