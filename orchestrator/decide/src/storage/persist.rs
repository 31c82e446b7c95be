//! The state as records of the store: what a change writes, and how a state is read back.
//!
//! Keys are `<table>/<id>`, numbers in fixed-width hex so that they sort; values are JSON.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use remuda_api::resource::Event;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::state::State;

/// One record's part of a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put(String, Vec<u8>),
    Delete(String),
}

/// All that a store holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    pub revision: u64,
    /// Sorted by key.
    pub records: Vec<(String, Vec<u8>)>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot read record `{key}`: {why}: restore the store from a backup")]
pub struct RecordError {
    pub key: String,
    pub why: String,
}

/// What leads from `old` to `new`; empty when nothing stored changed.
pub fn writes(old: &State, new: &State) -> Result<Vec<Write>, RecordError> {
    let mut writes = Vec::new();
    if !Arc::ptr_eq(&old.fleet, &new.fleet) && old.fleet != new.fleet {
        writes.push(put("fleet".into(), &*new.fleet)?);
    }
    if !Arc::ptr_eq(&old.restore, &new.restore) && old.restore != new.restore {
        writes.push(put("restore".into(), &*new.restore)?);
    }
    if !Arc::ptr_eq(&old.ingress, &new.ingress) && old.ingress != new.ingress {
        writes.push(put("ingress".into(), &*new.ingress)?);
    }
    table("certificate", String::clone, &old.certificates, &new.certificates, &mut writes)?;
    if old.image_catalog != new.image_catalog {
        writes.push(match &new.image_catalog {
            Some(catalog) => put("images".into(), catalog)?,
            None => Write::Delete("images".into()),
        });
    }
    if !Arc::ptr_eq(&old.authority, &new.authority) && old.authority != new.authority {
        writes.push(put("authority".into(), &*new.authority)?);
    }
    if !Arc::ptr_eq(&old.logins, &new.logins) {
        let (old, new) = (&old.logins, &new.logins);
        table("user", String::clone, &old.users, &new.users, &mut writes)?;
        table("session", String::clone, &old.sessions, &new.sessions, &mut writes)?;
        table("provider", String::clone, &old.providers, &new.providers, &mut writes)?;
        table("identity", String::clone, &old.identity_files, &new.identity_files, &mut writes)?;
    }
    table("node", number, &old.nodes, &new.nodes, &mut writes)?;
    table("stack", String::clone, &old.stacks, &new.stacks, &mut writes)?;
    table("service", number, &old.services, &new.services, &mut writes)?;
    table("registry", String::clone, &old.registries, &new.registries, &mut writes)?;
    table("catalog", String::clone, &old.catalogs, &new.catalogs, &mut writes)?;
    table("volume", String::clone, &old.volumes, &new.volumes, &mut writes)?;
    table("network", String::clone, &old.networks, &new.networks, &mut writes)?;
    table("blob", String::clone, &old.blobs, &new.blobs, &mut writes)?;
    table("container", String::clone, &old.containers, &new.containers, &mut writes)?;
    table("history", String::clone, &old.histories, &new.histories, &mut writes)?;
    table("ring", number, &old.rings, &new.rings, &mut writes)?;
    table("token", String::clone, &old.tokens, &new.tokens, &mut writes)?;
    table("key", String::clone, &old.keys, &new.keys, &mut writes)?;
    if !Arc::ptr_eq(&old.access, &new.access) {
        let (old, new) = (&old.access, &new.access);
        table("limited-key", String::clone, &old.keys, &new.keys, &mut writes)?;
        table("member", String::clone, &old.members, &new.members, &mut writes)?;
        table("hook", String::clone, &old.hooks, &new.hooks, &mut writes)?;
        table("quota", String::clone, &old.quotas, &new.quotas, &mut writes)?;
        if old.audit_retention != new.audit_retention {
            writes.push(put("audit-retention".into(), &new.audit_retention)?);
        }
    }
    table("answered", String::clone, &old.answered, &new.answered, &mut writes)?;
    table("environment", String::clone, &old.environments, &new.environments, &mut writes)?;
    events(&old.events, &new.events, &mut writes)?;
    Ok(writes)
}

