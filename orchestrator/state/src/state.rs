//! Everything the orchestrator knows of one environment, as data: what the store keeps, plus which hosts are there now.
//!
//! Records are shared (`Arc`), so a change works on a cheap copy ([`State::clone`]) and what changed is found by
//! comparing pointers (`remuda_decide::persist`). Ids are unique in the fleet; 0 means none.

mod access;
mod answered;
mod blob;
mod catalog;
mod container;
mod encryption;
mod environment;
mod failure;
mod health;
mod history;
mod ingress;
mod live;
mod login;
mod names;
mod network;
mod registry;
mod restore;
mod ring;
mod rollout;
mod rotation;
mod scaling;
mod server;
mod service;
mod tunnel;
mod volume;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Bound;
use std::sync::Arc;

use ipnetwork::{Ipv4Network, Ipv6Network};
use remuda_api::environment::{DEFAULT, EnvironmentSettings};
use remuda_api::event::EventKind;
use remuda_api::link::HostFacts;
use remuda_api::moment::rfc3339;
use remuda_api::resource::{Availability, Event, HostState};
use remuda_api::spec::{NetworkSpec, VolumeSpec};
use serde::{Deserialize, Serialize};

pub use access::{Access, ApiKey, Author, ENVIRONMENT_QUOTA, Grant, Hook, LimitedKey, Member, Token};
pub use answered::Answered;
pub use blob::Blob;
pub use catalog::{CatalogOrigin, CatalogSource};
pub use container::{Container, Decided, Revived, Stage, Vacancy, Verdict};
pub use encryption::EncryptionRecord;
pub use environment::Environment;
pub use failure::{Failing, Penalty};
pub use health::Asked;
pub use health::{Checkers, Recreation};
pub use history::{History, Past};
pub use ingress::{AcmeOrder, Certificate, Ingress};
pub use live::{Copies, Live, Vote};
pub use login::{Logins, Parent, Provider, Session, User};
pub use names::replica_name;
pub use network::Network;
pub use registry::Registry;
pub use remuda_place::{Claim, HostPort};
pub use restore::{AwaitCause, Awaited, Restore, Roster};
pub use ring::Ring;
pub use rollout::{About, Ejection, Phase, Pull, REVISIONS_MAX, Revision, Rollout, TrafficCheck};
pub use rotation::{Authority, GossipRotation};
pub use scaling::{ActiveRun, CONCURRENT_RUNS_MAX, CronRecord, ScalingRecord, Sleep};
pub use server::ServerRecord;
pub use service::{Rest, Service};
pub use tunnel::TUNNEL_PORT;
pub use volume::{Declaration, Volume};

/// Events kept, oldest forgotten first: a day of a busy small fleet.
pub const EVENTS_MAX: usize = 2_000;

#[derive(Clone, Debug, Default)]
pub struct State {
    /// The store revision this is; inside a change, the revision the change will get.
    pub revision: u64,
    pub fleet: Arc<FleetRecord>,
    pub nodes: BTreeMap<u32, Arc<Node>>,
    pub stacks: BTreeMap<String, Arc<Stack>>,
    pub services: BTreeMap<u32, Arc<Service>>,
    /// By address.
    pub registries: BTreeMap<String, Arc<Registry>>,
    /// By name.
    pub catalogs: BTreeMap<String, Arc<CatalogSource>>,
    /// By full name.
    pub volumes: BTreeMap<String, Arc<Volume>>,
    /// Networks that belong to no stack, by name.
    pub networks: BTreeMap<String, Arc<Network>>,
    /// Secrets and configs, by id ([`Blob::id`]).
    pub blobs: BTreeMap<String, Arc<Blob>>,
    /// By key ([`Container::name`]). Use [`State::container_named`] for a name that a user gave.
    pub containers: BTreeMap<String, Arc<Container>>,
    /// By replica name.
    pub histories: BTreeMap<String, Arc<History>>,
    /// By frontend id.
    pub rings: BTreeMap<u32, Arc<Ring>>,
    /// By hex SHA-256 of the secret.
    pub tokens: BTreeMap<String, Arc<Token>>,
    /// By hex SHA-256 of the key.
    pub keys: BTreeMap<String, Arc<ApiKey>>,
    pub access: Arc<Access>,
    /// Requests that are answered once, by digest of who asked and their key.
    pub answered: BTreeMap<String, Arc<Answered>>,
    /// The others of this server, by name: only the default environment knows of any.
    pub environments: BTreeMap<String, Arc<Environment>>,
    pub ingress: Arc<Ingress>,
    /// The certificates of the ingress: uploaded ones by name, the others as `acme:HOST`.
    pub certificates: BTreeMap<String, Arc<Certificate>>,
    /// The index of the pushed images as JSON, from which the other servers copy them. Only in a fleet on etcd.
    pub image_catalog: Option<Arc<String>>,
    /// The last restore from a backup.
    pub restore: Arc<Restore>,
    pub authority: Arc<Authority>,
    pub logins: Arc<Logins>,
    /// Oldest first, ids growing.
    pub events: VecDeque<Arc<Event>>,
    /// Not stored: what is known of each host since this server started.
    pub live: BTreeMap<u32, Live>,
    /// Not stored: which hosts check which containers.
    pub checkers: Arc<Checkers>,
    /// Not stored: replicas that lost their container in this change.
    pub vacancies: Vec<Vacancy>,
    /// Not stored: who requested the edit that is running.
    pub author: Option<Author>,
}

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
            accepted_secrets_key: None,
            abandoned_volumes: Vec::new(),
            encryption: EncryptionRecord::default(),
            policy: None,
            servers: Vec::new(),
            removed_servers: Vec::new(),
            last_backup_ms: None,
            cursors: Cursors::default(),
        }
    }
}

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
}

