//! The block sets of an assignment. A generation that changes no block does not read them.

use std::collections::BTreeMap;

use remuda_api::assignment::BlockSet;
use remuda_api::assignment::buckets::Digests;

use super::digests;
use super::records::Records;
use crate::state::{Block, State};

/// In key order.
pub(super) fn all(state: &State) -> Vec<BlockSet> {
    let singles = state.blocks.iter().map(|(network, block)| single(network, block));
    let mut sets: Vec<BlockSet> = singles.chain(state.block_list_parts.values().map(|set| (**set).clone())).collect();
    sets.sort_by(|one, other| one.id.cmp(&other.id));
    sets
}

fn single(network: &str, block: &Block) -> BlockSet {
    BlockSet::new(network, network.parse().ok(), block.expires_ms.unwrap_or(0))
}

#[derive(Default)]
pub(super) struct Published {
    pub(super) sets: Records<String, BlockSet>,
    /// The last generation that changed a set.
    changed_at: u64,
}

impl Published {
    /// Takes over the changes from `old` to `new`, and updates the digests of their buckets.
    pub(super) fn follow(&mut self, old: &State, new: &State, sums: &mut Digests) {
        let singles = new.blocks.differences(&old.blocks).into_iter();
        let singles = singles.map(|(id, _, block)| (id, block.map(|block| single(id, block))));
        let parts = new.block_list_parts.differences(&old.block_list_parts).into_iter();
        let (mut removed, mut current) = (Vec::new(), BTreeMap::new());
        for (id, set) in singles.chain(parts.map(|(id, _, set)| (id, set.map(|set| (**set).clone())))) {
            match set {
                Some(set) => drop(current.insert(id.clone(), set)),
                None => removed.push(id.clone()),
            }
        }
        if !removed.is_empty() || !current.is_empty() {
            self.sets.replace(new.revision, removed, current);
            digests::follow(sums, &self.sets, self.changed_at);
            self.changed_at = new.revision;
        }
    }

    /// The sets that are new or different since generation `from`.
    pub(super) fn changed(&self, from: u64) -> impl Iterator<Item = &BlockSet> {
        (self.changed_at > from).then(|| self.sets.changed(from)).into_iter().flatten()
    }

    pub(super) fn gone(&self, from: u64) -> Vec<String> {
        if self.changed_at > from { self.sets.gone(from) } else { Vec::new() }
    }
}
