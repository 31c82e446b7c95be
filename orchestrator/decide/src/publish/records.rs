//! Records of one kind, each with the generation that made it what it is.

use std::collections::BTreeMap;

/// By key. What is gone is remembered, too.
pub(super) struct Records<K, V> {
    held: BTreeMap<K, (u64, V)>,
    gone: BTreeMap<K, u64>,
}

impl<K, V> Default for Records<K, V> {
    fn default() -> Self {
        Records { held: BTreeMap::new(), gone: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, V: PartialEq> Records<K, V> {
    /// From `generation` on these are all there are; sorted by key.
    pub(super) fn follow(&mut self, generation: u64, now: impl IntoIterator<Item = (K, V)>) {
        self.follow_with(generation, now, |value, _| value);
    }

    /// From `generation` on, `now` replaces the records with these keys. All other records stay.
    pub(super) fn replace(&mut self, generation: u64, keys: Vec<K>, now: BTreeMap<K, V>) {
        for key in keys.into_iter().filter(|key| !now.contains_key(key)) {
            if self.held.remove(&key).is_some() {
                self.gone.insert(key, generation);
            }
        }
        for (key, value) in now {
            if self.held.get(&key).is_none_or(|(_, old)| *old != value) {
                self.gone.remove(&key);
                self.held.insert(key, (generation, value));
            }
        }
    }

    /// Like [`Records::follow`]; `make` says what a record is, and may take over what it was.
    pub(super) fn follow_with<S>(
        &mut self,
        generation: u64,
        now: impl IntoIterator<Item = (K, S)>,
        make: impl Fn(S, Option<&V>) -> V,
    ) {
        let mut before = std::mem::take(&mut self.held).into_iter().peekable();
        let mut held = Vec::with_capacity(before.len());
        for (key, source) in now {
            while let Some((gone, _)) = before.next_if(|(other, _)| *other < key) {
                self.gone.insert(gone, generation);
            }
            let old = before.next_if(|(other, _)| *other == key).map(|(_, old)| old);
            let value = make(source, old.as_ref().map(|(_, value)| value));
            let since = old.filter(|(_, old)| *old == value).map_or(generation, |(since, _)| since);
            if since == generation {
                self.gone.remove(&key);
            }
            held.push((key, (since, value)));
        }
        self.gone.extend(before.map(|(gone, _)| (gone, generation)));
        self.held = held.into_iter().collect();
    }

    /// Those that are new or other than they were at generation `from`.
    pub(super) fn changed(&self, from: u64) -> impl Iterator<Item = &V> {
        self.held.values().filter(move |(since, _)| *since > from).map(|(_, value)| value)
    }

    /// Keys of those that went after generation `from`.
    pub(super) fn gone(&self, from: u64) -> Vec<K> {
        self.gone.iter().filter(|(_, since)| **since > from).map(|(key, _)| key.clone()).collect()
    }

    /// How many are remembered although they are gone.
    pub(super) fn gone_count(&self) -> usize {
        self.gone.len()
    }

    pub(super) fn forget_gone(&mut self) {
        self.gone.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_generation_finds_what_changed_since() {
        let mut records = Records::default();
        records.follow(5, [(1, 'a'), (2, 'b'), (3, 'c')]);
        records.follow(6, [(1, 'a'), (3, 'd')]);
        records.follow(8, [(1, 'a'), (2, 'b'), (3, 'd')]);
        let since = |from| (records.changed(from).collect::<String>(), records.gone(from));
        assert_eq!(since(0), ("abd".into(), vec![]));
        assert_eq!(since(5), ("bd".into(), vec![]), "2 went and came back");
        assert_eq!(since(6), ("b".into(), vec![]));
        records.follow(9, [(2, 'b')]);
        assert_eq!((records.changed(8).count(), records.gone(8), records.gone(9)), (0, vec![1, 3], vec![]));
    }
}
