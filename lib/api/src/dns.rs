//! How the name of a service is answered, and by which others it is found.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::container_state::{ContainerState, Health};

/// DNS options for a service's name and aliases. They do not affect `tasks.`, `vip.` or container names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DnsSpec {
    pub order: AddressOrder,
    /// Maximum number of addresses in an answer, at least 1. Null returns all.
    pub limit: Option<u32>,
    /// TTL of answers, in seconds. The default is 1.
    pub ttl_s: Option<u32>,
    pub when_empty: WhenEmpty,
    /// Redirect connections to a recently failed container's address to a healthy container.
    pub rescue: bool,
    /// Make `tasks.SERVICE` list every running container, whatever its health.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub include_unhealthy: bool,
}

impl DnsSpec {
    /// Nothing is asked for.
    pub fn is_default(&self) -> bool {
        *self == DnsSpec::default()
    }
}

/// An additional DNS name for a service. The service does not have to exist.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Link {
    /// A DNS label. Empty in the targets of an alias service.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Stack of the target. Empty means the stack that declares the link.
    #[prost(string, tag = "2")]
    pub stack: String,
    #[prost(string, tag = "3")]
    pub service: String,
}

/// Order of the addresses in a DNS answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AddressOrder {
    /// A new random order for each answer.
    #[default]
    Shuffle,
    /// A single address, chosen for each answer.
    Single,
    /// Always the same order.
    Stable,
    /// Addresses on the client's host come first.
    Nearest,
}

/// The DNS answer while no container is healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WhenEmpty {
    /// An empty answer (NODATA).
    #[default]
    Nodata,
    /// The addresses of the running containers, although they are unhealthy.
    LastResort,
}

impl AddressOrder {
    pub const ALL: [AddressOrder; 4] = [Self::Shuffle, Self::Single, Self::Stable, Self::Nearest];

    /// As files and assignments say it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Shuffle => "shuffle",
            Self::Single => "single",
            Self::Stable => "stable",
            Self::Nearest => "nearest",
        }
    }
}

/// The source of a DNS answer, from fastest to slowest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DnsWay {
    /// The eBPF program on the client's interface.
    Kernel,
    /// The DNS server's cache of encoded answers.
    Ready,
    /// A full lookup in the DNS server.
    #[default]
    Full,
    /// The DNS server's cache of upstream answers.
    Remembered,
    /// An upstream resolver.
    Forwarded,
}

impl DnsWay {
    pub const ALL: [DnsWay; 5] = [Self::Kernel, Self::Ready, Self::Full, Self::Remembered, Self::Forwarded];

    /// As metrics and JSON say it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kernel => "kernel",
            Self::Ready => "ready",
            Self::Full => "full",
            Self::Remembered => "remembered",
            Self::Forwarded => "forwarded",
        }
    }
}

/// The source of a DNS answer and the containers behind the name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsTrace {
    pub way: DnsWay,
    /// All containers behind the name, including those not in the answer. Empty for other names.
    pub members: Vec<DnsMember>,
}

/// A container behind a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsMember {
    pub name: String,
    pub host: String,
    pub ip: String,
    pub is_answered: bool,
    /// Why it is omitted from the answer, or included although it is not serving. Otherwise empty.
    pub why: String,
    /// Last known state, or null if the server does not know the container.
    #[serde(default)]
    pub state: Option<ContainerState>,
    #[serde(default)]
    pub health: Option<Health>,
    /// Why it is pending, failed or unhealthy. Otherwise null.
    #[serde(default)]
    pub reason: Option<String>,
}

/// "Ask again in a second": an address may leave at any time.
pub const TTL_DEFAULT_S: u32 = 1;
/// Longer than a minute nobody should miss what has changed.
pub const TTL_MAX_S: u32 = 60;
