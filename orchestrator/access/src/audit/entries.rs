//! The entries of one class of the audit log, and the choice of the one to remove when the class is full.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::access::AuditEntry;

use super::client;

const LEVELS: usize = 3;

/// The environment, the kind of actor and the client. Space is shared evenly at each level, so creating many hooks,
/// services or keys gains nothing against users or other environments.
type Share = [String; LEVELS];

fn share(entry: &AuditEntry) -> Share {
    let kind = entry.actor.split_once(':').map_or("", |(kind, _)| kind);
    [&entry.environment, kind, client(entry)].map(str::to_owned)
}

#[derive(Debug, Default)]
pub(super) struct Entries {
    by_id: BTreeMap<u64, Arc<AuditEntry>>,
    /// No set is empty.
    ids: BTreeMap<Share, BTreeSet<u64>>,
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<AuditEntry>> {
        self.by_id.values()
    }

    pub(super) fn oldest(&self) -> Option<&Arc<AuditEntry>> {
        self.all().next()
    }

    pub(super) fn get(&self, id: u64) -> Option<&Arc<AuditEntry>> {
        self.by_id.get(&id)
    }

    /// The caller must keep the entry's actor, source and environment.
    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut Arc<AuditEntry>> {
        self.by_id.get_mut(&id)
    }

    pub(super) fn insert(&mut self, entry: AuditEntry) {
        self.ids.entry(share(&entry)).or_default().insert(entry.id);
        self.by_id.insert(entry.id, Arc::new(entry));
    }

    pub(super) fn remove(&mut self, id: u64) {
        let Some(share) = self.by_id.remove(&id).map(|entry| share(&entry)) else { return };
        if self.ids.get_mut(&share).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
            self.ids.remove(&share);
        }
    }

    /// Removes the oldest entry of the largest share, and returns its ID.
    pub(super) fn evict(&mut self) -> Option<u64> {
        let all: Vec<_> = self.ids.iter().collect();
        let oldest =
            |group: &[(&Share, &BTreeSet<u64>)]| group.iter().filter_map(|(_, ids)| ids.first()).min().copied();
        let mut largest = &all[..];
        for level in 0..LEVELS {
            let groups = largest.chunk_by(|a, b| a.0[level] == b.0[level]);
            largest = groups
                .max_by_key(|group| (group.iter().map(|(_, ids)| ids.len()).sum::<usize>(), Reverse(oldest(group))))?;
        }
        let id = oldest(largest)?;
        self.remove(id);
        Some(id)
    }
}
