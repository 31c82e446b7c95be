//! The health of an environment, and the predicted effect of a host's failure.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Availability, HostState, ServiceState};

/// A summary of an environment. Its size does not grow with the fleet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FleetStatus {
    pub environment: String,
    /// The severity of the worst problem.
    pub severity: Severity,
    pub generation: u64,
    pub hosts: HostCounts,
    pub services: ServiceCounts,
    pub containers: ContainerCounts,
    /// One entry for each area that the caller may see.
    pub checks: Vec<StatusCheck>,
    /// The worst problems, worst first.
    pub problems: Vec<StatusProblem>,
    pub problems_total: u32,
    /// The first hosts, worst first and then by name.
    pub host_list: Vec<HostSummary>,
    /// The first stacks, worst first and then by name.
    pub stack_list: Vec<StackSummary>,
    pub stacks_total: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = StatusSeverity)]
pub enum Severity {
    #[default]
    Ok,
    /// It needs attention.
    Warning,
    /// Something is down.
    Critical,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HostCounts {
    pub total: u32,
    pub ready: u32,
    /// Joining, suspect or control-lost.
    pub unready: u32,
    pub dead: u32,
    /// Hosts with availability `drain`, in any state.
    pub drained: u32,
}

/// Each service is counted once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceCounts {
    pub total: u32,
    pub healthy: u32,
    pub degraded: u32,
    pub down: u32,
    pub updating: u32,
    /// Stopped, or being removed.
    pub inactive: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ContainerCounts {
    pub desired: u32,
    pub running: u32,
    pub healthy: u32,
}

/// The result for one area.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StatusCheck {
    /// Such as `servers`, `hosts`, `services` or `certificates`. Newer servers may add areas.
    pub area: String,
    pub severity: Severity,
    pub summary: String,
    /// A part of the area cannot be observed, so `ok` does not mean that it works.
    #[serde(default)]
    pub is_unknown: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StatusProblem {
    pub severity: Severity,
    pub area: String,
    /// A server, a host, a certificate or `stack/service`. Empty if the problem concerns the whole area.
    pub object: String,
    pub message: String,
    /// The next step. Commands are in backticks.
    pub fix: String,
    /// It stays the same while the problem lasts.
    #[serde(default)]
    pub id: String,
    /// Such as `host-dead`. Newer servers may add kinds.
    #[serde(default)]
    pub kind: String,
    /// When the server first saw it (RFC 3339).
    #[serde(default)]
    pub since: Option<String>,
    /// The ID of its root cause. Null if it is a root cause itself.
    #[serde(default)]
    pub caused_by: Option<String>,
    /// The object cannot be observed, and may be working.
    #[serde(default)]
    pub is_unknown: bool,
}

impl StatusProblem {
    /// The stack, if the object is a service.
    pub fn stack(&self) -> Option<&str> {
        self.object.split_once('/').map(|(stack, _)| stack)
    }
}

/// Each root cause with the problems that follow from it, in the order of each group's first member. A problem whose
/// cause is not in the list counts as a root.
pub fn by_cause(problems: &[StatusProblem]) -> Vec<(&StatusProblem, Vec<&StatusProblem>)> {
    let positions: HashMap<&str, usize> = problems.iter().enumerate().map(|(at, one)| (one.id.as_str(), at)).collect();
    let (mut groups, mut group_of) = (Vec::new(), HashMap::new());
    for (at, problem) in problems.iter().enumerate() {
        let root = problem.caused_by.as_deref().and_then(|id| positions.get(id).copied()).unwrap_or(at);
        let group = *group_of.entry(root).or_insert_with(|| {
            groups.push((&problems[root], Vec::new()));
            groups.len() - 1
        });
        groups[group].1.extend((root != at).then_some(problem));
    }
    groups
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HostSummary {
    pub name: String,
    pub severity: Severity,
    pub state: HostState,
    pub availability: Availability,
    pub containers: u32,
    /// Its capacity, in cores.
    pub cpu: f64,
    /// Its capacity, in bytes.
    pub memory: u64,
    pub is_manager: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StackSummary {
    pub name: String,
    pub severity: Severity,
    pub services: u32,
    pub desired: u32,
    pub running: u32,
    pub healthy: u32,
    pub state: ServiceState,
}

/// What would happen if a host failed now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HostImpact {
    pub host: String,
    /// The affected services, worst first.
    pub services: Vec<ServiceImpact>,
    /// The volumes whose data is only on this host.
    pub volumes: Vec<String>,
    /// Other effects, such as the loss of a server.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceImpact {
    /// `stack/service`.
    pub service: String,
    pub outcome: ImpactOutcome,
    pub healthy_here: u32,
    pub healthy_elsewhere: u32,
    /// Where its containers would be replaced, or why they would not.
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ImpactOutcome {
    /// It would have no healthy container until the host returns.
    Down,
    /// It would have no healthy container until a replacement has started.
    Interrupted,
    /// Its containers on other hosts would keep serving.
    Degraded,
}
