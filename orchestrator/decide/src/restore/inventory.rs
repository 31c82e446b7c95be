//! The resync of the tables that declare [`Recovered`] or [`Reported`] as their restore rule.
//!
//! Hosts store an inventory of these records, and a copy of each one that can be recovered. A change is lost if the newest
//! inventory differs from what the restore has produced.
//!
//! [`Recovered`]: crate::table::RestoreRule::Recovered
//! [`Reported`]: crate::table::RestoreRule::Reported

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;

use super::records::{Key, Record, Row};
use crate::state::{Inventory, State, Token};
use crate::table::Version;

/// Limits the copies per table, and the size of all together. In a small fleet every host stores all of them, and must be
/// able to return them in one message. Changes to further records are reported as lost.
const COPIES_MAX: usize = 1_000;
const COPIES_MAX_BYTES: usize = 4 << 20;

pub(super) fn of(state: &State) -> Inventory {
    let mut inventory = Inventory::new();
    for summary in state.tables().into_iter().flat_map(|table| table.summaries()) {
        // Records can share a name, such as the versions of a secret.
        inventory.entry(summary.name).or_default().push_str(&summary.digest);
    }
    inventory
}

/// The inventory and the copies, which are made again only after one of their tables has changed.
#[derive(Default)]
pub struct Cache {
    versions: Vec<Version>,
    records: Vec<Record>,
}

impl Cache {
    /// In key order.
    pub(super) fn records(&mut self, state: &State) -> &[Record] {
        let tables = state.tables();
        let versions: Vec<Version> = tables.iter().filter(|table| table.is_summarized()).map(|t| t.version()).collect();
        if versions != self.versions {
            let copies = tables.iter().flat_map(|table| table.copies(COPIES_MAX));
            let mut bytes = 0;
            let copies = copies.take_while(|(_, _, json)| {
                bytes += json.len();
                bytes <= COPIES_MAX_BYTES
            });
            self.records = copies.map(|(name, key, json)| Record::Row(Arc::new(Row { name, key, json }))).collect();
            self.records.push(Record::Inventory(Arc::new(of(state))));
            self.records.sort_by_cached_key(Record::key);
            self.versions = versions;
        }
        &self.records
    }
}

/// The names that differ between the newest inventory and the result of the restore, each with whether it is still lost.
fn differences(state: &State) -> Vec<(&String, bool)> {
    let restore = &state.restore;
    let Some(latest) = &restore.latest else { return Vec::new() };
    let (current, latest_version) = (LazyCell::new(|| of(state)), restore.version(&Key::Inventory.to_string()));
    let is_lost = |name: &String| match latest.get(name) {
        // Join tokens come and go. The inventory has them only for their revocations.
        _ if name.starts_with(Token::TITLE) => false,
        _ if restore.version(&Key::Row(name.clone()).to_string()) > latest_version => false,
        Some(_) => current.get(name) == restore.restored.get(name),
        // Editing a record that should be gone does not remove it.
        None => current.contains_key(name),
    };
    let names: BTreeSet<&String> = latest.keys().chain(restore.restored.keys()).collect();
    let differing = names.into_iter().filter(|name| latest.get(*name) != restore.restored.get(*name));
    differing.map(|name| (name, is_lost(name))).collect()
}

/// The changes after the backup that were neither recovered nor made again, one sentence each.
pub fn lost(state: &State) -> Vec<String> {
    let restore = &state.restore;
    let describe = |name: &String| match restore.latest.as_ref().and_then(|latest| latest.get(name)) {
        None => format!("{name} was removed after the backup, and exists again"),
        Some(_) if restore.restored.contains_key(name) => {
            format!("{name} was changed after the backup, and has an earlier value")
        }
        Some(_) => format!("{name} was created after the backup, and is missing"),
    };
    differences(state).into_iter().filter(|(_, is_lost)| *is_lost).map(|(name, _)| describe(name)).collect()
}

/// Drops the differences that are resolved, so that a later change does not bring them back.
pub(super) fn prune(state: &mut State) {
    let restore = &state.restore;
    if restore.is_waiting || restore.outdated.is_some() || restore.latest.is_none() {
        return;
    }
    let (lost, resolved): (Vec<_>, Vec<_>) = differences(state).into_iter().partition(|(_, is_lost)| *is_lost);
    if lost.is_empty() && restore.awaited.is_empty() {
        // `restored` stays, because a host that joined after the backup can return at any time.
        Arc::make_mut(&mut state.restore).latest = None;
        return;
    }
    for name in resolved.into_iter().map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        let restore = Arc::make_mut(&mut state.restore);
        let latest = restore.latest.get_or_insert_default();
        latest.remove(&name);
        latest.extend(restore.restored.get(&name).map(|digest| (name, digest.clone())));
    }
}

/// Empties the list of lost changes, and marks the restored keys as reviewed. Returns a line for the operator, unless
/// there was nothing to accept.
pub fn accept(state: &mut State, now_ms: u64) -> Option<String> {
    let message = match lost(state).len() {
        0 if !super::revocations::needs_review(state) => return None,
        0 => "the restored keys were accepted".to_owned(),
        count => format!("lost changes that were accepted: {count}"),
    };
    let restore = Arc::make_mut(&mut state.restore);
    (restore.latest, restore.revocations.is_unreviewed) = (None, false);
    state.record(now_ms, EventKind::StoreResynced, "server", message.clone());
    Some(message)
}
