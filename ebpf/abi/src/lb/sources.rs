//! The heaviest outside clients (map SOURCES), for `client_rate`, fair admission and `remuda top --clients`.
//!
//! A client is an IPv4 address or an IPv6 /64. It has two possible entries, and a newcomer takes the one that was used less.
//! A heavy client therefore keeps its entry among any number of light ones, and no client is charged for another.
//! All CPUs write the entries without a lock, so a concurrent update can be lost.

use crate::{
    admission::{BURST_NS, admits_within},
    plain::plain,
};

/// Size of map SOURCES.
pub const SOURCE_SETS: u32 = 1 << SET_BITS;
const SET_BITS: u32 = 13;

/// Values of [`SourceKey::kind`]: the entry counts connections under `client_rate`, connections to a port whose budget is
/// short, or blocked packets.
pub const KIND_RATE: u32 = 1;
pub const KIND_BUDGET: u32 = 2;
pub const KIND_BLOCKED: u32 = 3;
/// Added to the kind of an IPv6 client.
pub const KIND_V6: u32 = 4;

const SECOND_NS: u64 = 1_000_000_000;
/// Clients are counted once a port has used this much of its burst.
const SHORT_NS: u64 = BURST_NS / 4;
/// A client that has recently asked for this much of the budget gets half of the reserve.
const HALF_RESERVE_NS: u64 = 2 * BURST_NS;

#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceKey {
    /// The IPv4 address, or [`crate::addr::Ip6::high`].
    pub client_be: u64,
    /// 0 for [`KIND_BLOCKED`].
    pub frontend_id: u32,
    /// 0 in an unused entry.
    pub kind: u32,
}

impl SourceKey {
    #[inline(always)]
    pub const fn new(client_be: u64, frontend_id: u32, kind: u32) -> SourceKey {
        SourceKey { client_be, frontend_id, kind }
    }

    /// The index of its set. The seed keeps outsiders from choosing addresses that share one.
    #[inline(always)]
    pub const fn set_index(&self, seed: u32) -> u32 {
        const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
        let rest = ((self.frontend_id as u64) << 32 | (seed ^ self.kind) as u64).wrapping_mul(ODD);
        let hash = (self.client_be ^ rest).wrapping_mul(ODD);
        ((hash ^ hash >> 32).wrapping_mul(ODD) >> (64 - SET_BITS)) as u32
    }
}

#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Source {
    pub key: SourceKey,
    /// With [`KIND_RATE`]: when the next connection is due, in ns since boot.
    due_ns: u64,
    /// Attempts that were dropped since the client took the entry.
    pub rejected: u64,
    /// Attempts, halved at each [`crate::flow::tick`].
    count: u32,
    /// The tick of the last attempt.
    pub seen_tick: u32,
}

impl Source {
    #[inline(always)]
    fn count_at(&self, tick: u32) -> u32 {
        // Another CPU's clock can be slightly ahead.
        let age = tick.saturating_sub(self.seen_tick);
        (u64::from(self.count) >> age.min(32)) as u32
    }

    /// The recent attempts per second.
    pub fn per_s(&self, now_ns: u64) -> u32 {
        // At a steady rate, the count is that of one whole tick and the elapsed part of the current one.
        let span_ns = (1 << 30) + now_ns % (1 << 30);
        ((u64::from(self.count_at(crate::flow::tick(now_ns))) * SECOND_NS + span_ns / 2) / span_ns) as u32
    }
}

/// Value of map SOURCES.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceSet(pub [Source; 2]);
plain!(SourceSet = 80 / 8);

impl SourceSet {
    /// Counts an attempt, and returns the client's entry.
    #[inline(always)]
    fn attempt(&mut self, key: SourceKey, tick: u32) -> &mut Source {
        let [a, b] = &mut self.0;
        let is_first = a.key == key || (b.key != key && a.count_at(tick) <= b.count_at(tick));
        let source = if is_first { a } else { b };
        if source.key != key {
            // VERIFIER: any past time will do. With 0, LLVM would call `memset`, for which the stack has no room.
            (source.key, source.due_ns, source.rejected, source.count) = (key, 1, 0, 0);
        }
        (source.count, source.seen_tick) = (source.count_at(tick).saturating_add(1), tick);
        source
    }

    /// Counts a packet of a blocked client.
    #[inline(always)]
    pub fn count_blocked(&mut self, key: SourceKey, tick: u32) {
        self.attempt(key, tick).rejected += 1;
    }

