//! The blocked networks, for clients that the kernel cannot see because a trusted proxy names them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ipnetwork::IpNetwork;
use remuda_sys::clock::now_ms;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// A change of the blocked networks, which come in named sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BlockUpdate {
    /// Removes every set that this update does not list.
    pub is_complete: bool,
    /// By ID: the networks, and their expiry in Unix milliseconds or 0. A set without networks is removed.
    pub sets: BTreeMap<String, (Vec<IpNetwork>, u64)>,
    /// Replaces the networks that are never blocked.
    pub exempt: Option<Vec<IpNetwork>>,
}

/// The rejected requests and aborted transfers of blocked clients, by the ID of a set in a [`BlockUpdate`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BlockHits {
    /// Every set with hits is listed, because this is the first exchange on the connection. Later ones list only the
    /// sets whose total has changed.
    pub is_complete: bool,
    /// By ID: the total, and the part of it that this proxy has counted since the last exchange.
    pub sets: BTreeMap<String, (u64, u64)>,
}

/// An immutable snapshot. Single networks have their own table, so that one block does not sort the lists again.
#[derive(Clone, Default)]
pub(crate) struct Blocks {
    singles: Arc<Ranges>,
    lists: Arc<Ranges>,
    exempt: Arc<Ranges>,
}

/// The sets from which [`Blocks`] are built.
#[derive(Default)]
pub(crate) struct BlockSets(BTreeMap<String, Set>);

#[derive(Default)]
struct Set {
    networks: Vec<IpNetwork>,
    expires_ms: u64,
    /// The hits since the last exchange.
    new_hits: Arc<AtomicU64>,
    /// The hits until the last exchange, including those of the host's other proxies.
    total_hits: u64,
}

#[derive(Default)]
struct Ranges {
    /// Sorted by first address, and then from the largest network to the smallest.
    sorted: Vec<Range>,
    /// [`Set::new_hits`] of each set.
    counters: Vec<Arc<AtomicU64>>,
}

struct Range {
    network: IpNetwork,
    expires_ms: u64,
    /// The position of the nearest earlier range that contains this one.
    parent: Option<u32>,
    /// The position of its set's counter.
    counter: u32,
}

impl Range {
    fn is_in_force(&self, now_ms: impl Fn() -> u64) -> bool {
        self.expires_ms == 0 || self.expires_ms > now_ms()
    }
}

impl Ranges {
    fn new<'a>(sets: impl IntoIterator<Item = &'a Set>) -> Arc<Ranges> {
        let (mut ranges, mut counters) = (Vec::new(), Vec::new());
        for (counter, set) in (0..).zip(sets) {
            let networks = set.networks.iter().filter_map(|one| IpNetwork::new(one.network(), one.prefix()).ok());
            ranges.extend(networks.map(|network| Range { network, expires_ms: set.expires_ms, parent: None, counter }));
            counters.push(set.new_hits.clone());
        }
        ranges.sort_unstable_by_key(|range| (range.network.ip(), range.network.prefix()));
        ranges.shrink_to_fit();
        let mut enclosing: Vec<(u32, IpNetwork)> = Vec::new();
        for (position, range) in (0..).zip(&mut ranges) {
            while enclosing.pop_if(|(_, outer)| !outer.contains(range.network.ip())).is_some() {}
            range.parent = enclosing.last().map(|(position, _)| *position);
            enclosing.push((position, range.network));
        }
        Arc::new(Ranges { sorted: ranges, counters })
    }

    /// The ranges that contain `address`. Networks nest, so these are among the last range that starts at or before it
    /// and that range's parents.
    fn containing(&self, address: IpAddr) -> impl Iterator<Item = &Range> {
        let last = self.sorted[..self.sorted.partition_point(|range| range.network.ip() <= address)].last();
        let chain = std::iter::successors(last, |range| self.sorted.get(range.parent? as usize));
        chain.filter(move |range| range.network.contains(address))
    }
}

impl Blocks {
    /// Reads the clock only for an address in a block that expires.
    pub(crate) fn contains(&self, client: IpAddr) -> bool {
        self.contains_at(client, now_ms)
    }

    pub(crate) fn contains_any(&self, clients: &NamedClients) -> bool {
        clients.iter().flatten().any(|client| self.contains(*client))
    }

