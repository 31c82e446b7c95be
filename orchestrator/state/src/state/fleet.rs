//! The record of an environment as a whole.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ipnetwork::{Ipv4Network, Ipv6Network};
use remuda_api::environment::{DEFAULT, EnvironmentSettings};
use serde::{Deserialize, Serialize};

use super::{EncryptionRecord, GossipRotation, ServerRecord};
use crate::table::{RestoreRule, Schema, Stored};

/// What belongs to the fleet as a whole.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FleetRecord {
    pub overlay_pools: Vec<Ipv4Network>,
    pub vip_pools: Vec<Ipv4Network>,
    pub environment_id: u32,
    pub environment: String,
    /// Secret seed of flow hashes and rings.
    pub hash_seed: u64,
    /// Seals the gossip between agents: 32 bytes in hex.
    #[serde(default)]
    pub gossip_key: String,
    #[serde(default, skip_serializing_if = "GossipRotation::is_unused")]
    pub gossip_rotation: GossipRotation,
    /// Published ports answer at these too, on every host.
    #[serde(default)]
    pub external_ips: BTreeSet<IpAddr>,
    /// Those of `external_ips` that one host announces.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub floating_ips: BTreeSet<IpAddr>,
    #[serde(default)]
    pub settings: EnvironmentSettings,
    /// An endpoint's or VIP's IPv6 address is this prefix (/96) and its IPv4 address; None = no IPv6.
    #[serde(default)]
    pub prefix6: Option<Ipv6Network>,
    pub cursors: Cursors,
    /// UDP port of the tunnel, if it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel_port: Option<u16>,
    /// The smallest path MTU between hosts, in bytes, if probes found one below the hosts' own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_mtu: Option<u32>,
    /// The node ids of the hosts between which `path_mtu` was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub narrow_path: Option<[u32; 2]>,
    /// The fingerprint of the secrets key that the server last started with, or that the operator accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_secrets_key: Option<String>,
    /// IDs of volumes whose data was given up, oldest first. No container is scheduled on a host for their sake.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned_volumes: Vec<String>,
    /// The progress towards `settings.encryption`.
    #[serde(default, skip_serializing_if = "EncryptionRecord::is_unused")]
    pub encryption: EncryptionRecord,
    /// The environment's network policy, unless it allows everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Arc<remuda_api::policy::EnvironmentPolicy>>,
    /// Empty while the fleet has one server without etcd.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<ServerRecord>,
    /// The [`ServerRecord::secret_digest`] of the last servers that were removed, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_servers: Vec<String>,
    /// When a backup was last downloaded, in Unix milliseconds. Only the default environment has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup_ms: Option<u64>,
    /// The stacks that were imported from a Swarm. A name outlives its stack, as the stack's data on the hosts does.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub imported_stacks: BTreeSet<String>,
}

impl FleetRecord {
    /// It is of the environment that every server has.
    pub fn is_default(&self) -> bool {
        self.environment == DEFAULT
    }
    /// Every pool, of endpoints and of VIPs.
    pub fn pools(&self) -> Vec<Ipv4Network> {
        self.overlay_pools.iter().chain(&self.vip_pools).copied().collect()
    }
}

/// Where the next allocation of each kind starts looking, so that nothing is reused at once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cursors {
    pub node_id: u32,
    pub endpoint_id: u32,
    /// Of services and of published ports: they share one space.
    pub frontend_id: u32,
    pub vip: u32,
    pub block: u32,
    pub environment_id: u32,
}

impl Default for FleetRecord {
    fn default() -> Self {
        Self {
            overlay_pools: Vec::new(),
            vip_pools: Vec::new(),
            environment_id: 1,
            environment: DEFAULT.into(),
            hash_seed: 0,
            gossip_key: String::new(),
            gossip_rotation: GossipRotation::default(),
            external_ips: BTreeSet::new(),
            floating_ips: BTreeSet::new(),
            settings: EnvironmentSettings::default(),
            prefix6: None,
            tunnel_port: None,
            path_mtu: None,
            narrow_path: None,
            accepted_secrets_key: None,
            abandoned_volumes: Vec::new(),
            encryption: EncryptionRecord::default(),
            policy: None,
            servers: Vec::new(),
            removed_servers: Vec::new(),
            last_backup_ms: None,
            imported_stacks: BTreeSet::new(),
            cursors: Cursors::default(),
        }
    }
}

impl Stored for FleetRecord {
    const SCHEMA: Schema<Self> = Schema { prefix: "fleet", encrypted: None, restore: RestoreRule::Merged };
}
