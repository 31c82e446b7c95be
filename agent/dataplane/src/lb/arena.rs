//! Free parts of an array map: lists and rings lie back to back, and a region is reused only after a grace time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// A program that has read a frontend's old value may still read its old region: microseconds later, not seconds.
const GRACE: Duration = Duration::from_secs(1);

/// Which parts of an array of `capacity` elements are taken.
#[derive(Debug, Default)]
pub(crate) struct Arena {
    /// First element -> elements; regions that rest included.
    taken: BTreeMap<u32, u32>,
    /// First element -> elements; gaps that touch are one.
    gaps: BTreeMap<u32, u32>,
    /// (elements, first element) of every gap: the smallest that fits is found without a search through all.
    by_len: BTreeSet<(u32, u32)>,
    /// Given back then, oldest first.
    resting: VecDeque<(Instant, u32)>,
    /// The number of references to each region that is in use, by its first element.
    references: BTreeMap<u32, u32>,
}

impl Arena {
    pub(crate) fn new(capacity: u32) -> Arena {
        let mut arena = Arena::default();
        arena.add_gap(0, capacity);
        arena
    }

    /// Marks a region that a previous agent allocated, or adds a reference if it is already marked. Returns false if it
    /// overlaps another region or exceeds the array; its frontend must then be written again.
    pub(crate) fn adopt(&mut self, base: u32, len: u32) -> bool {
        if len == 0 || (self.taken.get(&base) == Some(&len) && self.share(base)) {
            return true;
        }
        let gap = self.gaps.range(..=base).next_back().map(|(start, gap_len)| (*start, *gap_len));
        let Some((start, gap_len)) =
            gap.filter(|(start, gap_len)| u64::from(base) + u64::from(len) <= u64::from(*start) + u64::from(*gap_len))
        else {
            return false;
        };
        self.remove_gap(start, gap_len);
        self.add_gap(start, base - start);
        self.add_gap(base + len, start + gap_len - base - len);
        self.taken.insert(base, len);
        self.references.insert(base, 1);
        true
    }

    /// The smallest gap that is large enough; `None` when the array is full. An empty region is anywhere.
    pub(crate) fn take(&mut self, len: u32, now: Instant) -> Option<u32> {
        self.wake(now);
        if len == 0 {
            return Some(0);
        }
        let (gap_len, base) = self.by_len.range((len, 0)..).next().copied()?;
        self.remove_gap(base, gap_len);
        self.add_gap(base + len, gap_len - len);
        self.taken.insert(base, len);
        self.references.insert(base, 1);
        Some(base)
    }

    /// Adds a reference to a region. Returns false if the region is not in use.
    pub(crate) fn share(&mut self, base: u32) -> bool {
        self.references.get_mut(&base).map(|count| *count += 1).is_some()
    }

    /// The first element of each region of `len` elements that is in use.
    pub(crate) fn in_use(&self, len: u32) -> impl Iterator<Item = u32> {
        self.references.keys().copied().filter(move |base| self.taken.get(base) == Some(&len))
    }

    /// Something was given back that may not be used yet.
    pub(crate) fn has_resting(&self) -> bool {
        !self.resting.is_empty()
    }

    /// Ends every rest: no program can be reading any more what was given back so far. False: nothing rested.
    pub(crate) fn wake_all(&mut self) -> bool {
        let has_resting = self.has_resting();
        while let Some((_, base)) = self.resting.pop_front() {
            if let Some(len) = self.taken.remove(&base) {
                self.free(base, len);
            }
        }
        has_resting
    }

    /// How many elements are taken, by regions that rest too.
    pub(crate) fn taken(&self) -> u32 {
        self.taken.values().sum()
    }

    /// How many elements are in use, without the regions that were released.
    pub(crate) fn referenced(&self) -> u32 {
        self.references.keys().filter_map(|base| self.taken.get(base)).sum()
    }

    /// Drops a reference. The last one gives the region back.
    pub(crate) fn release(&mut self, base: u32, now: Instant) {
        let Some(count) = self.references.get_mut(&base) else { return };
        *count -= 1;
        if *count == 0 {
            self.references.remove(&base);
            self.resting.push_back((now, base));
        }
    }

