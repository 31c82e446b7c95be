//! The rotation of the secrets keys and of etcd's keys, and the keys that removed servers know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::rotation::{EtcdPhase, ServerKey};
use serde::{Deserialize, Serialize};

use super::{ServerRecord, State};
use crate::table::Summary;

/// Older entries are dropped. The rotation that clears a newer one also replaces their keys.
const EXPOSURES_MAX: usize = 16;
/// Far more names than a fleet removes between two backups.
const REMOVALS_MAX: usize = 256;
/// The name of the administrator key that a fleet's first server creates.
const FIRST_KEY_NAME: &str = "admin";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ServerKeys {
    /// The keys of the last request.
    pub requested: BTreeSet<ServerKey>,
    /// Those that are still to be rotated. The first one is in progress.
    pub pending: BTreeSet<ServerKey>,
    /// The IDs of the environments whose secrets key the current rotation has replaced.
    pub rotated_environments: BTreeSet<u32>,
    /// When the last rotation of the secrets keys finished, in Unix milliseconds. 0 if none has.
    pub secrets_rotated_ms: u64,
    pub etcd: EtcdRotation,
    /// Oldest first.
    pub exposures: Vec<Exposure>,
    /// How often a server of each name was removed. It outlasts a rotation, because a restore can undo that.
    removals: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct EtcdRotation {
    /// Each server's public key, by address. An entry never changes while its server is listed.
    pub public_keys: BTreeMap<String, String>,
    /// The number of phases that this cluster has entered.
    pub step: u64,
    pub phase: EtcdPhase,
    /// The address of the server that may apply the phase now. Each restarts its etcd member, so they take turns.
    pub turn: String,
    /// The new keys, by the address of the only server that can decrypt them.
    pub envelopes: BTreeMap<String, Envelope>,
    /// When the last rotation finished, in Unix milliseconds. 0 if none has.
    pub rotated_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Envelope {
    pub content: Content,
    /// The server's next [`ServerRecord::secret_digest`].
    pub secret_digest: String,
}

/// What a removed server knows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Exposure {
    pub server: String,
    pub keys: BTreeSet<ServerKey>,
    /// Those of `keys` whose successors the server cannot obtain, and whose rotation is in progress.
    replacing: BTreeSet<ServerKey>,
    /// The digest of its administrator key, if the removal did not revoke that.
    api_key: String,
}

impl ServerKeys {
    /// The start of the name of a removal in the inventory. The server's name follows.
    pub const REMOVAL_TITLE: &str = "the removal of server ";

    pub(super) fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.removals.iter().flat_map(|(name, count)| Summary::of(format!("{}{name}", Self::REMOVAL_TITLE), count))
    }

    pub(super) fn is_unused(&self) -> bool {
        *self == ServerKeys::default()
    }

    /// Notes that a successor of `key` is created now. A server that knows an earlier key in the order could read it.
    pub fn begin(&mut self, key: ServerKey) {
        for exposure in self.exposures.iter_mut().filter(|exposure| exposure.keys.first() == Some(&key)) {
            exposure.replacing.insert(key);
        }
    }

    /// Notes that the predecessor of `key` is no longer in use.
    pub fn finish(&mut self, key: ServerKey) {
        for exposure in &mut self.exposures {
            if exposure.replacing.remove(&key) {
                exposure.keys.remove(&key);
            }
        }
        self.exposures.retain(|exposure| !exposure.keys.is_empty());
        if key == ServerKey::Ca && self.pending.is_empty() {
            self.requested.clear();
        }
    }

    /// Whether the current rotation of the CA ends with one of all gossip keys, which a server also knows.
    pub fn includes_gossip_keys(&self) -> bool {
        ServerKey::are_all(&self.requested)
            || self.exposures.iter().any(|exposure| exposure.replacing.contains(&ServerKey::Ca))
    }

    /// A restored server has no etcd, and a cluster that it creates later has new keys.
    pub(super) fn forget_etcd(&mut self) {
        self.etcd = EtcdRotation::default();
        self.pending.remove(&ServerKey::Etcd);
        self.rotated_environments.clear();
        for exposure in &mut self.exposures {
            exposure.keys.remove(&ServerKey::Etcd);
        }
    }
}