    /// Whether a client may open a connection, at `rate` per second with a burst of as many.
    #[inline(always)]
    pub fn is_within_rate(&mut self, key: SourceKey, now_ns: u64, rate: u32) -> bool {
        let cost_ns = crate::admission::cost_ns(rate);
        let source = self.attempt(key, crate::flow::tick(now_ns));
        let is_admitted = admits_within(&mut source.due_ns, now_ns, cost_ns, SECOND_NS - u64::from(cost_ns));
        source.rejected += u64::from(!is_admitted);
        is_admitted
    }

    /// [`crate::admission::admits`] for a port's budget `due_ns`, with a reserve of a second burst. The less a client has
    /// asked for, the more of the reserve it may use, so the heaviest clients are rejected first.
    #[inline(always)]
    pub fn admits_fairly(&mut self, key: SourceKey, due_ns: &mut u64, now_ns: u64, cost_ns: u32) -> bool {
        if *due_ns <= now_ns.wrapping_add(SHORT_NS) {
            return admits_within(due_ns, now_ns, cost_ns, BURST_NS);
        }
        let source = self.attempt(key, crate::flow::tick(now_ns));
        let asked_ns = u64::from(source.count) * u64::from(cost_ns);
        let reserve_ns = (BURST_NS * HALF_RESERVE_NS).checked_div(HALF_RESERVE_NS + asked_ns).unwrap_or(0);
        let is_admitted = admits_within(due_ns, now_ns, cost_ns, BURST_NS + reserve_ns);
        source.rejected += u64::from(!is_admitted);
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    extern crate std;

    use super::*;
    use crate::admission::cost_ns;
    use std::{vec, vec::Vec};

    const START_NS: u64 = 1000 * SECOND_NS;
    const SECONDS: u64 = 10;

    /// Runs groups of clients, each with its number of addresses and its total rate, and returns the admitted attempts.
    fn run(groups: &[(u64, u64)], mut admits: impl FnMut(&mut SourceSet, SourceKey, u64) -> bool) -> Vec<u64> {
        let mut attempts = Vec::new();
        for (group, (addresses, rate)) in groups.iter().enumerate() {
            let client = |n| (group as u64) << 32 | (n % addresses);
            attempts.extend((0..rate * SECONDS).map(|n| (START_NS + n * SECOND_NS / rate, group, client(n))));
        }
        attempts.sort_unstable();
        let (mut sets, mut admitted) = (vec![SourceSet::default(); SOURCE_SETS as usize], vec![0; groups.len()]);
        for (now_ns, group, client) in attempts {
            let key = SourceKey::new(client, 7, KIND_RATE);
            let set = sets.get_mut(key.set_index(1) as usize).unwrap();
            *admitted.get_mut(group).unwrap() += u64::from(admits(set, key, now_ns));
        }
        admitted
    }

    #[test]
    fn the_heaviest_clients_lose_first_and_the_budget_holds() {
        let mut due_ns = 0;
        let groups = [(1, 10_000), (1, 300), (50, 400)];
        let admitted = run(&groups, |set, key, now_ns| set.admits_fairly(key, &mut due_ns, now_ns, cost_ns(1000)));
        let [heavy, medium, light] = admitted[..] else { panic!() };
        assert_eq!((medium, light), (300 * SECONDS, 400 * SECONDS));
        assert!((300 * SECONDS..=300 * SECONDS + 500).contains(&heavy), "{heavy}");
    }

    #[test]
    fn a_client_keeps_its_rate_among_a_million_others_which_lose_nothing() {
        let admitted = run(&[(1, 1000), (u64::MAX, 100_000)], |set, key, now_ns| set.is_within_rate(key, now_ns, 10));
        let [limited, others] = admitted[..] else { panic!() };
        assert_eq!(others, 100_000 * SECONDS);
        assert!((10 * SECONDS..=10 * SECONDS + 11).contains(&limited), "{limited}");
    }

    #[test]
    fn a_steady_rate_is_read_back() {
        let (mut set, key) = (SourceSet::default(), SourceKey::new(1, 0, KIND_BLOCKED));
        for now_ns in (0..20_000).map(|n| START_NS + n * SECOND_NS / 1000) {
            set.count_blocked(key, crate::flow::tick(now_ns));
        }
        let [source, _] = set.0;
        assert!((990..=1010).contains(&source.per_s(START_NS + 20 * SECOND_NS)) && source.rejected == 20_000);
        assert_eq!(source.per_s(START_NS + 60 * SECOND_NS), 0);
    }
}
