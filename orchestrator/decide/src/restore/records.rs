//! The records of which hosts store copies, and the hosts that store each of them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use remuda_api::assignment::COPIES_FEATURE;
use remuda_api::blob::Content;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::inventory;
use crate::state::{
    Blob, Container, Cursors, FleetRecord, Inventory, Loss, Network, Node, Service, Stack, State, Volume,
};

/// Hosts that store a record besides those that it concerns, so that it is available while two hosts are away.
const REPLICAS: usize = 3;

/// Records are merged in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Key {
    Head,
    Fleet,
    Stack(String),
    Service(u32),
    Volume(String),
    Host(u32),
    Inventory,
    /// By the name in its summary.
    Row(String),
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Head => f.write_str("head"),
            Key::Fleet => f.write_str("fleet"),
            Key::Stack(name) => write!(f, "stack/{name}"),
            Key::Service(id) => write!(f, "service/{id}"),
            Key::Volume(name) => write!(f, "volume/{name}"),
            Key::Host(id) => write!(f, "host/{id}"),
            Key::Inventory => f.write_str("inventory"),
            Key::Row(name) => write!(f, "row/{name}"),
        }
    }
}

/// The record that every host receives with every generation. It authenticates parts of the assignment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Head {
    pub cursors: Cursors,
    /// Digest of the node ids and service ids.
    pub roster: String,
    /// Digest of the Maglev tables.
    pub rings: String,
}

/// Hosts keep these across upgrades of the server, so they change under the same rules as stored records.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Record {
    Head(Head),
    Fleet {
        fleet: Arc<FleetRecord>,
        networks: BTreeMap<String, Arc<Network>>,
    },
    Stack(Arc<Stack>),
    Service {
        service: Arc<Service>,
        /// The secrets and configs of its specs, without their contents.
        #[serde(default)]
        blobs: Vec<Arc<Blob>>,
        /// Earlier spec revisions that are still needed.
        #[serde(skip)]
        in_use: BTreeSet<u64>,
    },
    Volume(Arc<Volume>),
    Host {
        node: Arc<Node>,
        containers: Vec<Arc<Container>>,
    },
    Inventory(Arc<Inventory>),
    Row(Arc<Row>),
}

/// A record of a table that is recovered without rules of its own, as the store has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Row {
    /// The name in its summary.
    pub name: String,
    pub key: String,
    pub json: String,
}

impl Record {
    pub fn key(&self) -> Key {
        match self {
            Record::Head(_) => Key::Head,
            Record::Fleet { .. } => Key::Fleet,
            Record::Stack(stack) => Key::Stack(stack.name.clone()),
            Record::Service { service, .. } => Key::Service(service.id),
            Record::Volume(volume) => Key::Volume(volume.name.clone()),
            Record::Host { node, .. } => Key::Host(node.id),
            Record::Inventory(_) => Key::Inventory,
            Record::Row(row) => Key::Row(row.name.clone()),
        }
    }

    /// Whether both share all their parts, which proves cheaply that the record has not changed.
    pub fn is_shared_with(&self, other: &Record) -> bool {
        fn all<T>(one: &[Arc<T>], other: &[Arc<T>]) -> bool {
            one.iter().map(Arc::as_ptr).eq(other.iter().map(Arc::as_ptr))
        }
        match (self, other) {
            (Record::Fleet { fleet, networks }, Record::Fleet { fleet: f, networks: n }) => {
                Arc::ptr_eq(fleet, f) && networks == n
            }
            (Record::Stack(one), Record::Stack(other)) => Arc::ptr_eq(one, other),
            (Record::Inventory(one), Record::Inventory(other)) => Arc::ptr_eq(one, other),
            (Record::Row(one), Record::Row(other)) => Arc::ptr_eq(one, other),
            (Record::Volume(one), Record::Volume(other)) => Arc::ptr_eq(one, other),
            (Record::Service { service, blobs, in_use }, Record::Service { service: s, blobs: b, in_use: u }) => {
                Arc::ptr_eq(service, s) && all(blobs, b) && in_use == u
            }
            (Record::Host { node, containers }, Record::Host { node: n, containers: c }) => {
                Arc::ptr_eq(node, n) && all(containers, c)
            }
            _ => false,
        }
    }

    /// The record as JSON, without the parts that are large, change often or are secret.
    pub fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let trimmed = match self {
            Record::Fleet { fleet, networks } => {
                let fleet = Arc::new(FleetRecord { cursors: Cursors::default(), ..FleetRecord::clone(fleet) });
                Record::Fleet { fleet, networks: networks.clone() }
            }
            Record::Host { node, containers } => {
                let trim = |container: &Arc<Container>| Container { decision: None, ..Container::clone(container) };
                Record::Host { node: node.clone(), containers: containers.iter().map(trim).map(Arc::new).collect() }
            }
            Record::Service { service, blobs, in_use } => return encode_service(service, blobs, in_use),
            Record::Inventory(_) | Record::Row(_) => {
                return serde_json::to_vec(&Extension { head: ExtensionBody { record: self.clone() } });
            }
            other => other.clone(),
        };
        serde_json::to_vec(&trimmed)
    }

    pub fn decode(json: &[u8]) -> serde_json::Result<Record> {
        serde_json::from_slice::<Extension>(json)
            .map(|extension| extension.head.record)
            .or_else(|_| serde_json::from_slice(json))
    }
}

/// A kind of record that older servers lack. They would discard a host's whole offer because of an unknown kind, but they
/// ignore every head after the first. The key of an extension must therefore sort after `head`.
#[derive(Serialize, Deserialize)]
struct Extension {
    head: ExtensionBody,
}