    /// Behind the last region.
    pub(crate) fn end(&self) -> u32 {
        self.taken.last_key_value().map_or(0, |(base, len)| base + len)
    }

    /// Regions that have rested are free.
    fn wake(&mut self, now: Instant) {
        while let Some((since, base)) = self.resting.front().copied()
            && now.duration_since(since) >= GRACE
        {
            self.resting.pop_front();
            if let Some(len) = self.taken.remove(&base) {
                self.free(base, len);
            }
        }
    }

    /// Adds elements to the free ones.
    pub(crate) fn free(&mut self, mut base: u32, mut len: u32) {
        if let Some((before, before_len)) = self.gaps.range(..base).next_back().map(|(start, len)| (*start, *len))
            && before + before_len == base
        {
            self.remove_gap(before, before_len);
            (base, len) = (before, before_len + len);
        }
        if let Some(after_len) = self.gaps.get(&(base + len)).copied() {
            self.remove_gap(base + len, after_len);
            len += after_len;
        }
        self.add_gap(base, len);
    }

    fn add_gap(&mut self, base: u32, len: u32) {
        if len > 0 {
            self.gaps.insert(base, len);
            self.by_len.insert((len, base));
        }
    }

    fn remove_gap(&mut self, base: u32, len: u32) {
        self.gaps.remove(&base);
        self.by_len.remove(&(len, base));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_do_not_overlap_and_the_smallest_gap_that_fits_is_taken() {
        let now = Instant::now();
        let mut arena = Arena::new(10);
        assert!(arena.adopt(3, 2));
        assert_eq!(arena.take(3, now), Some(0));
        assert_eq!(arena.take(4, now), Some(5));
        assert_eq!(arena.take(2, now), None);
        assert_eq!(arena.take(1, now), Some(9));
    }

    #[test]
    fn a_region_given_back_rests_before_it_is_used_again() {
        let now = Instant::now();
        let mut arena = Arena::new(4);
        assert_eq!(arena.take(4, now), Some(0));
        arena.release(0, now);
        assert_eq!(arena.take(4, now + GRACE / 2), None);
        assert_eq!(arena.take(4, now + GRACE), Some(0));
    }

    #[test]
    fn neighbours_that_are_free_are_one_gap() {
        let now = Instant::now();
        let mut arena = Arena::new(6);
        let bases: Vec<_> = (0..3).filter_map(|_| arena.take(2, now)).collect();
        assert_eq!(bases, [0, 2, 4]);
        [2, 0, 4].into_iter().for_each(|base| arena.release(base, now));
        assert_eq!(arena.take(6, now + GRACE), Some(0));
    }

    #[test]
    fn a_region_outside_of_the_array_or_inside_of_another_is_not_adopted() {
        let mut arena = Arena::new(6);
        assert!(arena.adopt(2, 2) && arena.adopt(0, 0));
        assert!(!arena.adopt(3, 1) && !arena.adopt(5, 2) && !arena.adopt(7, u32::MAX));
    }

    #[test]
    fn a_region_that_rests_is_taken_at_once_when_nobody_can_be_reading_it() {
        let now = Instant::now();
        let mut arena = Arena::new(4);
        let base = arena.take(3, now).expect("room");
        arena.release(base, now);
        assert_eq!((arena.take(4, now), arena.taken()), (None, 3));
        assert!(arena.wake_all() && !arena.wake_all());
        assert_eq!((arena.take(4, now), arena.taken()), (Some(0), 4));
    }

    #[test]
    fn a_shared_region_is_freed_with_its_last_reference() {
        let now = Instant::now();
        let mut arena = Arena::new(4);
        assert!(arena.adopt(0, 4) && arena.adopt(0, 4) && arena.share(0));
        assert!(!arena.adopt(0, 3), "another length is another region");
        arena.release(0, now);
        arena.release(0, now);
        assert_eq!((arena.take(4, now + GRACE), arena.in_use(4).count()), (None, 1));
        arena.release(0, now);
        assert!(!arena.share(0) && arena.in_use(4).next().is_none());
        assert_eq!(arena.take(4, now + GRACE), Some(0));
    }
}
