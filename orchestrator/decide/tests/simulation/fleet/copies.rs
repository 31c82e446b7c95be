//! The copies of records that hosts receive with their assignments and return after a restore.
//!
//! This does the work of `remuda-dispatch` and of the server's `Resync` call, without the encryption.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::assignment::Assignment;
use remuda_decide::restore::inventory::Cache;
use remuda_decide::restore::{self, Key, Offer, Record};
use remuda_decide::state::State;

/// The copies of one generation.
#[derive(Debug)]
pub struct Copies {
    pub state: Arc<State>,
    /// Each record with the generation in which it last changed, and its holders.
    records: BTreeMap<Key, (u64, Record, Vec<u32>)>,
}

impl Copies {
    pub fn of(state: &Arc<State>, earlier: Option<&Copies>, cache: &mut Cache) -> Copies {
        let entry = |(record, holders): (Record, Vec<u32>)| {
            let key = record.key();
            let same = earlier.and_then(|earlier| earlier.records.get(&key));
            let same = same.filter(|(_, earlier, _)| earlier.is_shared_with(&record));
            (key, (same.map_or(state.revision, |(generation, ..)| *generation), record, holders))
        };
        Copies { state: state.clone(), records: restore::records_cached(state, cache).into_iter().map(entry).collect() }
    }

    /// What a host with this assignment and certificate key returns.
    pub fn offer(&self, assignment: &Assignment, key: &str) -> Offer {
        let own = self.records.values().filter(|(_, _, holders)| holders.contains(&assignment.node_id));
        let transfer = |record: &Record| Record::decode(&record.encode().expect("JSON")).expect("a record");
        let blobs = assignment.blobs.iter().filter_map(|blob| self.state.blobs.get(&blob.id));
        Offer {
            node_id: assignment.node_id,
            key: key.to_owned(),
            roster: restore::roster(&self.state),
            cursors: self.state.fleet.cursors.clone(),
            rings: (*self.state.rings).clone(),
            records: own.map(|(generation, record, _)| (*generation, transfer(record))).collect(),
            blobs: blobs.map(|blob| (**blob).clone()).collect(),
        }
    }
}
