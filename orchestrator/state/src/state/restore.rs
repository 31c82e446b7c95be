//! The record of the last restore: which hosts have not returned yet, and what was merged from the others.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::table::{RestoreRule, Schema, Stored};

/// The default value describes an environment that was never restored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restore {
    /// 0 if the store was put back by hand.
    pub backup_ms: u64,
    pub restored_ms: u64,
    /// What the backup contained. Hosts and services that are merged are added, so that none returns after its removal.
    pub known: Roster,
    /// The first generation after the restore. Copies between the backup's generation and this one are merged.
    pub generation: u64,
    /// Nothing is scheduled or published.
    pub is_waiting: bool,
    pub last_arrival_ms: u64,
    /// Hosts that receive no assignment, by node id.
    pub awaited: BTreeMap<u32, Awaited>,
    /// The newest roster that a host has returned.
    pub newest: Roster,
    /// The generation of the newest copy of each record, by its key.
    pub versions: BTreeMap<String, u64>,
    /// Containers that the backup lacks, by key, with their `created_ms` and program revision.
    pub containers: BTreeMap<String, (u64, u64)>,
    /// The backup's replica count of services that have changed, by id. `None` if the backup lacks the service.
    pub scales: BTreeMap<u32, Option<u32>>,
    /// Services that were removed after the backup.
    pub stopped: BTreeSet<u32>,
    /// What the store contained when a host first proved to be ahead of it. Set until the operator accepts the store.
    pub outdated: Option<Roster>,
    /// What the backup contained, with the records that were recovered since.
    #[serde(skip_serializing_if = "Inventory::is_empty")]
    pub restored: Inventory,
    /// The newest inventory that a host has returned, until the operator accepts the differences.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest: Option<Inventory>,
    pub revocations: Revocations,
}

/// What is known about the access that was revoked after the backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Revocations {
    /// The backup has keys or other access rights, and no administrator has reviewed them.
    pub is_unreviewed: bool,
    /// The newest generation whose revocations are applied.
    pub generation: u64,
    /// They were read from the store that the restore replaced.
    pub is_from_store: bool,
    /// The digests of the keys without limits that were revoked again.
    pub keys: BTreeSet<String>,
}

/// The digests of the records that a restore recovers or reports, by the names in their summaries.
pub type Inventory = BTreeMap<String, String>;

/// The hosts and services that exist in one generation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Roster {
    pub generation: u64,
    pub hosts: BTreeSet<u32>,
    pub services: BTreeSet<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Awaited {
    pub cause: AwaitCause,
    /// The generation up to which copies from other hosts describe its containers.
    pub described_until: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AwaitCause {
    /// It has not reconnected.
    #[default]
    Away,
    /// Its assignment is newer than the backup, and no copy describes it.
    NoCopies,
    /// Its containers or services collide with some that were created after the restore.
    Conflict,
}

impl Restore {
    /// Whether the host's reports, leases and assignments are suspended.
    pub fn suspends(&self, node_id: u32) -> bool {
        self.is_waiting || self.awaited.contains_key(&node_id)
    }

    /// The generation at which the state has a record.
    pub fn version(&self, key: &str) -> u64 {
        self.versions.get(key).map_or(self.known.generation, |version| self.known.generation.max(*version))
    }
}

impl Stored for Restore {
    const SCHEMA: Schema<Self> = Schema { prefix: "restore", encrypted: None, restore: RestoreRule::Disposable };
}
