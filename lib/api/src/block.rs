//! Blocked clients: the REST resources, their limits, and the agents' replies about them.
//!
//! A block drops the packets of external clients to the published ports of one environment. Hosts receive blocks as
//! [`crate::assignment::BlockSet`]s.

mod parse;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use ipnetwork::IpNetwork;
pub use parse::{ListError, NetworkError, parse_list, parse_list_entry, parse_network};

/// In [`crate::link::HostFacts::features`]: the agent enforces blocks and `client_rate`, and reports on them.
pub const FEATURE: &str = "blocks";

/// The most networks in one environment, counting single blocks and the entries of all lists.
pub const NETWORKS_MAX: usize = 250_000;
/// The most single blocks in one environment. Each is a stored record.
pub const SINGLE_BLOCKS_MAX: usize = 20_000;
pub const LISTS_MAX: usize = 64;
pub const REASON_MAX_CHARS: usize = 200;
/// Ten years. A longer block should have no expiry.
pub const DURATION_MAX_S: u64 = 10 * 365 * 86_400;
/// The number of rows that `GET /v1/clients` returns by default, and at most.
pub const CLIENTS_DEFAULT: u32 = 20;
pub const CLIENTS_MAX: u32 = 1_000;

/// Response of `GET /v1/blocks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Blocks {
    pub blocks: Vec<Block>,
    pub lists: Vec<BlockList>,
    /// Hosts whose hits are missing, each as `host: reason`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<String>,
}

/// A single blocked address or network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Block {
    /// In CIDR notation.
    pub network: String,
    pub reason: String,
    /// RFC 3339.
    pub created: String,
    /// The user or key that last added it.
    pub by: String,
    /// RFC 3339. Absent if the block is permanent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// Dropped packets and rejected requests on all hosts. Present with `hits=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hits: Option<u64>,
}

/// A named list of blocked networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct BlockList {
    pub name: String,
    /// The number of distinct networks.
    pub networks: u64,
    /// When it was last imported (RFC 3339).
    pub updated: String,
    /// The user or key that last imported it.
    pub by: String,
    /// Dropped packets and rejected requests on all hosts. Present with `hits=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hits: Option<u64>,
}

/// Request body of `POST /v1/blocks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewBlock {
    /// An IPv4 or IPv6 address, or a network in CIDR notation.
    pub network: String,
    /// Seconds until the block expires. Without it, the block is permanent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_s: Option<u64>,
    /// At most 200 characters.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Change nothing if the network has a block that is permanent or expires later.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub keep_longer: bool,
}

impl NewBlock {
    pub fn new(network: String, duration_s: Option<u64>, reason: String) -> NewBlock {
        NewBlock { network, duration_s, reason, keep_longer: false }
    }
}

/// Request body of `PUT /v1/block-lists/{name}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewBlockList {
    /// Addresses, or networks in CIDR notation.
    pub networks: Vec<String>,
}

impl NewBlockList {
    pub fn new(networks: &[IpNetwork]) -> NewBlockList {
        NewBlockList { networks: networks.iter().map(ToString::to_string).collect() }
    }
}

/// Response of `GET /v1/clients`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Clients {
    /// Summed over all hosts, heaviest first.
    pub clients: Vec<Client>,
    /// Hosts that did not respond, each as `host: reason`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<String>,
}

/// The traffic of one external client to one published port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Client {
    /// An IPv4 address, or an IPv6 /64 in CIDR notation.
    pub address: String,
    /// `stack/service`. Empty in the row that counts a blocked client's packets.
    pub service: String,
    /// The published port, such as `443/tcp`. Empty in the row that counts a blocked client's packets.
    pub port: String,
    /// Open connections.
    pub connections: u64,
    /// Recent connection attempts per second, or packets per second in a row without a port.
    pub new_per_s: u64,
    /// Attempts that a rate limit rejected, or dropped packets in a row without a port.
    pub rejected: u64,
    pub is_blocked: bool,
}

impl Client {
    /// Sorts by attempts per second, then by open connections, then by rejections, each in descending order.
    pub fn sort_heaviest_first(clients: &mut [Client]) {
        let weight = |client: &Client| (client.new_per_s, client.connections, client.rejected);
        clients.sort_by(|one, other| weight(other).cmp(&weight(one)).then_with(|| one.address.cmp(&other.address)));
    }
}

/// One row of an agent's reply to [`crate::see::Question::BlockHits`]. The rows of one set add up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SetHits {
    /// A [`crate::assignment::BlockSet::id`].
    pub id: String,
    /// Dropped packets, or requests that the ingress rejected or aborted. Never 0.
    pub hits: u64,
}

impl SetHits {
    pub fn new(id: String, hits: u64) -> SetHits {
        SetHits { id, hits }
    }
}