#[derive(Serialize, Deserialize)]
struct ExtensionBody {
    record: Record,
}

fn encode_service(service: &Service, blobs: &[Arc<Blob>], in_use: &BTreeSet<u64>) -> serde_json::Result<Vec<u8>> {
    static DEFAULT: std::sync::LazyLock<Value> =
        std::sync::LazyLock::new(|| serde_json::to_value(Service::default()).unwrap_or_default());
    let mut service = service.clone();
    service.history.retain(|revision| in_use.contains(&revision.spec_revision));
    // An update in progress settles its containers again.
    service.rollout.settled.clear();
    let mut service = serde_json::to_value(service)?;
    omit_defaults(&mut service["spec"], &DEFAULT["spec"]);
    omit_defaults(&mut service, &DEFAULT);
    let blobs: Vec<Blob> = blobs.iter().map(|blob| Blob { sealed: Content::default(), ..Blob::clone(blob) }).collect();
    serde_json::to_vec(&serde_json::json!({"service": {"service": service, "blobs": blobs}}))
}

fn omit_defaults(value: &mut Value, default: &Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, field| default.get(name) != Some(field));
    }
}

/// Every record except the head, in key order, with the node ids of its holders. An id can appear more than once.
///
/// A host stores everything that its own containers depend on, so its copies alone are enough to resync it.
pub fn records(state: &State) -> Vec<(Record, Vec<u32>)> {
    records_cached(state, &mut inventory::Cache::default())
}

/// Like [`records`], for a caller that follows the state.
pub fn records_cached(state: &State, cache: &mut inventory::Cache) -> Vec<(Record, Vec<u32>)> {
    let ring = HolderRing::of(state);
    let mut placed: HashMap<u32, Vec<Arc<Container>>> = HashMap::new();
    let mut hosts: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    let mut in_use: BTreeMap<u32, BTreeSet<u64>> = BTreeMap::new();
    let containers: Vec<_> = state.containers.values().filter(|container| container.node_id != 0).collect();
    for run in containers.chunk_by(|one, next| one.service_id == next.service_id) {
        let id = run[0].service_id;
        run.iter().for_each(|container| placed.entry(container.node_id).or_default().push(Arc::clone(container)));
        hosts.entry(id).or_default().extend(run.iter().map(|container| container.node_id));
        let Some(current) = state.services.get(&id).map(|service| service.spec_revision) else { continue };
        for revision in run.iter().map(|container| container.spec_revision).filter(|revision| *revision != current) {
            in_use.entry(id).or_default().insert(revision);
        }
    }
    let mut stacks: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    let mut services = Vec::with_capacity(state.services.len());
    for (id, service) in &state.services {
        let holders = ring.holders(&Key::Service(*id), BTreeSet::from_iter(hosts.remove(id).unwrap_or_default()));
        stacks.entry(&service.stack).or_default().extend(&holders);
        services.push((service_record(state, service, in_use.remove(id).unwrap_or_default()), holders));
    }
    let fleet = Record::Fleet { fleet: state.fleet.clone(), networks: (*state.networks).clone() };
    let mut all = vec![(fleet, state.nodes.keys().copied().collect())];
    for (name, stack) in &state.stacks {
        all.push((Record::Stack(stack.clone()), stacks.remove(name.as_str()).unwrap_or_default()));
    }
    all.append(&mut services);
    for (name, volume) in &state.volumes {
        let hosts = volume.copies.iter().copied().chain([volume.node_id]);
        all.push((Record::Volume(volume.clone()), ring.holders(&Key::Volume(name.clone()), hosts)));
    }
    for (id, node) in &state.nodes {
        let record = Record::Host { node: node.clone(), containers: placed.remove(id).unwrap_or_default() };
        all.push((record, ring.holders(&Key::Host(*id), [*id])));
    }
    all.extend(cache.records(state).iter().map(|record| (record.clone(), ring.holders(&record.key(), []))));
    all
}

fn service_record(state: &State, service: &Arc<Service>, mut in_use: BTreeSet<u64>) -> Record {
    in_use.extend(Some(service.settled_revision()).filter(|revision| *revision != service.spec_revision));
    let earlier = service.history.iter().filter(|revision| in_use.contains(&revision.spec_revision));
    let specs = earlier.map(|revision| &revision.spec).chain([&service.spec]);
    let files = specs.flat_map(|spec| spec.secrets.iter().chain(&spec.configs));
    let blobs = files.filter_map(|file| state.blobs.get(&file.blob).cloned()).collect();
    Record::Service { service: service.clone(), blobs, in_use }
}

/// Consistent hashing over the hosts that can store copies: a host that joins or leaves moves few of them.
struct HolderRing(Vec<(u64, u32)>);

impl HolderRing {
    fn of(state: &State) -> HolderRing {
        let is_able = |node: &&Arc<Node>| {
            node.loss == Loss::None
                && !state.restore.awaited.contains_key(&node.id)
                && state.has_feature(node.id, COPIES_FEATURE)
        };
        let able = state.nodes.values().filter(is_able);
        let mut points: Vec<(u64, u32)> = able.map(|node| (position(&Key::Host(node.id)), node.id)).collect();
        points.sort_unstable();
        HolderRing(points)
    }

    fn holders(&self, key: &Key, concerned: impl IntoIterator<Item = u32>) -> Vec<u32> {
        let position = position(key);
        let (before, after) = self.0.split_at(self.0.partition_point(|(point, _)| *point < position));
        after.iter().chain(before).take(REPLICAS).map(|(_, id)| *id).chain(concerned).collect()
    }
}

fn position(key: &Key) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}