fn is_none(ms: &u64) -> bool {
    *ms == 0
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stack {
    pub name: String,
    pub networks: BTreeMap<String, NetworkSpec>,
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Whether its named networks isolate. False for a stack that was last deployed before networks did.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
    /// The catalog versions that it was installed from, oldest first. Earlier ones identify a rollback.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<CatalogOrigin>,
    /// The revision that last changed it.
    pub generation: u64,
}

impl State {
    pub fn host_state(&self, node_id: u32) -> HostState {
        self.live.get(&node_id).map_or(HostState::Joining, |live| live.state)
    }

    /// What ran there is placed elsewhere.
    pub fn is_lost(&self, node_id: u32) -> bool {
        self.live.get(&node_id).is_some_and(|live| live.is_lost)
    }

    pub fn is_avoided(&self, node_id: u32) -> bool {
        self.live.get(&node_id).is_some_and(|live| live.is_avoided || live.tunnel_fault.is_some())
    }

    /// Whether most peers cannot reach the host through the tunnel.
    pub fn has_tunnel_fault(&self, node_id: u32) -> bool {
        self.live.get(&node_id).is_some_and(|live| live.tunnel_fault.is_some())
    }

    /// Whether the host is dead or lost, so that its last report of its containers is out of date.
    pub fn is_down(&self, node_id: u32) -> bool {
        self.live.get(&node_id).is_some_and(|live| live.is_lost || live.state == HostState::Dead)
    }

    /// Whether the host's agent implements an optional part of the protocol.
    pub fn has_feature(&self, node_id: u32, feature: &str) -> bool {
        self.nodes.get(&node_id).is_some_and(|node| node.facts.features.iter().any(|known| known == feature))
    }

    pub fn node_by_name(&self, name: &str) -> Option<&Arc<Node>> {
        self.nodes.values().find(|node| node.name.eq_ignore_ascii_case(name))
    }

    pub fn service(&self, stack: &str, name: &str) -> Option<&Arc<Service>> {
        self.services.values().find(|service| service.stack == stack && service.name == name)
    }

    pub fn services_of<'a>(&'a self, stack: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
        self.services.values().filter(move |service| service.stack == stack)
    }

    /// Their names begin with those of stack and service, so no others are looked at.
    pub fn containers_of(&self, service_id: u32) -> impl Iterator<Item = &Arc<Container>> {
        let service = self.services.get(&service_id);
        let prefix = service.map_or_else(String::new, |service| service.container_prefix());
        let from = self.containers.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        let named = from.take_while(move |(name, _)| name.starts_with(&prefix)).map(|(_, container)| container);
        named.filter(move |container| container.service_id == service_id)
    }

    /// Changes one container in place; nothing happens when it is gone.
    pub fn edit_container(&mut self, name: &str, edit: impl FnOnce(&mut Container)) {
        if let Some(container) = self.containers.get_mut(name) {
            edit(Arc::make_mut(container));
        }
    }

    /// Remembers that something happened.
    pub fn record(&mut self, now_ms: u64, kind: EventKind, object: impl Into<String>, message: impl Into<String>) {
        let id = self.events.back().map_or(1, |last| last.id + 1);
        let (kind, mut object, message) = (kind.name().to_owned(), object.into(), message.into());
        if kind.starts_with("container-") {
            object.truncate(replica_name(&object).len());
        }
        let actor = self.author.as_ref().map(|author| author.actor.clone());
        self.events.push_back(Arc::new(Event { id, time: rfc3339(now_ms), kind, object, message, actor }));
        while self.events.len() > EVENTS_MAX {
            self.events.pop_front();
        }
    }
}
