//! One container: what is wished for it, where it is, what its host says and what was found of its health.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use remuda_api::assignment::Trial;
use remuda_api::link::ContainerStatus;
use remuda_api::placement::Decision;
use remuda_api::resource::{ContainerState, Health};
use remuda_api::spec::RuntimeKind;
use serde::{Deserialize, Serialize};

use super::{Claim, Crashes, Failing, Service};
use crate::table::{RestoreRule, Schema, Stored};

/// One container, from the wish for it until its host says it is gone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Container {
    /// The key: the name of its replica, followed by letters if another container of the replica had that key.
    pub name: String,
    pub stack: String,
    pub service: String,
    pub service_id: u32,
    /// The only host it may run on (global services); 0 = any.
    pub pinned_node: u32,
    /// Of a sidekick: the container of its primary that it stands beside. Empty = it stands alone.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub beside: String,
    /// It has a place, of which its host hears when those beside it are as far as it needs them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_waiting: bool,
    /// Which of its service's volumes with `per_container` are its own, from 1 on; 0 = there are none.
    #[serde(skip_serializing_if = "is_zero")]
    pub seat: u32,
    /// 0 = not placed.
    pub node_id: u32,
    pub endpoint_id: u32,
    /// What runs it there, fixed when it is placed.
    pub runtime: RuntimeKind,
    /// Overlay address; None for network modes `host` and `none`.
    pub ip: Option<Ipv4Addr>,
    /// The address it gets when it is placed, its predecessor's; None = any.
    pub heir_of: Option<Ipv4Addr>,
    /// What it takes of its host.
    pub claim: Claim,
    pub stage: Stage,
    /// The revision in which it began to leave; 0 if it is wanted, or began to leave under an earlier release.
    #[serde(skip_serializing_if = "is_zero")]
    pub left_revision: u64,
    /// It served when it began to leave: its flows are kept to their end or deadline.
    pub drains: bool,
    /// Its host is being drained: it serves until another one does in its place.
    pub moving_since_ms: Option<u64>,
    /// A newer one is made in its place, and it serves until that one does.
    pub is_superseded: bool,
    /// The container completed a job or a one-shot service. It reserves no resources and is not run again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_done: bool,
    /// It is stopped and stays there: a change of its service may be taken back.
    pub is_kept: bool,
    /// It was kept and is wanted again: what it was like until then.
    pub revived: Option<Revived>,
    /// The host that a rebalance wants it on; 0 = it is as good anywhere. While it has another one, it serves there until
    /// its successor does in its place.
    #[serde(skip_serializing_if = "is_zero")]
    pub toward: u32,
    /// Why it has the place it has; None = it has none, or got it from a server that kept no reasons.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decision: Option<Arc<Decided>>,
    /// Why it is not placed, or not placed elsewhere although its host is lost.
    pub pending_reason: String,
    pub spec_revision: u64,
    /// See [`Container::program`]. 0 means `spec_revision`.
    #[serde(skip_serializing_if = "is_zero")]
    pub program_revision: u64,
    /// Its restarts before it took on its revision without being replaced. They are no failures of that update.
    #[serde(skip_serializing_if = "is_zero")]
    pub earlier_restarts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<Arc<OpenTrial>>,
    /// Its backend IDs by frontend ID, for the published ports whose target differs among the service's containers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub port_backends: BTreeMap<u32, u32>,
    pub created_ms: u64,
    /// As its host last said; None = nothing yet.
    pub status: Option<ContainerStatus>,
    /// The last verdict about it, kept so that a restarted server goes on from it.
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing: Option<Failing>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crashes: Option<Box<Crashes>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ejection: Option<super::Ejection>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<super::Pause>,
    /// It takes no new connections, because its agent stops it for a point-in-time copy. It stays assigned.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_drained_for_copy: bool,
    /// It was pending because of a volume operation, so it may return to its data on a paused host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_held: bool,
    /// It runs the `pre_start` hooks that its service runs once. Fixed when it is placed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub runs_pre_start: bool,
    /// The spec revision in which it exceeded its job's time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timed_out_revision: Option<u64>,
}

