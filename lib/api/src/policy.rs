//! Network policy as users write it, and the record of connections between services.
//!
//! The server compiles it to [`crate::assignment::Policy`].

mod connection;
mod environment;
mod service;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use connection::{Connection, ConnectionCount, Connections};
pub use environment::{Action, Between, EnvironmentPolicy, EnvironmentRule, Isolation, Member, Within};
pub use service::{PortRange, ServicePolicy, ServiceRule};

/// In [`crate::link::HostFacts::features`]: the agent enforces network policy and reports connections.
pub const FEATURE: &str = "network-policy";

/// Whether a policy drops what it denies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PolicyMode {
    #[default]
    Enforce,
    /// Count the connections that would be denied, and let them pass.
    Audit,
}

impl PolicyMode {
    pub fn name(self) -> &'static str {
        match self {
            Self::Enforce => "enforce",
            Self::Audit => "audit",
        }
    }
}

/// In [`crate::link::HostFacts::features`]: the agent enforces [`PublishedPolicy::Identity`].
pub const PUBLISHED_IDENTITY_FEATURE: &str = "published-identity";

/// How policy treats a container that connects to another through a published port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PublishedPolicy {
    /// The rules for services or those for outside addresses can allow it. If only the latter do, it is audited.
    #[default]
    Either,
    /// It is treated like a direct connection.
    Identity,
}

impl PublishedPolicy {
    pub fn name(self) -> &'static str {
        match self {
            Self::Either => "either",
            Self::Identity => "identity",
        }
    }
}

/// Response of `GET /v1/policy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PolicyOverview {
    pub isolation: Isolation,
    /// If `audit`, nothing in the environment is dropped.
    pub mode: PolicyMode,
    pub environment: EnvironmentPolicy,
    /// All rules, in the order of evaluation.
    pub rules: Vec<ListedRule>,
    /// Stacks whose named networks do not isolate until they are deployed again.
    pub unisolated_stacks: Vec<String>,
    /// Hosts whose agents cannot enforce policy. Their containers accept and open any connection.
    pub unenforced_hosts: Vec<String>,
}

/// One rule of a [`PolicyOverview`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ListedRule {
    /// The name that `trace`, `drops` and the connection record report.
    pub name: String,
    /// The service that it applies to, as `stack/service`. Null for a rule of the environment.
    pub service: Option<String>,
    /// `ingress` or `egress`.
    pub direction: String,
    /// A description of the peers that it matches.
    pub peers: String,
    /// Empty means all ports.
    pub ports: Vec<PortRange>,
    pub action: Action,
    pub mode: PolicyMode,
}
