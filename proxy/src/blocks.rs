//! The blocked networks, for clients that the kernel cannot see because a trusted proxy names them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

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

/// An immutable snapshot. Single networks have their own table, so that one block does not sort the lists again.
#[derive(Clone, Default)]
pub(crate) struct Blocks {
    singles: Arc<Ranges>,
    lists: Arc<Ranges>,
    exempt: Arc<Ranges>,
}

/// The sets from which [`Blocks`] are built.
#[derive(Default)]
pub(crate) struct BlockSets(BTreeMap<String, (Vec<IpNetwork>, u64)>);

/// Sorted by first address, and then from the largest network to the smallest.
#[derive(Default)]
struct Ranges(Vec<Range>);

struct Range {
    network: IpNetwork,
    expires_ms: u64,
    /// The position of the nearest earlier range that contains this one.
    parent: Option<u32>,
}

impl Ranges {
    fn new(networks: impl Iterator<Item = (IpNetwork, u64)>) -> Arc<Ranges> {
        let range = |(network, expires_ms): (IpNetwork, u64)| {
            Some(Range { network: IpNetwork::new(network.network(), network.prefix()).ok()?, expires_ms, parent: None })
        };
        let mut ranges: Vec<Range> = networks.filter_map(range).collect();
        ranges.sort_unstable_by_key(|range| (range.network.ip(), range.network.prefix()));
        ranges.shrink_to_fit();
        let mut enclosing: Vec<(u32, IpNetwork)> = Vec::new();
        for (position, range) in (0..).zip(&mut ranges) {
            while enclosing.pop_if(|(_, outer)| !outer.contains(range.network.ip())).is_some() {}
            range.parent = enclosing.last().map(|(position, _)| *position);
            enclosing.push((position, range.network));
        }
        Arc::new(Ranges(ranges))
    }

    /// The expiry of each range that contains `address`. Networks nest, so these are among the last range that starts
    /// at or before it and that range's parents.
    fn expiries(&self, address: IpAddr) -> impl Iterator<Item = u64> {
        let last = self.0[..self.0.partition_point(|range| range.network.ip() <= address)].last();
        let chain = std::iter::successors(last, |range| self.0.get(range.parent? as usize));
        chain.filter(move |range| range.network.contains(address)).map(|range| range.expires_ms)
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
        let mut expiries = self.singles.expiries(client).chain(self.lists.expiries(client));
        // The unspecified address stands for an unreadable header entry, and lists of bogons contain it.
        expiries.any(|expires_ms| expires_ms == 0 || expires_ms > now_ms())
            && !client.is_unspecified()
            && self.exempt.expiries(client).next().is_none()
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
            self.0.clear();
        }
        let (mut singles_changed, mut lists_changed) = (is_complete, is_complete);
        for (id, set) in sets {
            let new_len = set.0.len();
            let old = if new_len == 0 { self.0.remove(&id) } else { self.0.insert(id, set) };
            for len in [new_len, old.map_or(0, |(networks, _)| networks.len())] {
                singles_changed |= len == 1;
                lists_changed |= len > 1;
            }
        }
        let never_expiring = |networks: Vec<IpNetwork>| Ranges::new(networks.into_iter().map(|network| (network, 0)));
        Some(Blocks {
            singles: if singles_changed { self.ranges(|len| len == 1) } else { current.singles.clone() },
            lists: if lists_changed { self.ranges(|len| len > 1) } else { current.lists.clone() },
            exempt: exempt.map_or_else(|| current.exempt.clone(), never_expiring),
        })
    }

    fn ranges(&self, has_len: fn(usize) -> bool) -> Arc<Ranges> {
        let sets = self.0.values().filter(|(networks, _)| has_len(networks.len()));
        Ranges::new(sets.flat_map(|(networks, expires_ms)| networks.iter().map(|network| (*network, *expires_ms))))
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
