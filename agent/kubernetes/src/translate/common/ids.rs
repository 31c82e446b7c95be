//! Allocates the IDs that only this node uses.
//!
//! An ID starts from a hash of what it identifies, so a restarted agent arrives at the same one unless two collide.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::net::SocketAddrV4;
use std::ops::RangeInclusive;

use remuda_abi::frontend::BACKEND_ID_MAX;
use siphasher::sip::SipHasher13;

/// The host ports of pods use the IDs above.
const BACKEND_IDS: RangeInclusive<u32> = 1..=BACKEND_ID_MAX - 1024;
/// Endpoint IDs above those of backends, and below those that are derived from an address.
const POD_IDS: RangeInclusive<u32> = BACKEND_ID_MAX + 1..=(1 << 23) - 1;
/// Services, their frontends and their groups of backends.
const SERVICE_IDS: RangeInclusive<u32> = 1..=(1 << 29) - 1;
/// A service's ID is also its policy identity, so the two ranges must not overlap.
const IDENTITY_IDS: RangeInclusive<u32> = 1 << 29..=(1 << 30) - 1;
/// A pod's endpoint has its own ID plus this as its `service_id`, so that a change to it touches no other endpoint.
pub(crate) const POD_SERVICE: u32 = 1 << 30;
/// A released ID is not reused until this many others have been released. The maps may still refer to it.
const RESTING_MAX: usize = 4096;

pub(crate) fn digest(value: &impl Hash) -> u64 {
    let mut hasher = SipHasher13::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A digest that is the same in every build and on every architecture. Nodes must agree on it.
pub(crate) fn shared_digest(text: &str) -> u64 {
    SipHasher13::new().hash(text.as_bytes())
}

pub(crate) struct Pool {
    range: RangeInclusive<u32>,
    used: HashSet<u32>,
    resting: VecDeque<u32>,
    /// The IDs that the previous agent left in the maps. Each is reserved for the address that it has there.
    inherited: BTreeSet<(SocketAddrV4, u32)>,
}

impl Pool {
    fn new(range: RangeInclusive<u32>) -> Pool {
        Pool { range, used: HashSet::new(), resting: VecDeque::new(), inherited: BTreeSet::new() }
    }

    pub(crate) fn for_backends(inherited: impl Iterator<Item = (SocketAddrV4, u32)>) -> Pool {
        let inherited: BTreeSet<_> = inherited.filter(|(_, id)| BACKEND_IDS.contains(id)).collect();
        Pool { used: inherited.iter().map(|(_, id)| *id).collect(), inherited, ..Pool::new(BACKEND_IDS) }
    }

    pub(crate) fn for_pods() -> Pool {
        Pool::new(POD_IDS)
    }

    pub(crate) fn for_services() -> Pool {
        Pool::new(SERVICE_IDS)
    }

    pub(crate) fn for_identities() -> Pool {
        Pool::new(IDENTITY_IDS)
    }

    /// Returns `None` if all IDs are in use.
    pub(crate) fn take(&mut self, digest: u64, address: Option<SocketAddrV4>) -> Option<u32> {
        let (first, count) = (*self.range.start(), self.range.end() - self.range.start() + 1);
        let offset = (digest % u64::from(count)) as u32;
        let inherited =
            address.into_iter().flat_map(|address| self.inherited.range((address, 0)..=(address, u32::MAX)));
        if let Some(entry) = inherited.min_by_key(|(_, id)| id.wrapping_sub(first + offset)).copied() {
            self.inherited.remove(&entry);
            return Some(entry.1);
        }
        if self.used.len() >= count as usize {
            return self.resting.pop_front();
        }
        (0..count).map(|step| first + (offset + step) % count).find(|id| self.used.insert(*id))
    }

    pub(crate) fn release(&mut self, id: u32) {
        self.resting.push_back(id);
        if self.resting.len() > RESTING_MAX
            && let Some(rested) = self.resting.pop_front()
        {
            self.used.remove(&rested);
        }
    }

    /// Releases the inherited IDs that no backend has claimed.
    pub(crate) fn release_inherited(&mut self) {
        for (_, id) in std::mem::take(&mut self.inherited) {
            self.release(id);
        }
    }
}

/// The IDs that one object holds, sorted by the digest of what each identifies.
#[derive(Default)]
pub(crate) struct Leases(Box<[(u64, u32)]>);

/// Collects the IDs for one translation of an object. It keeps those that the object already holds.
pub(crate) struct Renewal<'a> {
    pool: &'a mut Pool,
    old: &'a mut Leases,
    new: BTreeMap<u64, u32>,
}

impl<'a> Renewal<'a> {
    pub(crate) fn new(pool: &'a mut Pool, old: &'a mut Leases) -> Self {
        Renewal { pool, old, new: BTreeMap::new() }
    }

    pub(crate) fn id(&mut self, digest: u64, address: Option<SocketAddrV4>) -> Option<u32> {
        let held = self.old.0.binary_search_by_key(&digest, |(digest, _)| *digest).ok().map(|at| self.old.0[at].1);
        let id = held.or_else(|| self.new.get(&digest).copied()).or_else(|| self.pool.take(digest, address))?;
        self.new.insert(digest, id);
        Some(id)
    }

    /// Releases the IDs that were not requested again.
    pub(crate) fn finish(self) {
        for (_, id) in self.old.0.iter().filter(|(digest, _)| !self.new.contains_key(digest)) {
            self.pool.release(*id);
        }
        self.old.0 = self.new.into_iter().collect();
    }
}

#[cfg(test)]
mod kubernetes_source {
    use super::*;

    #[test]
    fn colliding_digests_get_different_ids_until_the_pool_is_empty() {
        let mut pool = Pool::new(5..=7);
        assert_eq!([2; 4].map(|digest| pool.take(digest, None)), [Some(7), Some(5), Some(6), None]);
        pool.release(5);
        assert_eq!([2; 2].map(|digest| pool.take(digest, None)), [Some(5), None]);
    }

    #[test]
    fn a_released_id_is_not_reused_at_once() {
        let mut pool = Pool::new(1..=9);
        let first = pool.take(3, None).unwrap();
        pool.release(first);
        assert_ne!(pool.take(3, None), Some(first));
    }

    #[test]
    fn an_inherited_id_goes_only_to_its_address() {
        let [old, new] = ["10.244.0.2:0", "10.244.0.3:0"].map(|text| text.parse::<SocketAddrV4>().unwrap());
        let mut pool = Pool::for_backends([(old, 8)].into_iter());
        assert_eq!(pool.take(7, Some(new)), Some(9));
        assert_eq!(pool.take(500, Some(old)), Some(8));
    }
}
