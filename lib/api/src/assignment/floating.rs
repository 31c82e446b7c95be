//! Floating addresses: external addresses for which one host at a time answers ARP and neighbour discovery.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent can announce a floating address.
pub const FEATURE: &str = "announce";

/// The feature of an agent that serves the ports with [`super::ServicePort::is_floating`].
pub const HOST_PORTS_FEATURE: &str = "floating-host-ports";

/// Floating addresses per environment. The claims for all of them fit into one gossip datagram.
pub const ADDRESSES_MAX: usize = 32;

/// An address to announce, and the hosts that elect its holder among themselves.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FloatingAddress {
    /// One of [`super::Environment::external_ips`].
    #[prost(string, tag = "1")]
    pub address: String,
    /// Node IDs, in order of preference.
    #[prost(uint32, repeated, tag = "2")]
    pub candidates: Vec<u32>,
    /// The address is in a subnet of the candidates. If not, they announce it on their uplink.
    #[prost(bool, tag = "3")]
    pub is_on_link: bool,
}

/// One candidate's view of a floating address.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Announcement {
    #[prost(string, tag = "1")]
    pub address: String,
    /// The node ID of the host that answers for the address. 0 if there is none.
    #[prost(uint32, tag = "2")]
    pub holder: u32,
    /// The interface on which this host announces the address, or would.
    #[prost(string, tag = "3")]
    pub interface: String,
    /// Why this host cannot take the address. Empty if it can.
    #[prost(string, tag = "4")]
    pub problem: String,
}

/// The state of a floating address, as the REST API shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AnnounceStatus {
    /// The host that answers ARP or neighbour discovery. Null if none does.
    pub host: Option<String>,
    /// The interface on which it answers.
    pub interface: Option<String>,
    /// The hosts that can take over, in order of preference.
    pub standby: Vec<String>,
    /// Why no host answers, or a warning. Null if there is nothing to report.
    pub message: Option<String>,
    /// No candidate is reporting, so a host may be answering although `host` is null.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unknown: bool,
}
