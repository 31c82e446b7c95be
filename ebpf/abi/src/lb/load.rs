//! Adaptive balancing: the weights of backends, the choice among them, and the timing of their responses.
//!
//! The socket hooks, the HTTP proxy and the simulation all run this code. See docs/internals/adaptive-balancing.md.

mod choice;
mod opening;

pub use self::choice::{CANDIDATES_MAX, Choice, candidate, hash_of};
pub use self::opening::{HEAD_BYTES, Opening, Progress, Segment};
use crate::plain::plain;

/// Size of maps WEIGHTS and LOADS.
pub const LOADS_MAX: usize = 16_384;
/// Slots of map OPENINGS. A connection is timed until about this many newer ones have begun on the host.
pub const OPENING_SLOTS: u32 = 8_192;

/// In a key of map LOADS: the entry counts what this host's backend accepts from outside the fleet.
pub const LOAD_ACCEPTED: u32 = 1 << 31;
/// In the backend id that a connect hook counts: the connection belongs to map LOADS, and not to OPEN_FLOWS.
pub const COUNTED_ADAPTIVE: u32 = 1 << 31;

/// The highest weight. Only a backend that has it takes over connections from busier ones.
pub const WEIGHT_FULL: u32 = 1 << 16;

/// The value of map WEIGHTS. A backend without an entry has [`Weight::EVEN`].
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Weight {
    /// From 1 to [`WEIGHT_FULL`]. It applies before `until_tick`.
    pub current: u32,
    /// The weight without load and warm-up, which applies if the agent stops renewing `current`.
    pub resting: u32,
    /// A [`crate::flow::tick`].
    pub until_tick: u32,
    /// Connections move only among the backends of one group, so that canary shares hold.
    pub group: u32,
}
plain!(Weight = 16 / 4);

impl Weight {
    pub const EVEN: Weight = Weight::new(WEIGHT_FULL, WEIGHT_FULL, 0, 0);

    pub const fn new(current: u32, resting: u32, until_tick: u32, group: u32) -> Weight {
        Weight { current, resting, until_tick, group }
    }

    #[inline(always)]
    pub const fn at(&self, now_ns: u64) -> u32 {
        if crate::flow::tick(now_ns) < self.until_tick { self.current } else { self.resting }
    }
}

/// The value of map LOADS: what this host has seen of one backend. The totals only grow.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// The unanswered requests of two consecutive [epochs](epoch), each at its epoch modulo 2. A word has the epoch in
    /// its upper half and the count in its lower half.
    pub open: [u64; 2],
    /// The connections that were sent to the backend.
    pub begun: u64,
    /// The timed responses, and the sums of their [levels](level) and of the squares of those.
    pub timed: u64,
    pub levels: u64,
    pub squares: u64,
    /// The connections that were refused, closed without a response or answered with an HTTP 5xx status.
    pub failed: u64,
}
plain!(Load = 56 / 8);

/// Epochs last 4.3 seconds. A request counts as open in its own and the next, so long polls and lost decrements expire.
#[inline(always)]
pub const fn epoch(now_ns: u64) -> u32 {
    (now_ns >> 32) as u32
}

/// The open requests in the words of [`Load::open`].
#[inline(always)]
pub const fn open_requests(words: [u64; 2], now_ns: u64) -> u32 {
    let [first, second] = words;
    recent(first, epoch(now_ns)).wrapping_add(recent(second, epoch(now_ns)))
}

#[inline(always)]
const fn recent(word: u64, epoch: u32) -> u32 {
    // Two CPUs can both take the last request away.
    if epoch.wrapping_sub((word >> 32) as u32) < 2 && word as i32 > 0 { word as u32 } else { 0 }
}

/// Whether a word of [`Load::open`] counts a request that began in `epoch`.
#[inline(always)]
pub const fn counts(word: u64, epoch: u32) -> bool {
    (word >> 32) as u32 == epoch && word as i32 > 0
}

/// A level grows by this much when the time doubles.
pub const LEVELS_PER_DOUBLING: u32 = 256;
/// A longer wait is taken for a long poll, and is not timed.
pub const WAIT_MAX_NS: u64 = 10_000_000_000;
/// Added to each wait, so that the distance to a backend within a site does not make it look slow.
pub const WAIT_OFFSET_NS: u64 = 1_000_000;

/// The binary logarithm of a wait plus [`WAIT_OFFSET_NS`], linear between powers of two. It is never 0.
#[inline(always)]
pub const fn level(wait_ns: u64) -> u32 {
    let mut value = wait_ns.saturating_add(WAIT_OFFSET_NS);
    let (mut exponent, mut bits) = (0, 32);
    // VERIFIER: BPF cannot count leading zeros. This search has no branches.
    while bits != 0 {
        let shift = (((value >> (bits + 8)).wrapping_neg() >> 63) as u32) * bits;
        (value, exponent, bits) = (value >> shift, exponent + shift, bits / 2);
    }
    (exponent + 7) * LEVELS_PER_DOUBLING + value as u32
}

/// The inverse of [`level`].
pub const fn wait_ns(level: u32) -> u64 {
    let (exponent, fraction) = (level / LEVELS_PER_DOUBLING, level % LEVELS_PER_DOUBLING);
    let exponent = if exponent > 50 { 50 } else { exponent };
    (((LEVELS_PER_DOUBLING + fraction) as u64) << exponent >> 8).saturating_sub(WAIT_OFFSET_NS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_a_logarithm_that_can_be_inverted() {
        assert_eq!(level((1 << 24) - WAIT_OFFSET_NS), 24 * LEVELS_PER_DOUBLING);
        assert_eq!(level((3 << 29) - WAIT_OFFSET_NS), 30 * LEVELS_PER_DOUBLING + 128);
        for wait in [0, 300_000, 20_000_000, 3_000_000_000, WAIT_MAX_NS] {
            assert!(wait_ns(level(wait)).abs_diff(wait) <= (wait + WAIT_OFFSET_NS) / 256, "{wait}");
        }
    }

    #[test]
    fn open_requests_expire_after_the_next_epoch_and_weights_when_they_are_not_renewed() {
        let words = [8 << 32 | 3, 7 << 32 | 2];
        assert_eq!([8, 9, 10].map(|epoch: u64| open_requests(words, epoch << 32)), [5, 3, 0]);
        let weight = Weight::new(7, 900, 50, 0);
        assert_eq!([49, 50].map(|tick: u64| weight.at(tick << 30)), [7, 900]);
    }
}
