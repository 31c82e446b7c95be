//! The blocked networks of an assignment, and the writes that bring the kernel to them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ipnetwork::IpNetwork;
use remuda_api::assignment::BlockSet;
use remuda_api::block::SetHits;

use crate::shelf::Shelf;

/// By ID.
pub type BlockSets = Shelf<String, BlockSet>;

/// A network with its expiry in Unix milliseconds, where 0 is never. `None` removes it.
pub type Change = (IpNetwork, Option<u64>);

/// Sorts after every other expiry.
const NEVER: u64 = u64::MAX;

/// The queues of writes, in the order in which they are due.
#[derive(Clone, Copy)]
enum Queue {
    /// These do not wait for the import of a list.
    SingleAdditions,
    ListAdditions,
    /// Last, so that a client stays blocked while one network replaces another.
    Removals,
}

/// Which networks the kernel must have, and which of them have yet to be written.
#[derive(Default)]
pub struct BlockTable {
    sets: BlockSets,
    /// The sets that are counted in `networks`, by expiry and ID.
    live: BTreeMap<(u64, String), Arc<BlockSet>>,
    /// The number of sets that contain a network with an expiry.
    networks: BTreeMap<(IpNetwork, u64), u32>,
    /// By [`Queue`]. A network is in at most one.
    pending: [BTreeSet<IpNetwork>; 3],
}

impl BlockTable {
    /// Whether [`BlockTable::follow`] would queue nothing.
    pub fn is_current(&self, sets: &BlockSets, now_ms: u64) -> bool {
        self.sets == *sets && self.live.keys().next().is_none_or(|(expires_ms, _)| *expires_ms > now_ms)
    }

    /// Queues the writes for the sets that have changed or expired.
    pub fn follow(&mut self, sets: &BlockSets, now_ms: u64) {
        let before = std::mem::replace(&mut self.sets, sets.clone());
        // The expiry that each network had, and the queue for an addition of it.
        let mut touched = BTreeMap::new();
        for id in sets.difference(&before) {
            if let Some(old) = before.get(id).and_then(|old| self.live.remove(&(expiry(old), id.clone()))) {
                self.count(&old, -1, &mut touched);
            }
            if let Some(new) = sets.get_shared(id).filter(|new| expiry(new) > now_ms) {
                self.live.insert((expiry(new), id.clone()), new.clone());
                self.count(new, 1, &mut touched);
            }
        }
        while let Some(expired) = self.live.first_entry().filter(|first| first.key().0 <= now_ms) {
            let set = expired.remove();
            self.count(&set, -1, &mut touched);
        }
        for (network, (was, queue)) in touched {
            let is = self.expires_ms(network);
            if is != was {
                self.written(&[(network, is)]);
                self.pending[if is.is_some() { queue } else { Queue::Removals } as usize].insert(network);
            }
        }
    }

    fn count(&mut self, set: &BlockSet, step: i32, touched: &mut BTreeMap<IpNetwork, (Option<u64>, Queue)>) {
        let queue = if set.networks().nth(1).is_none() { Queue::SingleAdditions } else { Queue::ListAdditions };
        for network in set.networks() {
            touched.entry(network).or_insert_with(|| (self.expires_ms(network), queue));
            let key = (network, expiry(set));
            match self.networks.get(&key).map_or(0, |count| *count).saturating_add_signed(step) {
                0 => self.networks.remove(&key),
                count => self.networks.insert(key, count),
            };
        }
    }

    /// The latest expiry among the sets that contain it, as in a [`Change`].
    fn expires_ms(&self, network: IpNetwork) -> Option<u64> {
        let ((_, latest), _) = self.networks.range((network, 0)..=(network, NEVER)).next_back()?;
        Some(if *latest == NEVER { 0 } else { *latest })
    }

    /// Queues the removal of those networks of the kernel that are in no set.
    pub fn adopt(&mut self, in_kernel: Vec<IpNetwork>) {
        for network in in_kernel {
            if self.expires_ms(network).is_none() {
                self.pending[Queue::Removals as usize].insert(network);
            }
        }
    }

    /// The next writes, at most `max`. They stay due until they are passed to [`BlockTable::written`].
    pub fn due(&self, max: usize) -> Vec<Change> {
        self.pending.iter().flatten().take(max).map(|network| (*network, self.expires_ms(*network))).collect()
    }

    /// As [`BlockTable::due`], but without the additions.
    pub fn due_removals(&self, max: usize) -> Vec<Change> {
        self.pending[Queue::Removals as usize].iter().take(max).map(|network| (*network, None)).collect()
    }

    pub fn written(&mut self, changes: &[Change]) {
        for queue in &mut self.pending {
            changes.iter().for_each(|(network, _)| _ = queue.remove(network));
        }
    }
}

fn expiry(set: &BlockSet) -> u64 {
    if set.expires_ms == 0 { NEVER } else { set.expires_ms }
}