/// A test of the checks and target ports of a revision on one container.
///
/// If the container has another revision, it serves with that one meanwhile. Otherwise it is new, and does not serve yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct OpenTrial {
    pub spec_revision: u64,
    pub tests: Trial,
}

impl OpenTrial {
    pub fn new(spec_revision: u64, tests: Trial) -> Arc<OpenTrial> {
        Arc::new(OpenTrial { spec_revision, tests })
    }
}

/// What a replacement inherits from the container that it replaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vacancy {
    pub service_id: u32,
    pub replica: u32,
    /// See [`Container::seat`].
    pub seat: u32,
}

/// The last run of a container that was stopped on purpose: its end is no failure, and its next start no restart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revived {
    /// As its host dated it.
    pub started: String,
    pub restarts: u32,
}

fn is_zero<T: Default + PartialEq>(id: &T) -> bool {
    *id == T::default()
}

/// A decision about a place, and when it was made.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Decided {
    pub at_ms: u64,
    pub decision: Decision,
}

/// What is held of a container's health.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    pub health: Health,
    /// Why it is unhealthy, or what its checkers found while it is not healthy yet.
    pub reason: String,
    /// When `health` became this; 0 = it does not run.
    pub since_ms: u64,
    /// It was healthy before, so a start is a restart.
    pub was_healthy: bool,
    /// How long it had been healthy when it became unhealthy; 0 = it had not been, since its start.
    pub healthy_ms: u64,
    /// The start it is about, as its host dated it; another start begins afresh.
    pub started: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    #[default]
    Wanted,
    /// Out of names, lists and rings since this revision; told to stop when every host has that.
    Draining { revision: u64, since_ms: u64 },
    /// Its host was told to stop it.
    Stopping,
}

impl Container {
    pub fn vacancy(&self) -> Vacancy {
        Vacancy { service_id: self.service_id, replica: self.replica(), seat: self.seat }
    }

    /// It exceeded its job's time limit, and stays stopped until it is replaced or gets a new spec.
    pub fn has_timed_out(&self) -> bool {
        self.timed_out_revision == Some(self.spec_revision)
    }

    /// The revision by which its host knows it. It stays while the container takes on new checks or target ports.
    pub fn program(&self) -> u64 {
        if self.program_revision == 0 { self.spec_revision } else { self.program_revision }
    }

    /// Gives it another revision without a change to [`Container::program`], so that its host does not recreate it.
    pub fn relabel(&mut self, spec_revision: u64) {
        if let Some(status) = self.status.as_mut().filter(|status| status.spec_revision == self.spec_revision) {
            status.spec_revision = spec_revision;
        }
        (self.program_revision, self.spec_revision) = (self.program(), spec_revision);
    }

    /// Makes it a container that its host has yet to create from `service`.
    pub fn recreate_from(&mut self, service: &Service, trial: Option<Arc<OpenTrial>>) {
        let (old_revision, old_program) = (self.spec_revision, self.program());
        if let Some(status) = &mut self.status {
            // If the process of that program still runs, its host keeps it and reports nothing new.
            let running = if status.spec_revision == old_revision { old_program } else { status.spec_revision };
            status.spec_revision = if running == service.program() { service.spec_revision } else { running };
        }
        (self.spec_revision, self.program_revision) = (service.spec_revision, service.program_revision);
        (self.earlier_restarts, self.trial, self.timed_out_revision) = (0, trial, None);
    }

    /// The result of its trial. `None` if it has no trial, or its host has not reported the end.
    pub fn trial_result(&self) -> Option<Result<(), &str>> {
        let (trial, result) = (self.trial.as_ref()?, self.status.as_ref()?.trial.as_ref()?);
        (result.id == trial.tests.id).then(|| result.error.as_deref().map_or(Ok(()), Err))
    }

    /// Whether it keeps its revision while its host tests the settings of another one.
    pub fn is_trying_revision(&self) -> bool {
        self.trial.as_ref().is_some_and(|trial| trial.spec_revision != self.spec_revision)
    }

