//! Weighted backend lists. A connection picks an entry at random, so a backend is listed as often as its weight says.

use std::collections::BTreeMap;

use remuda_api::traffic::WEIGHT_DEFAULT;

/// A weighted list has about this many entries per backend, and at least `ENTRIES_MIN`, so shares are within half a percent.
const ENTRIES_PER_BACKEND: u64 = 4;
const ENTRIES_MIN: u64 = 200;

/// Repeats the sorted `ids` by weight. `weights` has those that are not [`WEIGHT_DEFAULT`].
pub(super) fn repeat(ids: &mut Vec<u32>, weights: &BTreeMap<u32, u32>) {
    if weights.is_empty() || !ids.iter().any(|id| weights.contains_key(id)) {
        return;
    }
    let weight = |id: &u32| u64::from(weights.get(id).copied().unwrap_or(WEIGHT_DEFAULT));
    let (total, entries) =
        (ids.iter().map(weight).sum::<u64>(), ENTRIES_MIN.max(ids.len() as u64 * ENTRIES_PER_BACKEND));
    let count = |id: &u32| ((weight(id) * entries + total / 2) / total.max(1)).max(1) as usize;
    *ids = ids.iter().flat_map(|id| std::iter::repeat_n(*id, count(id))).collect();
}

#[cfg(test)]
mod eject_tests {
    use super::*;

    #[test]
    fn a_list_repeats_backends_by_weight_and_is_unchanged_without_weights() {
        let (mut ids, weights) = (vec![1, 2, 3], BTreeMap::from([(1, 30), (2, 135), (3, 135)]));
        repeat(&mut ids, &weights);
        assert_eq!([1, 2, 3].map(|id| ids.iter().filter(|other| **other == id).count()), [20, 90, 90]);
        assert!(ids.is_sorted());
        let mut others = vec![4, 5];
        repeat(&mut others, &weights);
        assert_eq!(others, [4, 5]);
    }
}