/// The sums of the kernel's hit counts for the sets that have any. A network in several sets counts for each.
pub fn hits_by_set(sets: &BlockSets, hits: Vec<(IpNetwork, u64)>) -> Vec<SetHits> {
    let hits: HashMap<IpNetwork, u64> = hits.into_iter().collect();
    let sum = |set: &BlockSet| SetHits::new(set.id.clone(), set.networks().filter_map(|one| hits.get(&one)).sum());
    sets.values().map(sum).filter(|set| set.hits > 0).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use remuda_api::assignment::Assignment;

    use super::*;
    use crate::desired::fixtures::two_hosts;
    use crate::told::Told;

    fn net(n: u8) -> IpNetwork {
        std::net::IpAddr::from([192, 0, 2, n]).into()
    }

    fn set(id: &str, networks: &[u8], expires_ms: u64) -> BlockSet {
        BlockSet::new(id, networks.iter().map(|n| net(*n)), expires_ms)
    }

    fn sets<const N: usize>(sets: [BlockSet; N]) -> BlockSets {
        sets.into_iter().map(|set| (set.id.clone(), set)).collect()
    }

    fn writes(table: &mut BlockTable, sets: &BlockSets, now_ms: u64) -> Vec<Change> {
        table.follow(sets, now_ms);
        let due = table.due(usize::MAX);
        table.written(&due);
        due
    }

    #[test]
    fn a_network_in_several_sets_has_the_latest_expiry_until_all_have_expired() {
        let mut table = BlockTable::default();
        let mut sets = sets([set("a", &[1], 100), set("b", &[1], 200), set("list", &[1, 2], 0), set("old", &[3], 5)]);
        assert_eq!(writes(&mut table, &sets, 10), [(net(1), Some(0)), (net(2), Some(0))]);
        sets.remove(&"list".to_owned());
        assert_eq!(writes(&mut table, &sets, 10), [(net(1), Some(200)), (net(2), None)]);
        assert_eq!(writes(&mut table, &sets, 100), []);
        assert!(table.is_current(&sets, 199) && !table.is_current(&sets, 200));
        assert_eq!(writes(&mut table, &sets, 200), [(net(1), None)]);
    }

    #[test]
    fn only_differences_are_written_with_single_blocks_first_and_removals_last() {
        let mut table = BlockTable::default();
        writes(&mut table, &sets([set("list", &[1, 2, 3], 0)]), 0);
        table.follow(&sets([set("list", &[2, 3, 4], 0), set("one", &[9], 7)]), 0);
        assert_eq!(table.due(9), [(net(9), Some(7)), (net(4), Some(0)), (net(1), None)]);
        assert_eq!((table.due(1), table.due_removals(9)), (vec![(net(9), Some(7))], vec![(net(1), None)]));
    }

    #[test]
    fn adoption_removes_only_what_is_in_no_set() {
        let mut table = BlockTable::default();
        table.follow(&sets([set("a", &[1], 0)]), 0);
        table.adopt(vec![net(1), net(2)]);
        assert_eq!(table.due(9), [(net(1), Some(0)), (net(2), None)]);
    }

    #[test]
    fn hits_count_for_every_set_with_the_network() {
        let sets = sets([set("a", &[1], 0), set("b", &[3], 0), set("list", &[1, 2], 0)]);
        let hits = hits_by_set(&sets, vec![(net(1), 5), (net(2), 2), (net(9), 1)]);
        assert_eq!(hits, [SetHits::new("a".into(), 5), SetHits::new("list".into(), 7)]);
    }

    #[test]
    fn a_delta_of_blocks_changes_nothing_else_of_the_assignment() {
        let first = Assignment { block_sets: vec![set("a", &[1], 0), set("b", &[2], 0)], ..two_hosts() };
        let second = Assignment { block_sets: vec![set("b", &[2], 9), set("c", &[3], 0)], ..two_hosts() };
        let before = Told::from(first.clone());
        let after = before.after(first.delta_to(&second)).expect("it chains");
        assert_eq!(after.assignment(), second);
        assert!(Arc::ptr_eq(before.rest(), after.rest()) && after.rest().block_sets.is_empty());
    }

    proptest! {
        #[test]
        fn the_kernel_ends_with_the_unexpired_networks_however_the_writes_are_sliced(
            steps in vec((0..4_u8, vec(0..6_u8, 0..4), 0..40_u64, 0..3_usize), 1..30),
        ) {
            let (mut table, mut sets, mut kernel) = (BlockTable::default(), BlockSets::new(), BTreeMap::new());
            let last_ms = steps.len() as u64;
            for (now_ms, (id, networks, expires_ms, slice)) in (1..).zip(steps) {
                match networks.is_empty() {
                    true => sets.remove(&id.to_string()),
                    false => sets.insert(id.to_string(), set(&id.to_string(), &networks, expires_ms)),
                };
                table.follow(&sets, now_ms);
                let due = table.due(if now_ms == last_ms { usize::MAX } else { slice });
                table.written(&due);
                kernel.extend(due);
            }
            for network in (0..6).map(net) {
                let with_it = sets.values().filter(|set| set.networks().any(|one| one == network));
                let latest = with_it.filter(|set| expiry(set) > last_ms).max_by_key(|set| expiry(set));
                prop_assert_eq!(kernel.get(&network).copied().flatten(), latest.map(|set| set.expires_ms));
            }
        }
    }
}
