//! Where a replica has data outside named volumes: in bind sources and anonymous volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::link::WatchedSources;
use serde::{Deserialize, Serialize};

use super::State;
use crate::table::{RestoreRule, Schema, Stored, Summary};

/// Every host inspects these paths every ten seconds.
const WATCHED_PATHS_MAX: usize = 1_000;

/// The data of one replica. The record outlives the service, so that a later deployment finds the data again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReplicaData {
    pub stack: String,
    pub service: String,
    pub replica: u32,
    /// See [`super::Container::seat`].
    pub ordinal: u32,
    /// When its service was removed, in Unix milliseconds. None while the service exists.
    pub removed_ms: Option<u64>,
    /// Oldest first.
    pub locations: Vec<DataLocation>,
    /// The bind sources that the replica's host must not create, because only other replicas have data in them so far.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub required: Vec<DataLocation>,
}

/// A bind source or an anonymous volume that has held data on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DataLocation {
    /// An absolute host path, or Docker's name for an anonymous volume.
    pub source: String,
    /// Its path in the container.
    pub target: String,
    pub node_id: u32,
    /// The name of that host, which may have left the fleet since.
    pub host: String,
    /// See [`remuda_api::link::DataSource::id`].
    pub id: String,
    pub usage: DataUsage,
    /// An anonymous volume whose service was removed. A new deployment of the service does not get it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_retired: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum DataUsage {
    /// The replica has last run with this data.
    #[default]
    Current,
    /// The replica has started without it, or may do so.
    LeftBehind,
    /// A user has declared it disposable. The entry stays while a container that is leaving still mounts it.
    Abandoned,
}

impl DataLocation {
    pub fn is_bind(&self) -> bool {
        self.source.starts_with('/')
    }
}

impl Stored for ReplicaData {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "replica-data",
        encrypted: None,
        restore: RestoreRule::Recovered(|replica, data| Summary::of(format!("the data location of {replica}"), data)),
    };
}

struct Index {
    paths: Vec<String>,
    by_host: BTreeMap<u32, BTreeSet<String>>,
}

fn index(all: &BTreeMap<String, Arc<ReplicaData>>) -> Index {
    let (mut paths, mut by_host) = (BTreeSet::new(), BTreeMap::<_, BTreeSet<_>>::new());
    for data in all.values() {
        for location in &data.locations {
            by_host.entry(location.node_id).or_default().insert(location.source.clone());
            if location.is_bind() && location.usage == DataUsage::Current && data.removed_ms.is_none() {
                paths.insert(&location.source);
            }
        }
    }
    Index { paths: paths.into_iter().take(WATCHED_PATHS_MAX).cloned().collect(), by_host }
}

impl State {
    /// The sources that a host has to inspect. None if there are none.
    pub fn watched_sources(&self, node_id: u32) -> Option<WatchedSources> {
        let Index { paths, by_host } = self.replica_data.index(index);
        let recorded: Vec<String> = by_host.get(&node_id).into_iter().flatten().cloned().collect();
        (!paths.is_empty() || !recorded.is_empty()).then(|| WatchedSources::new(paths.clone(), recorded))
    }
}
