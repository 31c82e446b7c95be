//! The rotation of the servers' keys and of an environment's gossip key, as the REST API shows it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`] of an agent that can change its CA.
pub const FEATURE: &str = "ca-rotation";
/// In responses of a fleet whose CA was ever rotated: the digests of the trusted CA certificates, separated by commas.
pub const TRUSTED_HEADER: &str = "remuda-ca";
/// Likewise, the digests of CA certificates that were replaced.
pub const RETIRED_HEADER: &str = "remuda-ca-retired";
/// Likewise, the number of rotation steps that the responding server has applied.
pub const STEP_HEADER: &str = "remuda-ca-step";

/// The response of `GET /v1/ca`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct CaStatus {
    pub phase: CaPhase,
    /// The hex SHA-256 of the CA certificate that signs new certificates.
    pub digest: String,
    /// When that certificate expires, in RFC 3339 format.
    pub not_after: String,
    /// The CA certificates that clients should trust, in PEM format.
    pub trusted_pem: String,
    /// When the last rotation finished, in RFC 3339 format.
    pub rotated: Option<String>,
    /// The servers or hosts that the current phase waits for.
    pub waiting: Vec<Waiting>,
    /// Hosts that have no certificate from the new CA yet. An offline host gets one when it returns.
    pub outdated_hosts: Vec<String>,
    /// The gossip key of the request's environment.
    pub gossip: GossipStatus,
    /// The servers' other keys. Only an administrator key gets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeysStatus>,
}

/// A key that every server has. They are rotated in this order, because each one protects the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ServerKey {
    /// The key that encrypts the data in etcd, etcd's CA, and the secrets with which servers authenticate to each other.
    Etcd,
    /// The `secrets.key` of every environment.
    Secrets,
    /// The fleet's CA.
    Ca,
}

impl ServerKey {
    pub const ALL: [ServerKey; 3] = [ServerKey::Etcd, ServerKey::Secrets, ServerKey::Ca];

    pub fn are_all(keys: &BTreeSet<ServerKey>) -> bool {
        keys.len() == ServerKey::ALL.len()
    }

    /// Its name in messages.
    pub fn title(self) -> &'static str {
        match self {
            ServerKey::Etcd => "etcd's keys",
            ServerKey::Secrets => "secrets.key",
            ServerKey::Ca => "the CA",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct KeysStatus {
    /// The keys that are still to be rotated. The first one is in progress.
    pub pending: BTreeSet<ServerKey>,
    pub etcd_phase: EtcdPhase,
    /// The servers or environments that the first pending key waits for.
    pub waiting: Vec<Waiting>,
    /// When the secrets keys were last rotated, in RFC 3339 format.
    pub secrets_rotated: Option<String>,
    /// When etcd's keys were last rotated, in RFC 3339 format.
    pub etcd_rotated: Option<String>,
    /// By the name of a removed server, the keys that it knows and that are still in use.
    pub exposed: BTreeMap<String, BTreeSet<ServerKey>>,
}

/// The phases of a rotation of etcd's keys, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EtcdPhase {
    /// No rotation is in progress.
    #[default]
    Idle,
    /// The servers accept the new keys and still use the old ones.
    Trust,
    /// The servers use the new keys and still accept the old ones.
    Switch,
    /// The servers drop the old keys.
    Retire,
}

/// The phases of a CA rotation, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CaPhase {
    /// No rotation is in progress.
    #[default]
    Idle,
    /// The servers add the new CA to the ones that they trust.
    Trust,
    /// The servers get certificates from the new CA.
    Switch,
    /// The hosts get certificates from the new CA, and drop the old one.
    Reissue,
    /// The servers drop the old CA.
    Retire,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct GossipStatus {
    pub phase: GossipPhase,
    /// When the last rotation finished, in RFC 3339 format.
    pub rotated: Option<String>,
    /// The hosts that the current phase waits for.
    pub waiting: Vec<Waiting>,
}

/// The phases of a gossip key rotation, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum GossipPhase {
    /// No rotation is in progress.
    #[default]
    Idle,
    /// The hosts receive the new key and still send with the old one.
    Distribute,
    /// The hosts send with the new key and still accept the old one.
    Switch,
}

/// A server or host that has not completed a phase.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Waiting {
    /// A host's name or a server's address.
    pub name: String,
    /// Why it cannot complete the phase. Empty if it is expected to do so shortly.
    pub reason: String,
}

/// The request body of `POST /v1/ca/rotate`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Rotate {
    /// Rotate the gossip key of the request's environment instead of the CA.
    pub gossip_key: bool,
    /// Rotate these keys instead of the CA alone. With all three, the gossip keys of all environments are rotated too,
    /// and a fleet without etcd skips `etcd`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub keys: BTreeSet<ServerKey>,
}
