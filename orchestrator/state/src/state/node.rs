//! The record of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use remuda_api::link::HostFacts;
use remuda_api::resource::Availability;
use serde::{Deserialize, Serialize};

use super::{Evacuation, FamilyChoice};
use crate::table::{RestoreRule, Schema, Stored};

/// A host that joined.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    pub id: u32,
    pub name: String,
    pub facts: HostFacts,
    pub labels: BTreeMap<String, String>,
    pub availability: Availability,
    pub blocks: Vec<Ipv4Network>,
    pub host_endpoint_id: u32,
    /// Where the next address is looked for, an index into all addresses of `blocks`.
    pub address_cursor: u32,
    /// Hex SHA-256 of the public keys its certificate may carry: the current one, and the one before a renewal.
    pub keys: Vec<String>,
    pub created_ms: u64,
    /// The generation it goes by, if this store never reached it: the store is a copy from before, and the host is told
    /// nothing more. 0 = all is well.
    pub ahead_generation: u64,
    /// Containers that were placed elsewhere while it was lost; it may still run them.
    pub leftovers: Vec<Leftover>,
    /// Kept so that a restarted server neither moves what the brake holds nor counts old losses as new ones.
    pub loss: Loss,
    /// The WireGuard keys that it reported last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub public_keys: Vec<remuda_api::encryption::PublicKey>,
    /// A further block, from which only its agent allocates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cni_block: Option<Ipv4Network>,
    /// With which dual-stack peers it uses IPv6.
    #[serde(skip_serializing_if = "FamilyChoice::is_unused")]
    pub family: FamilyChoice,
    /// Set while it is drained together with its volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evacuation: Option<Evacuation>,
    /// Addresses of its former containers that other hosts may still redirect (`dns.rescue`), each with the Unix time in
    /// milliseconds at which it may be reused.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reserved_until_ms: BTreeMap<Ipv4Addr, u64>,
}

/// What becomes of what ran on a host that is gone; over when the host reports again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Loss {
    #[default]
    None,
    /// Too many hosts went at once: it stays where it is until the host is removed.
    Held,
    /// It is placed elsewhere.
    Lost,
}

/// What a lost host may still run: nobody else gets its address before the host has said that it is gone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Leftover {
    pub name: String,
    pub endpoint_id: u32,
    pub ip: Option<Ipv4Addr>,
    /// It must not run twice, and may run for so long after its host's last permit; 0 = nobody minds.
    #[serde(skip_serializing_if = "is_none")]
    pub runs_for_ms: u64,
    /// 0 if an earlier release recorded it.
    pub service_id: u32,
    /// The volumes and host paths that it writes to.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub written: BTreeSet<String>,
}

fn is_none(ms: &u64) -> bool {
    *ms == 0
}

impl Stored for Node {
    const SCHEMA: Schema<Self> = Schema { prefix: "node", encrypted: None, restore: RestoreRule::Merged };
}
