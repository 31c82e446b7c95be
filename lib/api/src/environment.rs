//! Environments: fleets of one server that know nothing of each other. Each has its own hosts, addresses, names, secrets and keys.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::encryption::Encryption;
use crate::placement::Placement;
use crate::policy::{Isolation, PolicyMode, PublishedPolicy};
use crate::spec::DockerSocket;
use crate::traffic::Balance;
use crate::tunnel::native::Routing;

/// The one that every server has.
pub const DEFAULT: &str = "default";
/// Names the environment that a request is about; without it, that of its key is meant.
pub const HEADER: &str = "remuda-environment";

/// An environment: an isolated set of hosts, stacks, secrets and keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Environment {
    pub name: String,
    /// VXLAN network identifier of its traffic between hosts (RFC 7348).
    pub vni: u32,
    /// Container address ranges in CIDR notation. They do not overlap those of other environments.
    pub overlay_pools: Vec<String>,
    pub vip_pools: Vec<String>,
    pub hosts: u32,
    pub stacks: u32,
    pub containers: u32,
}

/// Request body of `POST /v1/environments`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EnvironmentCreate {
    pub name: String,
    /// Range in CIDR notation. The default is the first free /16 from 10.44.0.0.
    #[serde(default)]
    pub overlay_pool: Option<String>,
    #[serde(default)]
    pub vip_pool: Option<String>,
}

/// Defaults for all services of an environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct EnvironmentSettings {
    /// Direct server return: containers reply directly to external clients.
    pub dsr: bool,
    pub placement: Placement,
    /// If false, no key can deploy a service that needs host access.
    pub host_access: bool,
    /// Encryption of traffic between hosts. Omitted if `off`. `GET /v1/encryption` shows whether it is in effect.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub encryption: Encryption,
    /// Whether container traffic between hosts on one subnet bypasses the tunnel. Omitted if `vxlan`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub routing: Routing,
    /// Whether the default networks of stacks are separate. Omitted if `flat`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub isolation: Isolation,
    /// If `audit`, networks and policies count what they would deny and drop nothing. Omitted if `enforce`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub policy_mode: PolicyMode,
    /// How policy treats a container that connects to a published port. Omitted if `either`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub published_policy: PublishedPolicy,
    /// What a mount of `/var/run/docker.sock` gives to services that are deployed from now on. Omitted if `engine`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub docker_socket: DockerSocket,
    /// Whether containers can read Rancher's metadata API. A new environment has it on. Omitted if false.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub metadata: bool,
    /// The IPv4 ranges, in CIDR notation, whose clients may route to containers and VIPs through any host. Omitted if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routed_clients: Vec<String>,
    /// If `adaptive`, it applies to the services that set no `balance` and do not ask for `dnsrr`. Omitted if `default`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub balance: Balance,
}

impl Default for EnvironmentSettings {
    fn default() -> Self {
        Self {
            dsr: false,
            placement: Placement::default(),
            host_access: true,
            encryption: Encryption::Off,
            routing: Routing::Vxlan,
            isolation: Isolation::Flat,
            policy_mode: PolicyMode::Enforce,
            published_policy: PublishedPolicy::Either,
            docker_socket: DockerSocket::Engine,
            metadata: false,
            routed_clients: Vec::new(),
            balance: Balance::Default,
        }
    }
}

impl fmt::Display for EnvironmentSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.isolation != Isolation::Flat || self.policy_mode != PolicyMode::Enforce {
            write!(f, "isolation is {}, policy_mode is {}, ", self.isolation.name(), self.policy_mode.name())?;
        }
        if self.published_policy != PublishedPolicy::Either {
            write!(f, "published_policy is {}, ", self.published_policy.name())?;
        }
        if self.balance != Balance::Default {
            write!(f, "balance is {}, ", self.balance.name())?;
        }
        if self.metadata {
            f.write_str("metadata is true, ")?;
        }
        if !self.routed_clients.is_empty() {
            write!(f, "routed-clients is {}, ", self.routed_clients.join(","))?;
        }
        if self.routing != Routing::Vxlan {
            write!(f, "routing is {}, ", self.routing.name())?;
        }
        if self.docker_socket != DockerSocket::Engine {
            write!(f, "docker_socket is {}, ", self.docker_socket.name())?;
        }
        write!(f, "dsr is {}, placement is {}, host_access is {}", self.dsr, self.placement.name(), self.host_access)?;
        match self.encryption {
            Encryption::Off => Ok(()),
            on => write!(f, ", encryption is {}", on.name()),
        }
    }
}

/// Request body of `PATCH /v1/environment`. Omitted fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EnvironmentChange {
    pub dsr: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// Only an administrator key can change this setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_access: Option<bool>,
    /// Only an administrator key can turn encryption off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// `native` cannot be combined with encryption.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routing: Option<Routing>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isolation: Option<Isolation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy_mode: Option<PolicyMode>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published_policy: Option<PublishedPolicy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker_socket: Option<DockerSocket>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<bool>,
    /// Replaces the list. Only an administrator key can set one that is not empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routed_clients: Option<Vec<String>>,
    /// `adaptive` or `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balance: Option<Balance>,
}
