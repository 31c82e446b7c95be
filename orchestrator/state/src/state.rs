//! Everything the orchestrator knows of one environment, as data: what the store keeps, plus which hosts are there now.
//!
//! Tables and records are shared, so a change works on a cheap copy ([`State::clone`]) and what changed is found by
//! comparing pointers ([`crate::persist`]). Ids are unique in the fleet; 0 means none.

mod access;
mod answered;
mod backups;
mod blob;
mod block;
mod catalog;
mod census;
mod container;
mod deployment;
mod docker;
mod encryption;
mod environment;
mod failure;
mod family;
mod fleet;
mod former_name;
mod health;
mod history;
mod images;
mod ingress;
mod live;
mod login;
mod names;
mod network;
mod node;
mod notifier;
mod operation;
mod problem;
mod protection;
mod registry;
mod replica_data;
mod restore;
mod ring;
mod rollout;
mod rotation;
mod scaling;
mod server;
mod server_keys;
mod service;
mod stack;
mod tunnel;
mod volume;

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use remuda_api::assignment::BlockSet;
use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::resource::{Event, HostState};
use remuda_api::volume::report::VolumeReport;

use crate::table::{Map, tables};

pub use access::{Access, ApiKey, Author, Creator, ENVIRONMENT_QUOTA, Grant, Hook, LimitedKey, Member, Token};
pub use answered::Answered;
pub use backups::{FailedRestore, Generation, PassedDrill, SnapshotRecord, TargetChecks, Verification};
pub use blob::{Blob, checks as blob_checks};
pub use block::{Block, BlockList};
pub use catalog::{CatalogOrigin, CatalogSource};
pub use census::{Census, Tally};
pub use container::{Container, Decided, OpenTrial, Revived, Stage, Vacancy, Verdict};
pub use deployment::{DeployedFile, DeploymentLog, FileRotation, LastDeployment, PreviousService, ServiceEdit};
pub use docker::{DockerRecord, SentField, Spelling};
pub use encryption::EncryptionRecord;
pub use environment::Environment;
pub use failure::{Crashes, Failing, Penalty};
pub use family::FamilyChoice;
pub use fleet::{Cursors, FleetRecord};
pub use former_name::FormerName;
pub use health::Asked;
pub use health::{Checkers, Recreation};
pub use history::{History, Past};
pub use ingress::{AcmeOrder, Certificate, DisabledRouters, Ingress};
pub use live::{Copies, Live, Vote};
pub use login::{Logins, Parent, Provider, Session, User};
pub use names::replica_name;
pub use network::Network;
pub use node::{Leftover, Loss, Node};
pub use notifier::{Notified, Notifier};
pub use operation::{Capture, CaptureCommand, Discard, DrillPlan, Ending, Operation, OperationVolume, Origin, Running};
pub use problem::ProblemStart;
pub use protection::{Attempts, BackupRecord, BackupTarget, Evacuation, Pause, Retirement, StandbyCopy, StandbyRecord};
pub use registry::Registry;
pub use remuda_place::{Claim, HostPort};
pub use replica_data::{DataLocation, DataUsage, ReplicaData};
pub use restore::{AwaitCause, Awaited, Inventory, Restore, Revocations, Roster};
pub use ring::{Ring, TableWeight};
pub use rollout::{About, Ejection, Phase, Pull, REVISIONS_MAX, Revision, Rollout, TrafficCheck};
pub use rotation::{Authority, CA_LABEL, GossipRotation};
pub use scaling::{ActiveRun, CONCURRENT_RUNS_MAX, CronRecord, ScalingRecord, Sleep};
pub use server::ServerRecord;
pub use server_keys::{Envelope, EtcdRotation, Exposure, ServerKeys};
pub use service::{Rest, Service};
pub use stack::Stack;
pub use tunnel::{TUNNEL_MTU_MIN_IPV6_BYTES, TUNNEL_PORT};
pub use volume::{Declaration, Volume};

/// Events kept, oldest forgotten first: a day of a busy small fleet.
pub const EVENTS_MAX: usize = 2_000;

