//! The records of the rotation of the CA and of the gossip key.

use std::collections::BTreeSet;

use remuda_api::blob::Content;
use remuda_api::rotation::{CaPhase, GossipPhase};
use serde::{Deserialize, Serialize};

use super::ServerKeys;
use crate::table::{Encrypted, RestoreRule, Schema, Stored, Summary};

/// The label of [`Authority::encrypted_keys`].
pub const CA_LABEL: &str = "fleet ca";

/// The fleet's CA after its first rotation has begun, and the rotation of the servers' other keys.
///
/// Only the default environment has this record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Authority {
    /// The number of rotation steps that led to `encrypted_keys`.
    pub step: u64,
    /// The content of `ca.key`, encrypted with the secrets key. Other servers copy it from here.
    pub encrypted_keys: Content,
    pub phase: CaPhase,
    /// The hosts, of any environment, that have not connected with a certificate from the new CA.
    pub outdated_hosts: BTreeSet<u32>,
    /// When the last rotation finished, in Unix milliseconds. 0 if none has.
    pub rotated_ms: u64,
    #[serde(skip_serializing_if = "ServerKeys::is_unused")]
    pub keys: ServerKeys,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GossipRotation {
    /// A rotation starts as soon as none is in progress.
    pub is_requested: bool,
    pub phase: GossipPhase,
    /// The key that hosts accept but do not send with: first the new one, then the old one.
    pub other_key: String,
    /// The generation that began the phase.
    pub generation: u64,
    /// When the phase began, in Unix milliseconds.
    pub since_ms: u64,
    /// When the last rotation finished, in Unix milliseconds. 0 if none has.
    pub rotated_ms: u64,
}

impl GossipRotation {
    pub(super) fn is_unused(&self) -> bool {
        *self == GossipRotation::default()
    }
}

impl super::State {
    /// Replaces the gossip key soon. A rotation in progress is followed by another, because its key is already known.
    pub fn request_gossip_rotation(&mut self) {
        std::sync::Arc::make_mut(&mut self.fleet).gossip_rotation.is_requested = true;
    }
}

impl Stored for Authority {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "authority",
        encrypted: Some(|_, authority| {
            Encrypted::field(
                CA_LABEL.into(),
                Some(&authority.encrypted_keys),
                Some("the keys of the rotated CA".into()),
            )
        }),
        restore: RestoreRule::Reported(|_, authority| {
            let ca = Summary::of("the fleet's CA".into(), &authority.step);
            ca.into_iter().chain(authority.keys.summaries()).collect()
        }),
    };
}