    fn contains_at(&self, client: IpAddr, now_ms: impl Fn() -> u64) -> bool {
        let mut ranges = self.singles.containing(client).chain(self.lists.containing(client));
        // The unspecified address stands for an unreadable header entry, and lists of bogons contain it.
        ranges.any(|range| range.is_in_force(&now_ms))
            && !client.is_unspecified()
            && self.exempt.containing(client).next().is_none()
    }

    /// Counts a hit for each set with the most specific network that blocks `client`, as the dataplane does.
    pub(crate) fn count_hit(&self, client: IpAddr, now_ms: u64) {
        let matches = || {
            [&self.singles, &self.lists].into_iter().flat_map(move |table| {
                let in_force = table.containing(client).filter(move |range| range.is_in_force(|| now_ms));
                in_force.map(move |range| (range.network.prefix(), &table.counters[range.counter as usize]))
            })
        };
        let longest = matches().map(|(prefix, _)| prefix).max();
        for (_, counter) in matches().filter(|(prefix, _)| Some(*prefix) == longest) {
            counter.fetch_add(1, Relaxed);
        }
    }
}

impl BlockSets {
    /// The snapshot that follows `current`, which must be the last one returned. `None` if nothing changes.
    pub(crate) fn apply(&mut self, current: &Blocks, update: BlockUpdate) -> Option<Blocks> {
        let BlockUpdate { is_complete, sets, exempt } = update;
        if !is_complete && sets.is_empty() && exempt.is_none() {
            return None;
        }
        if is_complete {
            self.0.retain(|id, _| sets.contains_key(id));
        }
        let (mut singles_changed, mut lists_changed) = (is_complete, is_complete);
        for (id, (networks, expires_ms)) in sets {
            let old = self.0.remove(&id).unwrap_or_default();
            for len in [networks.len(), old.networks.len()] {
                singles_changed |= len == 1;
                lists_changed |= len > 1;
            }
            if !networks.is_empty() {
                self.0.insert(id, Set { networks, expires_ms, ..old });
            }
        }
        let never_expiring = |networks| Ranges::new([&Set { networks, ..Set::default() }]);
        Some(Blocks {
            singles: if singles_changed { self.ranges(|len| len == 1) } else { current.singles.clone() },
            lists: if lists_changed { self.ranges(|len| len > 1) } else { current.lists.clone() },
            exempt: exempt.map_or_else(|| current.exempt.clone(), never_expiring),
        })
    }

    fn ranges(&self, has_len: fn(usize) -> bool) -> Arc<Ranges> {
        Ranges::new(self.0.values().filter(|set| has_len(set.networks.len())))
    }

    /// Raises the totals to at least `totals`, and then adds the new hits to them.
    pub(crate) fn exchange_hits(&mut self, totals: &BTreeMap<String, u64>, is_complete: bool) -> BlockHits {
        let mut sets = BTreeMap::new();
        for (id, set) in &mut self.0 {
            let (before, new) = (set.total_hits, set.new_hits.swap(0, Relaxed));
            set.total_hits = before.max(totals.get(id).copied().unwrap_or(0)).saturating_add(new);
            if set.total_hits > before || (is_complete && before > 0) {
                sets.insert(id.clone(), (set.total_hits, new));
            }
        }
        BlockHits { is_complete, sets }
    }
}

/// The clients of a connection that a trusted proxy has named: in a PROXY protocol header, and in `X-Forwarded-For`.
pub(crate) type NamedClients = [Option<IpAddr>; 2];