tables! {
    #[derive(Clone, Debug, Default)]
    pub struct State {
        pub fleet: Arc<FleetRecord>,
        pub nodes: Map<u32, Arc<Node>>,
        pub stacks: Map<String, Arc<Stack>>,
        pub services: Map<u32, Arc<Service>>,
        /// By address.
        pub registries: Map<String, Arc<Registry>>,
        /// By name.
        pub catalogs: Map<String, Arc<CatalogSource>>,
        /// By full name.
        pub volumes: Map<String, Arc<Volume>>,
        /// By ID.
        pub volume_operations: Map<String, Arc<Operation>>,
        /// By node ID and copy ID.
        pub volume_discards: Map<String, Arc<Discard>>,
        /// By name.
        pub volume_targets: Map<String, Arc<BackupTarget>>,
        /// By the name of the target.
        pub volume_target_checks: Map<String, Arc<TargetChecks>>,
        /// By [`SnapshotRecord::key`].
        pub volume_snapshots: Map<String, Arc<SnapshotRecord>>,
        /// Networks that belong to no stack, by name.
        pub networks: Map<String, Arc<Network>>,
        /// Single blocks, by their network in CIDR notation.
        pub blocks: Map<String, Arc<Block>>,
        /// By name.
        pub block_lists: Map<String, Arc<BlockList>>,
        /// The networks of the block lists, by [`BlockSet::id`].
        pub block_list_parts: Map<String, Arc<BlockSet>>,
        /// Secrets and configs, by id ([`Blob::id`]).
        pub blobs: Map<String, Arc<Blob>>,
        /// By key ([`Container::name`]). Use [`State::container_named`] for a name that a user gave.
        pub containers: Map<String, Arc<Container>>,
        /// By replica name.
        pub histories: Map<String, Arc<History>>,
        /// By replica name.
        pub replica_data: Map<String, Arc<ReplicaData>>,
        /// By frontend id.
        pub rings: Map<u32, Arc<Ring>>,
        /// By hex SHA-256 of the secret.
        pub tokens: Map<String, Arc<Token>>,
        /// By hex SHA-256 of the key.
        pub keys: Map<String, Arc<ApiKey>>,
        /// Requests that are answered once, by digest of who asked and their key.
        pub answered: Map<String, Arc<Answered>>,
        /// The others of this server, by name: only the default environment knows of any.
        pub environments: Map<String, Arc<Environment>>,
        pub ingress: Arc<Ingress>,
        /// The certificates of the ingress: uploaded ones by name, the others as `acme:HOST`.
        pub certificates: Map<String, Arc<Certificate>>,
        /// The index of the pushed images as JSON, from which the other servers copy them. Only in a fleet on etcd.
        pub image_catalog: Option<Arc<String>>,
        /// The last restore from a backup.
        pub restore: Arc<Restore>,
        pub authority: Arc<Authority>,
        /// By name.
        pub notifiers: Map<String, Arc<Notifier>>,
        /// By the name of the notifier.
        pub notified: Map<String, Arc<Notified>>,
        /// By the problem's ID.
        pub problem_starts: Map<String, Arc<ProblemStart>>,
        /// By kind and name, such as `service/shop/web`.
        pub former_names: Map<String, Arc<FormerName>>,
        /// Oldest first, ids growing.
        pub events: VecDeque<Arc<Event>>,
    }
    groups {
        pub access: Arc<Access>,
        pub logins: Arc<Logins>,
    }
    unstored {
        /// The store revision this is; inside a change, the revision the change will get.
        pub revision: u64,
        /// What is known of each host since this server started.
        pub live: Map<u32, Live>,
        /// The hosts' reports about their volumes, as they were at `observed_ms`.
        pub volume_reports: Map<u32, Arc<VolumeReport>>,
        /// In Unix milliseconds.
        pub observed_ms: u64,
        /// This is a follower's copy, which has no reports from hosts.
        pub is_stale: bool,
        /// Which hosts check which containers.
        pub checkers: Arc<Checkers>,
        /// The leader's weights for the containers of adaptive services, by service ID and endpoint ID.
        pub table_weights: Map<u32, Arc<std::collections::BTreeMap<u32, TableWeight>>>,
        /// Replicas that lost their container in this change.
        pub vacancies: Vec<Vacancy>,
        /// Who requested the edit that is running.
        pub author: Option<Author>,
    }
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

    /// An agent that was downgraded would never report that the disk has room again.
    pub fn is_disk_full(&self, node_id: u32) -> bool {
        self.live.get(&node_id).is_some_and(|live| live.is_disk_full)
            && self.has_feature(node_id, remuda_api::inspection::FEATURE)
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

    /// The name of a host whose agent lacks `feature`.
    pub fn host_without(&self, feature: &str) -> Option<&str> {
        let lacking = self.nodes.values().find(|node| !node.facts.features.iter().any(|own| own == feature));
        lacking.map(|node| node.name.as_str())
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
