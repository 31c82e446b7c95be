//! A sorted map that its clones share until one of them is changed.

use std::any::Any;
use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use super::Version;

/// Copying a state therefore copies no table, and an unchanged table is recognised without reading it.
///
/// Each mutable access counts as a change, so check whether there is anything to change first.
pub struct Map<K, V>(Arc<Shared<K, V>>);

struct Shared<K, V> {
    entries: BTreeMap<K, V>,
    index: OnceLock<Arc<dyn Any + Send + Sync>>,
}

impl<K: Clone, V: Clone> Clone for Shared<K, V> {
    fn clone(&self) -> Self {
        Shared { entries: self.entries.clone(), index: OnceLock::new() }
    }
}

impl<K: Ord + Clone + Send + Sync + 'static, V: Clone + Send + Sync + 'static> Map<K, V> {
    pub fn version(&self) -> Version {
        Version::of(&self.0)
    }

    /// Like [`BTreeMap::retain`], but no change if every entry is kept.
    pub fn retain(&mut self, keep: impl Fn(&K, &V) -> bool) {
        if !self.iter().all(|(key, value)| keep(key, value)) {
            self.deref_mut().retain(|key, value| keep(key, value));
        }
    }
}

impl<K, V> Map<K, V> {
    /// An index of the entries, which is built at the first call after a change. A map has one type of index.
    pub(crate) fn index<T: Any + Send + Sync>(&self, build: fn(&BTreeMap<K, V>) -> T) -> &T {
        let index = self.0.index.get_or_init(|| Arc::new(build(self)));
        index.downcast_ref().expect("a map has one type of index")
    }
}

/// A key, with its record in the old map and in the new one.
pub type Difference<'a, K, V> = (&'a K, Option<&'a Arc<V>>, Option<&'a Arc<V>>);

impl<K: Ord, V> Map<K, Arc<V>> {
    /// The records that this map does not share with `old`, in key order. Records are compared by address only.
    pub fn differences<'a>(&'a self, old: &'a Self) -> Vec<Difference<'a, K, V>> {
        let mut differences = Vec::new();
        if Arc::ptr_eq(&self.0, &old.0) {
            return differences;
        }
        let (mut old, mut new) = (old.iter().peekable(), self.iter().peekable());
        loop {
            let order = match (old.peek(), new.peek()) {
                (Some((before, _)), Some((after, _))) => before.cmp(after),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            let (before, after) = (old.next_if(|_| order.is_le()), new.next_if(|_| order.is_ge()));
            let Some((key, _)) = before.or(after) else { return differences };
            let (before, after) = (before.map(|entry| entry.1), after.map(|entry| entry.1));
            if before.map(Arc::as_ptr) != after.map(Arc::as_ptr) {
                differences.push((key, before, after));
            }
        }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.entries.fmt(f)
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Map<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.0.entries == other.0.entries
    }
}

impl<K: Eq, V: Eq> Eq for Map<K, V> {}

impl<K, V> Clone for Map<K, V> {
    fn clone(&self) -> Self {
        Map(self.0.clone())
    }
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        BTreeMap::new().into()
    }
}

impl<K, V> Deref for Map<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &BTreeMap<K, V> {
        &self.0.entries
    }
}

impl<K: Clone, V: Clone> DerefMut for Map<K, V> {
    fn deref_mut(&mut self) -> &mut BTreeMap<K, V> {
        let shared = Arc::make_mut(&mut self.0);
        shared.index.take();
        &mut shared.entries
    }
}

impl<K, V> From<BTreeMap<K, V>> for Map<K, V> {
    fn from(entries: BTreeMap<K, V>) -> Self {
        Map(Arc::new(Shared { entries, index: OnceLock::new() }))
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for Map<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        BTreeMap::from_iter(entries).into()
    }
}

impl<'a, K, V> IntoIterator for &'a Map<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = btree_map::Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.entries.iter()
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for Map<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_follows_the_changes_of_its_own_clone() {
        let mut map = Map::from([(1, 'a')]);
        let earlier = map.clone();
        assert_eq!(*map.index(BTreeMap::len), 1);
        for (key, count) in [(2, 2), (3, 3)] {
            map.insert(key, 'b');
            assert_eq!((*map.index(BTreeMap::len), *earlier.index(BTreeMap::len)), (count, 1));
        }
    }

    #[test]
    fn differences_are_added_removed_replaced_and_moved_records() {
        let old: Map<u32, Arc<char>> = [(1, 'a'), (2, 'b'), (3, 'c'), (5, 'e'), (9, 'z')]
            .into_iter()
            .map(|(key, letter)| (key, Arc::new(letter)))
            .collect();
        let mut new = old.clone();
        assert_eq!(new.differences(&old), []);
        let moved = new.remove(&3).unwrap();
        new.remove(&9);
        new.extend([(0, Arc::new('0')), (2, Arc::new('b')), (4, moved)]);
        let letter = |record: Option<&Arc<char>>| record.map_or('-', |letter| **letter);
        let found: Vec<_> = new.differences(&old).into_iter().map(|(key, a, b)| (*key, letter(a), letter(b))).collect();
        assert_eq!(found, [(0, '-', '0'), (2, 'b', 'b'), (3, 'c', '-'), (4, '-', 'c'), (9, 'z', '-')]);
    }
}