impl State {
    /// Records that a server has left with all keys. Call it after its administrator key was revoked, if it is.
    pub fn expose_keys(&mut self, server: &ServerRecord) {
        self.expose(server, ServerKey::ALL.into());
    }

    /// Records that a server that was removed after the backup knows the restored keys. Those of etcd are not restored.
    pub fn expose_restored_keys(&mut self, server: &ServerRecord) {
        if self.authority.keys.exposures.iter().all(|known| known.server != server.name) {
            self.expose(server, [ServerKey::Secrets, ServerKey::Ca].into());
        }
    }

    fn expose(&mut self, server: &ServerRecord, known: BTreeSet<ServerKey>) {
        let is_own = |digest: &str, name: &str, created_ms: u64| match server.key_digest.as_str() {
            "" => name == FIRST_KEY_NAME && created_ms <= server.created_ms,
            own => digest == own,
        };
        let found = self.keys.iter().find(|(digest, key)| is_own(digest, &key.name, key.created_ms));
        let api_key = found.map(|(digest, _)| digest.clone()).unwrap_or_default();
        let keys = &mut Arc::make_mut(&mut self.authority).keys;
        keys.etcd.public_keys.remove(&server.address);
        keys.etcd.envelopes.remove(&server.address);
        keys.exposures.retain(|earlier| earlier.server != server.name || !earlier.api_key.is_empty());
        if keys.exposures.len() >= EXPOSURES_MAX {
            let oldest = keys.exposures.iter().position(|earlier| earlier.api_key.is_empty());
            keys.exposures.remove(oldest.unwrap_or_default());
        }
        if keys.removals.len() >= REMOVALS_MAX {
            keys.removals.pop_first();
        }
        let server = server.name.clone();
        *keys.removals.entry(server.clone()).or_default() += 1;
        keys.exposures.push(Exposure { server, keys: known, api_key, replacing: BTreeSet::new() });
    }

    /// The name of the removed server's administrator key, if that is still valid.
    pub fn exposed_api_key(&self, exposure: &Exposure) -> Option<&str> {
        self.keys.get(&exposure.api_key).map(|key| key.name.as_str())
    }

    /// Whether this is the digest of a listed server's secret, or of the one that a rotation is giving it.
    pub fn is_server_secret(&self, digest: &str) -> bool {
        self.fleet.servers.iter().any(|server| server.secret_digest == digest)
            || self.authority.keys.etcd.envelopes.values().any(|envelope| envelope.secret_digest == digest)
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::rotation::ServerKey::{Ca, Etcd, Secrets};

    use super::*;

    fn remove(state: &mut State, name: &str) {
        state.expose_keys(&ServerRecord { name: name.into(), ..ServerRecord::default() });
    }

    fn keys(state: &mut State) -> &mut ServerKeys {
        &mut Arc::make_mut(&mut state.authority).keys
    }

    fn rotate(state: &mut State, key: ServerKey) -> Vec<usize> {
        keys(state).begin(key);
        keys(state).finish(key);
        keys(state).exposures.iter().map(|exposure| exposure.keys.len()).collect()
    }

    #[test]
    fn a_rotation_counts_only_if_the_removed_server_could_not_read_the_new_key() {
        let mut state = State::default();
        remove(&mut state, "a");
        assert_eq!((rotate(&mut state, Ca), rotate(&mut state, Secrets)), (vec![3], vec![3]));
        keys(&mut state).begin(Etcd);
        remove(&mut state, "b");
        keys(&mut state).finish(Etcd);
        assert_eq!((rotate(&mut state, Secrets), rotate(&mut state, Ca)), (vec![1, 3], vec![3]));
        assert_eq!(ServerKey::ALL.map(|key| rotate(&mut state, key)), [vec![2], vec![1], vec![]]);
    }
}
