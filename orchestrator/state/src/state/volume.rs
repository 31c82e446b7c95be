//! A named volume: whose it is, and which hosts have data of it.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::spec::VolumeSpec;
use serde::{Deserialize, Serialize};

use super::{BackupRecord, Generation, Retirement, StandbyRecord, State, Verification};
use crate::table::{RestoreRule, Schema, Stored};

/// A named volume that a service mounts or once did; kept when its stack goes, as its data is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    /// Full name: what the engine knows it by.
    pub name: String,
    /// The stack that named it first; empty for an external one.
    pub stack: String,
    pub driver: String,
    /// It must exist, and is never made or removed by us.
    pub is_external: bool,
    /// Who mounts it runs on this host, because its data is there; 0 = on none yet, or it may be anywhere.
    pub node_id: u32,
    /// Name of that host: what is said of it when it has left the fleet.
    pub host: String,
    /// Hosts with data of it of their own: those of containers that run once per host, or that may run anywhere.
    pub copies: BTreeSet<u32>,
    /// What of its host its options lead to; the engine keeps those it was made with, so it stays when they change.
    /// Empty = nothing.
    pub host_path: String,
    /// As `remuda volume create` made it; None = a stack declares it.
    pub created: Option<VolumeSpec>,
    /// How its stack declared it when it was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declaration: Option<Declaration>,
    /// The ID that is stored with its data. Empty until its host reports one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// It was adopted on a host that has not reported it, and that host must not create it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub must_exist: bool,
    /// Other hosts whose volume with this ID is a copy. It is out of date, so it is never used automatically.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub clones: BTreeSet<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub backup: BackupRecord,
    /// None until the first backup of its present data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<Generation>,
    #[serde(skip_serializing_if = "is_default")]
    pub verification: Verification,
    #[serde(skip_serializing_if = "is_default")]
    pub standby: StandbyRecord,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retirements: Vec<Retirement>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The entry of a stack's `volumes:` section that a volume was created from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Declaration {
    /// The full name of the entry. The volumes of all replicas share it.
    pub name: String,
    /// SHA-256 of the driver and its options, in hex. The options can contain passwords.
    pub digest: String,
}

impl Stored for Volume {
    const SCHEMA: Schema<Self> = Schema { prefix: "volume", encrypted: None, restore: RestoreRule::Merged };
}

impl State {
    /// The volumes that have retirements. The list is built again only after a volume has changed.
    pub fn retiring_volumes(&self) -> &[Arc<Volume>] {
        self.volumes.index::<Vec<_>>(|all| all.values().filter(|one| !one.retirements.is_empty()).cloned().collect())
    }
}