/// The state the store holds. Errors name the record that cannot be read.
pub fn read(loaded: Loaded) -> Result<State, RecordError> {
    let mut state = State { revision: loaded.revision, ..State::default() };
    for (key, value) in &loaded.records {
        let (kind, id) = key.split_once('/').unwrap_or((key.as_str(), ""));
        match kind {
            "fleet" => state.fleet = get(key, value)?,
            "restore" => state.restore = get(key, value)?,
            "authority" => state.authority = get(key, value)?,
            "ingress" => state.ingress = get(key, value)?,
            "certificate" => drop(state.certificates.insert(id.into(), get(key, value)?)),
            "images" => state.image_catalog = Some(get(key, value)?),
            "node" => drop(state.nodes.insert(parse(key, id)?, get(key, value)?)),
            "stack" => drop(state.stacks.insert(id.into(), get(key, value)?)),
            "service" => drop(state.services.insert(parse(key, id)?, get(key, value)?)),
            "registry" => drop(state.registries.insert(id.into(), get(key, value)?)),
            "catalog" => drop(state.catalogs.insert(id.into(), get(key, value)?)),
            "volume" => drop(state.volumes.insert(id.into(), get(key, value)?)),
            "network" => drop(state.networks.insert(id.into(), get(key, value)?)),
            "blob" => drop(state.blobs.insert(id.into(), get(key, value)?)),
            "container" => drop(state.containers.insert(id.into(), get(key, value)?)),
            "history" => drop(state.histories.insert(id.into(), get(key, value)?)),
            "ring" => drop(state.rings.insert(parse(key, id)?, get(key, value)?)),
            "token" => drop(state.tokens.insert(id.into(), get(key, value)?)),
            "key" => drop(state.keys.insert(id.into(), get(key, value)?)),
            "limited-key" => drop(Arc::make_mut(&mut state.access).keys.insert(id.into(), get(key, value)?)),
            "member" => drop(Arc::make_mut(&mut state.access).members.insert(id.into(), get(key, value)?)),
            "hook" => drop(Arc::make_mut(&mut state.access).hooks.insert(id.into(), get(key, value)?)),
            "quota" => drop(Arc::make_mut(&mut state.access).quotas.insert(id.into(), get(key, value)?)),
            "audit-retention" => {
                Arc::make_mut(&mut state.access).audit_retention = Arc::unwrap_or_clone(get(key, value)?);
            }
            "answered" => drop(state.answered.insert(id.into(), get(key, value)?)),
            "environment" => drop(state.environments.insert(id.into(), get(key, value)?)),
            "user" => drop(Arc::make_mut(&mut state.logins).users.insert(id.into(), get(key, value)?)),
            "session" => drop(Arc::make_mut(&mut state.logins).sessions.insert(id.into(), get(key, value)?)),
            "provider" => drop(Arc::make_mut(&mut state.logins).providers.insert(id.into(), get(key, value)?)),
            "identity" => drop(Arc::make_mut(&mut state.logins).identity_files.insert(id.into(), get(key, value)?)),
            "event" => state.events.push_back(get(key, value)?),
            // A table of a newer minor version: kept in the store, of no meaning here.
            _ => tracing::warn!(key, "ignoring a record of an unknown kind"),
        }
    }
    Ok(state)
}

fn number(id: &u32) -> String {
    format!("{id:08x}")
}

fn table<K: Ord, V: Serialize + PartialEq>(
    name: &str,
    key: impl Fn(&K) -> String,
    old: &BTreeMap<K, Arc<V>>,
    new: &BTreeMap<K, Arc<V>>,
    writes: &mut Vec<Write>,
) -> Result<(), RecordError> {
    let path = |id: &K| format!("{name}/{}", key(id));
    // Both are sorted: one walk through both, as most records are the same.
    let mut held = old.iter().peekable();
    for (id, record) in new {
        while let Some((gone, _)) = held.next_if(|(other, _)| *other < id) {
            writes.push(Write::Delete(path(gone)));
        }
        let before = held.next_if(|(other, _)| *other == id).map(|(_, before)| before);
        if before.is_none_or(|before| !Arc::ptr_eq(before, record) && before != record) {
            writes.push(put(path(id), &**record)?);
        }
    }
    writes.extend(held.map(|(gone, _)| Write::Delete(path(gone))));
    Ok(())
}

fn events(old: &VecDeque<Arc<Event>>, new: &VecDeque<Arc<Event>>, writes: &mut Vec<Write>) -> Result<(), RecordError> {
    let key = |event: &Arc<Event>| format!("event/{:016x}", event.id);
    let last_written = old.back().map_or(0, |event| event.id);
    let first_kept = new.front().map_or(0, |event| event.id);
    for event in new.iter().rev().take_while(|event| event.id > last_written) {
        writes.push(put(key(event), &**event)?);
    }
    writes.extend(old.iter().take_while(|event| event.id < first_kept).map(|event| Write::Delete(key(event))));
    Ok(())
}

fn put<V: Serialize>(key: String, value: &V) -> Result<Write, RecordError> {
    let bytes = serde_json::to_vec(value).map_err(|e| RecordError { key: key.clone(), why: e.to_string() })?;
    Ok(Write::Put(key, bytes))
}

fn get<V: DeserializeOwned>(key: &str, value: &[u8]) -> Result<Arc<V>, RecordError> {
    serde_json::from_slice(value).map(Arc::new).map_err(|e| RecordError { key: key.into(), why: e.to_string() })
}

fn parse(key: &str, id: &str) -> Result<u32, RecordError> {
    u32::from_str_radix(id, 16).map_err(|e| RecordError { key: key.into(), why: e.to_string() })
}
