//! A sorted map whose copy costs nothing and whose difference from an earlier copy costs what changed.
//!
//! What an agent holds (services, endpoints, backends, frontends) is much, and what changes at a time is little. Copies
//! share what is the same in both, so whoever keeps an old copy can ask what is new in the next one. Inside it is a tree of
//! which a change copies one path.
//!
//! With `imbl::OrdMap` in its place, loading 50,000 services takes a quarter longer (`cargo xtask bench updates`).

mod difference;
mod iter;
mod node;

use std::fmt;
use std::ops::Index;
use std::sync::Arc;

use self::difference::Difference;
use self::iter::Iter;
use self::node::Node;

/// Sorted by key; each key once.
pub struct Shelf<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

impl<K: Ord + Clone, V> Shelf<K, V> {
    pub fn new() -> Shelf<K, V> {
        Shelf::default()
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.get_shared(key).map(Arc::as_ref)
    }

    /// The value as both shelves may hold it: comparing two of the same is free.
    pub fn get_shared(&self, key: &K) -> Option<&Arc<V>> {
        self.root.get(key)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.get_shared(key).is_some()
    }

    /// Returns what was there before.
    pub fn insert(&mut self, key: K, value: V) -> Option<Arc<V>> {
        self.insert_shared(key, Arc::new(value))
    }

    pub fn insert_shared(&mut self, key: K, value: Arc<V>) -> Option<Arc<V>> {
        let before = node::insert(&mut self.root, key, value);
        self.len += usize::from(before.is_none());
        before
    }

    /// Returns what was there.
    pub fn remove(&mut self, key: &K) -> Option<Arc<V>> {
        // Who is not there copies nothing.
        let before = self.get_shared(key)?.clone();
        node::remove(&mut self.root, key);
        self.len -= 1;
        Some(before)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        Iter::new(&self.root).map(|(key, value)| (key, value.as_ref()))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        Iter::new(&self.root).map(|(key, _)| key)
    }

    /// Keys from `first` on.
    pub fn keys_from<'a>(&'a self, first: &K) -> impl Iterator<Item = &'a K> + use<'a, K, V> {
        Iter::from(&self.root, first).map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        Iter::new(&self.root).map(|(_, value)| value.as_ref())
    }
}

impl<K: Ord + Clone, V: PartialEq> Shelf<K, V> {
    /// Keys, in order, that are in one of both only or have another value in each.
    pub fn difference<'a>(&'a self, other: &'a Shelf<K, V>) -> impl Iterator<Item = &'a K> {
        Difference::between(&self.root, &other.root)
    }
}

impl<K, V> Clone for Shelf<K, V> {
    fn clone(&self) -> Self {
        Shelf { root: self.root.clone(), len: self.len }
    }
}

impl<K, V> Default for Shelf<K, V> {
    fn default() -> Self {
        Shelf { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Ord + Clone, V: PartialEq> PartialEq for Shelf<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.difference(other).next().is_none()
    }
}

impl<K: Ord + Clone + fmt::Debug, V: fmt::Debug> fmt::Debug for Shelf<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Ord + Clone, V> Index<&K> for Shelf<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is there")
    }
}

impl<K: Ord + Clone, V> Extend<(K, V)> for Shelf<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        entries.into_iter().for_each(|(key, value)| drop(self.insert(key, value)));
    }
}

impl<K: Ord + Clone, V> FromIterator<(K, V)> for Shelf<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let entries: Vec<_> = entries.into_iter().map(|(key, value)| (key, Arc::new(value))).collect();
        if entries.is_sorted_by(|(one, _), (other, _)| one < other) {
            return Shelf { len: entries.len(), root: Arc::new(node::of_sorted(entries)) };
        }
        let mut shelf = Shelf::new();
        entries.into_iter().for_each(|(key, value)| drop(shelf.insert_shared(key, value)));
        shelf
    }
}

impl<K: Ord + Clone, V, const N: usize> From<[(K, V); N]> for Shelf<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn many(count: u32) -> Shelf<u32, u32> {
        (0..count).map(|key| (key, key)).collect()
    }

    #[test]
    fn a_copy_stays_as_it_was_and_tells_what_changed_since() {
        let old = many(10_000);
        let mut new = old.clone();
        new.insert(5_000, 1);
        new.insert(20_000, 2);
        new.remove(&77);
        assert_eq!(old, many(10_000));
        assert_eq!(old.difference(&new).copied().collect::<Vec<_>>(), [77, 5_000, 20_000]);
    }

    #[test]
    fn a_difference_looks_only_at_what_is_beside_a_change() {
        /// Panics when it is compared: a value nobody needs to look at.
        #[derive(Debug)]
        struct Untouched;
        impl PartialEq for Untouched {
            fn eq(&self, _: &Self) -> bool {
                panic!("it was compared")
            }
        }
        let old: Shelf<u32, Untouched> = (0..10_000).map(|key| (key, Untouched)).collect();
        let mut new = old.clone();
        new.insert(20_000, Untouched);
        assert_eq!(old.difference(&new).copied().collect::<Vec<_>>(), [20_000]);
    }

    #[test]
    fn keys_from_a_key_on_begin_with_it_or_the_next() {
        let shelf: Shelf<u32, ()> = (0..1_000).map(|n| (n * 2, ())).collect();
        assert_eq!(shelf.keys_from(&999).copied().collect::<Vec<_>>()[..2], [1_000, 1_002]);
        assert_eq!(shelf.keys_from(&0).count(), 1_000);
        assert_eq!((shelf.keys_from(&1_999).count(), Shelf::<u32, ()>::new().keys_from(&0).count()), (0, 0));
    }

    proptest! {
        #[test]
        fn it_holds_what_a_map_of_the_standard_library_holds(
            steps in proptest::collection::vec((0_u32..2_000, any::<bool>(), 0_u32..3), 0..3_000),
            kept in 0_usize..3_000,
        ) {
            let (mut map, mut shelf) = (BTreeMap::new(), Shelf::new());
            let mut old = (map.clone(), shelf.clone());
            for (at, (key, is_insert, value)) in steps.into_iter().enumerate() {
                if at == kept {
                    old = (map.clone(), shelf.clone());
                }
                if is_insert {
                    prop_assert_eq!(map.insert(key, value), shelf.insert(key, value).map(|v| *v));
                } else {
                    prop_assert_eq!(map.remove(&key), shelf.remove(&key).map(|v| *v));
                }
                prop_assert_eq!(map.len(), shelf.len());
            }
            prop_assert!(map.iter().eq(shelf.iter()));
            let (old_map, old_shelf) = old;
            let keys: std::collections::BTreeSet<_> = map.keys().chain(old_map.keys()).collect();
            let changed: Vec<_> = keys.into_iter().filter(|key| map.get(key) != old_map.get(key)).collect();
            prop_assert_eq!(old_shelf.difference(&shelf).collect::<Vec<_>>(), changed);
            prop_assert!((0..2_000).all(|key| map.get(&key) == shelf.get(&key)));
        }
    }
}
