//! How connections to a service are spread over its containers, how these answer clients outside, and who those may be.

mod backends;
mod load;
mod port_handover;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use backends::*;
pub use load::*;
pub use port_handover::*;

/// Load balancing options for a service's VIP and published ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TrafficSpec {
    pub balance: Balance,
    /// With `balance: source`, how long an idle client stays on its container, in seconds. The default is 10800. With
    /// 0, affinity lasts only while the set of containers is unchanged.
    pub affinity_timeout_s: Option<u32>,
    /// Direct server return: containers reply directly to external clients. The default is the environment's.
    pub dsr: Option<bool>,
    /// CIDR ranges of the external clients that can reach the published ports. Empty allows all.
    pub source_ranges: Vec<String>,
    /// Send connections to the published ports through the host's firewall.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub host_firewall: bool,
    /// Let the containers reach link-local addresses, such as a cloud's metadata service. Requires host access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub link_local: bool,
    /// Take a container that refuses or ignores connections out of service for a while.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub eject: bool,
    /// Steps that a rolling update goes through before it replaces the remaining containers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub canary: Vec<CanaryStep>,
    /// Do not compare the failures of new and old containers during a rolling update.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_rollout_analysis: bool,
    /// With adaptive balancing, the time in which a new or recovered container reaches its full share. The default is 15000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warmup_ms: Option<u64>,
    /// A host label such as `node.labels.zone`. Clients prefer containers on hosts with the same value as their own. It
    /// implies `balance: adaptive`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefer: Option<String>,
    /// The most new connections per second from one external address or IPv6 /64 to each published port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_rate: Option<u32>,
}

/// The algorithm that selects a container for a new connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Balance {
    /// `maglev` for external clients and `random` for internal clients.
    #[default]
    Default,
    /// Consistent hashing: a connection reaches the same container through any host.
    Maglev,
    Random,
    /// A client address always reaches the same container.
    Source,
    /// The container with fewer open connections, out of two candidates.
    Least,
    /// Only containers on the host where the connection starts or enters the fleet.
    Local,
    /// Containers on that host if there are any, and otherwise all containers.
    PreferLocal,
    /// By response time and open requests, for the service's name, VIP, published ports and routes.
    Adaptive,
}

impl Balance {
    /// All but [`Balance::Adaptive`], because the length is part of a released type. Prefer [`Balance::all`].
    pub const ALL: [Balance; 7] =
        [Self::Default, Self::Maglev, Self::Random, Self::Source, Self::Least, Self::Local, Self::PreferLocal];

    pub fn all() -> impl Iterator<Item = Balance> {
        Self::ALL.into_iter().chain([Self::Adaptive])
    }

    /// As files and assignments say it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Maglev => "maglev",
            Self::Random => "random",
            Self::Source => "source",
            Self::Least => "least",
            Self::Local => "local",
            Self::PreferLocal => "prefer-local",
            Self::Adaptive => "adaptive",
        }
    }
}

impl TrafficSpec {
    /// The affinity hosts are told: none unless the balance is `source`.
    pub fn affinity_s(&self) -> u32 {
        match self.balance {
            Balance::Source => self.affinity_timeout_s.unwrap_or(AFFINITY_DEFAULT_S),
            _ => 0,
        }
    }
}

/// Three hours, as Kubernetes has it.
pub const AFFINITY_DEFAULT_S: u32 = 10_800;
/// Eighteen hours: what two bytes of a kernel map hold, in whole hours.
pub const AFFINITY_MAX_S: u32 = 64_800;
/// A bound on what one service makes every host hold.
pub const SOURCE_RANGES_MAX: usize = 256;
/// The highest [`TrafficSpec::client_rate`], in connections per second.
pub const CLIENT_RATE_MAX: u32 = 1_000_000;
