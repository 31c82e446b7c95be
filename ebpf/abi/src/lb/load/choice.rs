//! The choice of a backend, in one pass over some candidates.
//!
//! One candidate is drawn by weight. It is replaced only by a candidate of full weight with fewer open requests, so a
//! lower weight is an upper limit of a backend's share.

use super::WEIGHT_FULL;

/// The most entries of a list that one choice examines.
pub const CANDIDATES_MAX: u32 = 256;
/// A choice ends when its candidates have this much weight. More would hardly find a less busy one.
const WEIGHT_ENOUGH: u32 = 16 * WEIGHT_FULL;
/// A prime, so that the steps reach every entry of a list.
const STRIDE: u32 = 1_000_003;

/// The position of candidate number `index` in a list of `count` entries. The first is at `start`.
#[inline(always)]
pub const fn candidate(start: u32, index: u32, count: u32) -> Option<u32> {
    start.wrapping_add(index.wrapping_mul(STRIDE)).checked_rem(count)
}

/// A random hash that [`crate::frontend::ring_slot`] maps to `position` in a list of `count` entries.
#[inline(always)]
pub const fn hash_of(position: u32, count: u32, random: u32) -> Option<u32> {
    match ((position as u64) << 32 | (random | 1 << 31) as u64).checked_div(count as u64) {
        Some(hash) => Some(hash as u32),
        None => None,
    }
}

#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Choice {
    random: u32,
    total_weight: u32,
    drawn: u32,
    drawn_open: u32,
    least_busy: u32,
    least_open: u32,
    /// How many candidates have `least_open` requests.
    ties: u32,
}

impl Choice {
    /// `first` is the result if there is no candidate.
    #[inline(always)]
    pub const fn new(first: u32, random: u32) -> Choice {
        let least_open = u32::MAX;
        Choice { random, total_weight: 0, drawn: first, drawn_open: 0, least_busy: first, least_open, ties: 0 }
    }

    /// Returns whether the choice needs further candidates.
    #[inline(always)]
    pub const fn consider(&mut self, id: u32, weight: u32, open: u32) -> bool {
        self.total_weight = self.total_weight.wrapping_add(weight);
        if self.below(self.total_weight) < weight {
            (self.drawn, self.drawn_open) = (id, open);
        }
        if weight == WEIGHT_FULL && open <= self.least_open {
            self.ties = if open == self.least_open { self.ties.wrapping_add(1) } else { 1 };
            if self.below(self.ties) == 0 {
                (self.least_busy, self.least_open) = (id, open);
            }
        }
        self.total_weight < WEIGHT_ENOUGH
    }

    #[inline(always)]
    pub const fn result(&self) -> u32 {
        if self.least_open < self.drawn_open { self.least_busy } else { self.drawn }
    }

    /// A random number below `limit`.
    #[inline(always)]
    const fn below(&mut self, limit: u32) -> u32 {
        self.random = self.random.wrapping_add(0x9e37_79b9);
        let mixed = (self.random ^ self.random >> 16).wrapping_mul(0x7feb_352d);
        crate::frontend::ring_slot((mixed ^ mixed >> 15).wrapping_mul(0x846c_a68b), limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share of each candidate in percent, given its weight in percent and its open requests.
    fn shares<const N: usize>(candidates: [(u32, u32); N]) -> [u32; N] {
        let mut counts = [0; N];
        for round in 0..100_000_u32 {
            let mut choice = Choice::new(0, round.wrapping_mul(0x2545_f491));
            for (id, (percent, open)) in (0..).zip(candidates) {
                choice.consider(id, WEIGHT_FULL * percent / 100, open);
            }
            counts.iter_mut().skip(choice.result() as usize).take(1).for_each(|count| *count += 1);
        }
        counts.map(|count| (count + 500) / 1000)
    }

    #[test]
    fn a_hash_leads_back_to_its_position() {
        for (position, count) in [(0, 1), (0, 6), (5, 6), (77, 201), (131_071, 131_072)] {
            for hash in [0, u32::MAX].map(|random| hash_of(position, count, random).unwrap()) {
                assert_eq!(crate::frontend::ring_slot(hash, count), position);
            }
        }
    }

    #[test]
    fn idle_backends_get_shares_by_weight() {
        assert_eq!(shares([(100, 0), (100, 0), (40, 0), (10, 0)]), [40, 40, 16, 4]);
    }

    #[test]
    fn the_share_of_busy_backends_goes_evenly_to_the_least_busy_of_full_weight() {
        assert_eq!(shares([(100, 3), (100, 1), (100, 1), (100, 2)]), [0, 50, 50, 0]);
        assert_eq!(shares([(100, 3), (100, 1), (50, 0)]), [0, 80, 20]);
        assert_eq!(shares([(100, 0), (50, 1)]), [100, 0]);
    }
}