    pub fn is_wanted(&self) -> bool {
        self.stage == Stage::Wanted
    }

    /// Wanted, and not to be replaced by one elsewhere: it counts towards its service's scale.
    pub fn is_staying(&self) -> bool {
        self.is_wanted() && self.moving_since_ms.is_none()
    }

    /// A process of it lives, whatever is wished for it.
    pub fn is_alive(&self) -> bool {
        self.status.as_ref().is_some_and(|status| match status.state.as_str() {
            "running" | "draining" | "stopping" => true,
            // A container that lost its network still has a process, and its replacement must wait for that to stop.
            "failed" => status.pid != 0 && !self.is_wanted(),
            _ => false,
        })
    }

    /// Its host is to know of it.
    pub fn is_told(&self) -> bool {
        !self.is_waiting || !self.is_wanted()
    }

    /// Kept, and its host has said that it stays stopped. One that merely ended, or has yet to start, may run in a moment: its host
    /// may not have heard.
    pub fn is_shelved(&self) -> bool {
        self.is_kept && self.state() == ContainerState::Stopped
    }

    /// What users see.
    pub fn state(&self) -> ContainerState {
        match (self.stage, &self.status) {
            (Stage::Draining { .. }, _) => ContainerState::Draining,
            (Stage::Stopping, Some(status)) if status.state == "draining" => ContainerState::Draining,
            (Stage::Stopping, Some(status)) if self.drains && status.state == "running" => ContainerState::Draining,
            (Stage::Stopping, Some(status)) if status.state == "stopped" => ContainerState::Stopped,
            (Stage::Stopping, _) => ContainerState::Stopping,
            (Stage::Wanted, _) if self.is_done => ContainerState::Complete,
            (Stage::Wanted, _) if self.has_timed_out() => ContainerState::Failed,
            (Stage::Wanted, _) if self.node_id == 0 || self.is_waiting => ContainerState::Pending,
            (Stage::Wanted, _) if self.is_drained_for_copy && self.is_running() => ContainerState::Draining,
            (Stage::Wanted, None) => ContainerState::Starting,
            (Stage::Wanted, Some(status)) => parse_state(&status.state),
        }
    }

    /// The verdict of `remuda_decide::health` on a process that runs.
    pub fn health(&self) -> Health {
        match &self.status {
            // What is on its way out is as well as it was last.
            Some(_) if self.is_running() || (!self.is_wanted() && self.is_alive()) => self.verdict.health,
            Some(status) if status.health == "unhealthy" => Health::Unhealthy,
            _ => Health::Initializing,
        }
    }

    /// Its host says that it runs, whatever is wished for it.
    pub fn is_running(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.state == "running")
    }

    /// Running and not on its way out: it belongs into names, lists and rings.
    pub fn is_serving(&self) -> bool {
        self.is_wanted() && self.state() == ContainerState::Running && self.health() == Health::Healthy
    }

    pub fn is_ejected(&self) -> bool {
        self.ejection.as_ref().is_some_and(|ejection| ejection.is_active)
    }

    /// Runs what its service now says.
    pub fn is_current(&self, service: &Service) -> bool {
        let told = self.spec_revision == service.spec_revision;
        // 0: nothing of it exists there right now, neither old nor new.
        let is_new = |status: &ContainerStatus| [0, self.spec_revision].contains(&status.spec_revision);
        told && self.status.as_ref().is_none_or(is_new)
    }
}

fn parse_state(word: &str) -> ContainerState {
    match word {
        "running" => ContainerState::Running,
        "draining" => ContainerState::Draining,
        "stopping" => ContainerState::Stopping,
        "stopped" => ContainerState::Stopped,
        "failed" => ContainerState::Failed,
        "complete" => ContainerState::Complete,
        // `pending` too: it has a host, and that is about to make it.
        _ => ContainerState::Starting,
    }
}

impl Stored for Container {
    const SCHEMA: Schema<Self> = Schema { prefix: "container", encrypted: None, restore: RestoreRule::Merged };
}