/// Runs `work`, unless one of `clients` is or becomes blocked first.
pub(crate) async fn unless_blocked<T>(
    blocks: &watch::Sender<Blocks>,
    clients: NamedClients,
    work: impl Future<Output = T>,
) -> Option<T> {
    // Boxed, so that a stream of a direct client has no memory for it.
    let blocked = clients.iter().any(Option::is_some).then(|| {
        Box::pin(async move { blocks.subscribe().wait_for(|blocks| blocks.contains_any(&clients)).await.is_ok() })
    });
    let Some(blocked) = blocked else { return Some(work.await) };
    tokio::select! {
        biased;
        true = blocked => None,
        result = work => Some(result),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(sets: &[(&str, &[&str], u64)]) -> BlockUpdate {
        let parse = |networks: &[&str]| networks.iter().map(|network| network.parse().unwrap()).collect();
        let sets = sets.iter().map(|(id, networks, expires_ms)| ((*id).to_owned(), (parse(networks), *expires_ms)));
        BlockUpdate { sets: sets.collect(), ..BlockUpdate::default() }
    }

    fn has(blocks: &Blocks, address: &str, now_ms: u64) -> bool {
        blocks.contains_at(address.parse().unwrap(), || now_ms)
    }

    #[test]
    fn nested_blocks_apply_until_the_last_one_expires() {
        let sets = update(&[
            ("a", &["10.0.0.0/8"], 200),
            ("b", &["10.1.0.0/16"], 100),
            ("c", &["10.1.2.3/32"], 300),
            ("d", &["10.0.0.0/8"], 50),
            ("list", &["0.0.0.0/8", "224.0.0.0/3", "2001:db8::/32", "2001:db8:1::/48"], 0),
        ]);
        let blocks = BlockSets::default().apply(&Blocks::default(), sets).unwrap();
        for (address, now_ms, expected) in [
            ("10.1.2.4", 150, true),
            ("10.255.255.255", 199, true),
            ("10.1.2.4", 200, false),
            ("10.1.2.3", 250, true),
            ("10.1.2.3", 300, false),
            ("9.255.255.255", 0, false),
            ("11.0.0.0", 0, false),
            ("0.0.0.0", 0, false),
            ("255.255.255.255", 900, true),
            ("::1", 0, false),
            ("2001:db8:2::1", 900, true),
            ("2001:db9::", 0, false),
        ] {
            assert_eq!(has(&blocks, address, now_ms), expected, "{address} at {now_ms}");
        }
    }

    fn totals(sets: &mut BlockSets) -> serde_json::Value {
        let hits = sets.exchange_hits(&BTreeMap::new(), true).sets;
        hits.into_iter().map(|(id, (total, _))| (id, total)).collect()
    }

    #[test]
    fn a_hit_counts_for_every_set_with_the_most_specific_network_in_force() {
        let mut sets = BlockSets::default();
        let all = update(&[
            ("wide", &["10.0.0.0/8"], 0),
            ("brief", &["10.1.2.3"], 100),
            ("one", &["10.1.0.0/16"], 0),
            ("list", &["10.1.0.0/16", "2001:db8::/32"], 0),
        ]);
        let blocks = sets.apply(&Blocks::default(), all).unwrap();
        for (client, now_ms) in [("10.1.2.3", 99), ("10.1.2.3", 100), ("2001:db8::1", 0), ("192.0.2.1", 0)] {
            blocks.count_hit(client.parse().unwrap(), now_ms);
        }
        assert_eq!(totals(&mut sets), serde_json::json!({"brief": 1, "one": 1, "list": 2}));
    }

    #[test]
    fn a_set_keeps_its_hits_until_it_is_removed() {
        let (mut sets, client) = (BlockSets::default(), "192.0.2.1".parse().unwrap());
        let complete = |sets| BlockUpdate { is_complete: true, ..update(sets) };
        let mut blocks = Blocks::default();
        for (change, expected) in [
            (update(&[("a", &["192.0.2.1"], 0)]), Some(1)),
            (update(&[("a", &["192.0.2.1", "192.0.2.2"], 9)]), Some(2)),
            (complete(&[("a", &["192.0.2.1"], 0)]), Some(3)),
            (update(&[("a", &[], 0)]), None),
            (update(&[("a", &["192.0.2.1"], 0)]), Some(1)),
            (complete(&[]), None),
        ] {
            blocks = sets.apply(&blocks, change).unwrap();
            blocks.count_hit(client, 0);
            assert_eq!(totals(&mut sets)["a"].as_u64(), expected);
        }
    }

    #[test]
    fn a_single_block_does_not_rebuild_the_lists() {
        let mut sets = BlockSets::default();
        let first = sets.apply(&Blocks::default(), update(&[("list", &["192.0.2.1", "192.0.2.2"], 0)])).unwrap();
        let second = sets.apply(&first, update(&[("one", &["192.0.2.9"], 0)])).unwrap();
        assert!(Arc::ptr_eq(&first.lists, &second.lists) && has(&second, "192.0.2.9", 0));
        assert!(sets.apply(&second, BlockUpdate::default()).is_none());
        let third = sets.apply(&second, update(&[("list", &["192.0.2.2"], 0), ("one", &[], 0)])).unwrap();
        assert_eq!(["192.0.2.1", "192.0.2.2", "192.0.2.9"].map(|ip| has(&third, ip, 0)), [false, true, false]);
    }
}
