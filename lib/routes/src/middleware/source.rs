//! How a middleware tells clients apart.

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use super::{parse_name, require};

/// Chooses an address from the `X-Forwarded-For` header that a trusted proxy sent. The peer's own address is not a part
/// of that list, and the list of any other peer is empty. So there may be no such address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IpStrategy {
    /// The position from the right, starting at 1.
    Depth(u32),
    /// The last address outside these ranges.
    Excluding(Vec<IpNetwork>),
}

/// The requests that count against one limit. All requests that lack the value share a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Those of one IPv4 address or IPv6 /64: the peer, or the client that a trusted peer names.
    #[default]
    Client,
    Forwarded(IpStrategy),
    /// Those with the same value of this header.
    Header(String),
    /// Those for one host name.
    Host,
}

impl IpStrategy {
    pub(super) fn check(&self) -> Result<(), String> {
        require(*self != IpStrategy::Depth(0), "the depth must be above 0")
    }
}

impl Source {
    pub(super) fn check(&self) -> Result<(), String> {
        match self {
            Source::Forwarded(strategy) => strategy.check(),
            Source::Header(name) => parse_name(name).map(drop),
            Source::Client | Source::Host => Ok(()),
        }
    }
}
