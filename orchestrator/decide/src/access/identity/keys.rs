//! Issues, renews and revokes the API keys of services that have an `identity`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{API_BLOB, CA_BLOB, grant_of, key_blob};
use crate::state::{Grant, LimitedKey, State};
use crate::table::Cipher;

pub const KEY_LIFETIME_MS: u64 = 3_600_000;
/// A program that reads the file therefore has at least 40 minutes to use the key.
pub const RENEWAL_MS: u64 = KEY_LIFETIME_MS / 3;

/// What is needed to write the files of an identity.
pub struct Issuer<'a> {
    pub cipher: &'a dyn Cipher,
    /// Returns a new API key and its digest.
    pub new_key: &'a dyn Fn() -> (String, String),
    pub ca_pem: String,
    /// `ADDR:PORT` of this server.
    pub address: &'a str,
}

/// False if [`Issuer::update`] certainly has nothing to do.
pub fn is_used(state: &State) -> bool {
    !state.logins.identity_files.is_empty() || state.services.values().any(|service| service.spec.identity.is_some())
}

impl Issuer<'_> {
    /// Brings keys and files in line with the services. Returns whether anything changed.
    pub fn update(&self, state: &mut State, now_ms: u64) -> bool {
        let (mut grants, mut wanted_files) = (BTreeMap::new(), BTreeSet::new());
        for service in state.services.values() {
            let grant = grant_of(&service.spec, &service.stack);
            // A container of an earlier revision cannot start without its file, although the key is revoked.
            if grant.is_some() || service.history.iter().any(|revision| revision.spec.identity.is_some()) {
                wanted_files.extend([key_blob(service), CA_BLOB.to_owned(), API_BLOB.to_owned()]);
            }
            grants.extend(grant.filter(|_| !service.removing).map(|grant| (service.id, grant)));
        }
        let (mut has_changed, renewed) = revoke(state, &grants, now_ms);
        for (id, grant) in grants.into_iter().filter(|(id, _)| !renewed.contains(id)) {
            let (service, (key, digest)) = (state.services[&id].clone(), (self.new_key)());
            let expires_ms = Some(now_ms + KEY_LIFETIME_MS);
            let record = LimitedKey {
                name: service.path(),
                created_ms: now_ms,
                grant,
                is_admin: false,
                expires_ms,
                service: Some(id),
            };
            Arc::make_mut(&mut state.access).keys.insert(digest, Arc::new(record));
            has_changed |= self.write(state, &key_blob(&service), &key);
        }
        if !wanted_files.is_empty() {
            let mut addresses = state.fleet.server_addresses();
            if addresses.is_empty() {
                addresses.push(self.address.to_owned());
            }
            let urls: Vec<String> = addresses.iter().map(|address| format!("https://{address}")).collect();
            has_changed |= self.write(state, API_BLOB, &urls.join(","));
            has_changed |= self.write(state, CA_BLOB, &self.ca_pem);
        }
        if state.logins.identity_files.keys().any(|id| !wanted_files.contains(id)) {
            Arc::make_mut(&mut state.logins).identity_files.retain(|id, _| wanted_files.contains(id));
            has_changed = true;
        }
        has_changed
    }

    /// Returns false if the file already has this content.
    fn write(&self, state: &mut State, id: &str, content: &str) -> bool {
        let stored = state.logins.identity_files.get(id).and_then(|stored| self.cipher.decrypt(id, stored));
        let is_new = stored.as_deref() != Some(content.as_bytes());
        if is_new {
            let encrypted = Arc::new(self.cipher.encrypt(id, content.as_bytes()));
            Arc::make_mut(&mut state.logins).identity_files.insert(id.to_owned(), encrypted);
        }
        is_new
    }
}

/// Removes the keys that have expired, or whose service no longer has exactly their rights. A copy of an old key must not
/// gain the rights of a later deployment. Returns whether any was removed, and the services that have a fresh key.
fn revoke(state: &mut State, grants: &BTreeMap<u32, Grant>, now_ms: u64) -> (bool, BTreeSet<u32>) {
    let (mut revoked, mut fresh) = (Vec::new(), BTreeSet::new());
    for (digest, key) in &state.access.keys {
        let Some(id) = key.service else { continue };
        let is_same = grants.get(&id) == Some(&key.grant) && state.services[&id].path() == key.name;
        if !is_same || key.expires_ms.is_none_or(|expires_ms| expires_ms <= now_ms) {
            revoked.push(digest.clone());
        } else if now_ms < key.created_ms + RENEWAL_MS {
            fresh.insert(id);
        }
    }
    for digest in &revoked {
        Arc::make_mut(&mut state.access).keys.remove(digest);
    }
    (!revoked.is_empty(), fresh)
}
