//! The resync of the tables that declare [`Recovered`] or [`Reported`] as their restore rule.
//!
//! Hosts store an inventory of these records, and a copy of each one that can be recovered. A change is lost if the newest
//! inventory differs from what the restore has produced.
//!
//! [`Recovered`]: crate::table::RestoreRule::Recovered
//! [`Reported`]: crate::table::RestoreRule::Reported

use std::collections::BTreeSet;
use std::sync::Arc;

use super::records::{Key, Record, Row};
use crate::state::{Inventory, State};
use crate::table::Version;

/// Copies per table. In a small fleet every host stores all of them, and must be able to return them in one message.
/// Changes to further records are reported as lost.
const COPIES_MAX: usize = 1_000;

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
            self.records = copies.map(|(name, key, json)| Record::Row(Arc::new(Row { name, key, json }))).collect();
            self.records.push(Record::Inventory(Arc::new(of(state))));
            self.records.sort_by_cached_key(Record::key);
            self.versions = versions;
        }
        &self.records
    }
}

/// The changes after the backup that were neither recovered nor made again, one sentence each.
pub fn lost(state: &State) -> Vec<String> {
    let restore = &state.restore;
    let Some(latest) = &restore.latest else { return Vec::new() };
    let (current, latest_version) = (of(state), restore.version(&Key::Inventory.to_string()));
    let describe = |name: &String| {
        let restored = restore.restored.get(name);
        let has_newer_copy = restore.version(&Key::Row(name.clone()).to_string()) > latest_version;
        if has_newer_copy || restored == latest.get(name) || restored != current.get(name) {
            return None;
        }
        Some(match (restored, latest.get(name)) {
            (None, _) => format!("{name} was created after the backup, and is missing"),
            (_, None) => format!("{name} was removed after the backup, and exists again"),
            _ => format!("{name} was changed after the backup, and has an earlier value"),
        })
    };
    latest.keys().chain(restore.restored.keys()).collect::<BTreeSet<_>>().into_iter().filter_map(describe).collect()
}
