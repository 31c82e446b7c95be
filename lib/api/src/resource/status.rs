//! The health of an environment, and the predicted effect of a host's failure.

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
    /// `servers`, `hosts`, `tunnels`, `encryption`, `addresses`, `services`, `certificates` or `backup`.
    pub area: String,
    pub severity: Severity,
    pub summary: String,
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
