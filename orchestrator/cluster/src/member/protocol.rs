//! The JSON messages between servers. They are not part of the public API.

use remuda_api::inspection::Disk;
use remuda_api::servers::EtcdMember;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::config::Backend;

/// Takes a [`JoinRequest`] and returns an [`Admission`]. Any server forwards it to the leader.
pub const JOIN_PATH: &str = "/cluster/join";
/// Returns the [`Status`] of the server that receives it, or 410 if the caller has been removed.
pub const STATUS_PATH: &str = "/peer/status";

/// What a server presents to its peers. Its own secret cannot be derived from this, so no peer can repeat its join.
pub fn peer_secret(secret: &str) -> String {
    hex::encode(Sha256::digest(format!("peer:{secret}")))
}

/// A joining server repeats this request until the admission is complete.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JoinRequest {
    /// The secret of a server token. It is spent once, and ignored when the leader knows `secret`.
    pub token_secret: String,
    /// Chosen by the joining server. It authenticates the repetitions, and is the source of its [`peer_secret`].
    pub secret: String,
    /// Hex SHA-256 of the administrator key that it has created for its host.
    pub key_digest: String,
    pub name: String,
    /// `IP:PORT` of its API.
    pub address: String,
    pub peer_port: u16,
    /// Why it cannot run an etcd member. This does not matter with an external etcd.
    pub etcd_problem: Option<String>,
    /// It has flags for an external etcd.
    pub has_external_etcd: bool,
    /// It has stored the admission and runs etcd as the member with this ID, or has reached the external etcd (0).
    pub running_as: Option<u64>,
    /// It can read keys that were rotated.
    pub can_rotate_keys: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Admission {
    /// The contents of the fleet's `ca.pem` and `ca.key`.
    pub ca_pem: String,
    pub ca_key_pem: String,
    /// The key that encrypts the state in etcd, in hex.
    pub cluster_key: String,
    pub backend: Backend,
    /// The API addresses of the other servers.
    pub peers: Vec<String>,
    /// The server now counts as a member.
    pub is_complete: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub version: String,
    /// Why it cannot read from etcd.
    pub store_problem: Option<String>,
    /// The number of layers of pushed images that it has not copied yet.
    pub missing_layers: usize,
    pub disk: Option<Box<Disk>>,
    pub etcd: Option<EtcdMember>,
    /// It is defragmenting its member, or is about to.
    pub is_defragmenting: bool,
    /// It is the leader, or sees one. Only set in a response to another server.
    pub has_leader: bool,
    /// None if it is too old to rotate keys.
    pub keys: Option<Box<KeyStatus>>,
}

/// A server's part in the rotation of etcd's keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct KeyStatus {
    /// New keys are encrypted for this one. Empty if the server cannot read or create its private key.
    pub public_key: String,
    /// The last step that it has applied.
    pub step: u64,
    /// Why it has not applied the next one.
    pub error: Option<String>,
}
