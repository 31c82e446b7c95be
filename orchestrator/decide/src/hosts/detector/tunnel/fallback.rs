//! Chooses the address family of dual-stack pairs from their probe results.
//!
//! A pair starts with IPv4. If that fails while both hosts report, it tries IPv6, and stays there for as long as IPv6
//! works. If IPv6 fails too, the pair returns to IPv4 and tries again after a delay that grows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::tunnel::Cause;
use remuda_api::tunnel::family::Family;

use super::blame::Paths;
use super::pair::{Failure, Pair};
use super::record::name;
use super::{CONFIRMATIONS, REPORT_MAX_AGE_MS};
use crate::state::{FamilyChoice, Node, State};

/// A pair leaves IPv6 after this many failed evaluations in a row. By then, a verdict on its hosts has taken effect.
const IPV6_CONFIRMATIONS: u32 = 2 * CONFIRMATIONS;
/// The delays before further attempts with IPv6. The last one repeats. An attempt can change the MTU of every container.
const RETRY_DELAYS_MS: [u64; 4] = [30_000, 120_000, 480_000, 1_800_000];
/// A failure of IPv4 stands in for the result of IPv6 for at most this long. A probe fails in half that time.
const IPV4_FAILURE_MAX_AGE_MS: u64 = 10_000;

/// Two node ids, the lower one first.
type Ends = (u32, u32);

#[derive(Default)]
pub(super) struct Fallback {
    pairs: BTreeMap<Ends, Attempt>,
    /// The changes that the last evaluation asks for.
    moves: BTreeMap<Subject, Family>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// All pairs of a host, including those that are not probed.
    Host(u32),
    Pair(Ends),
}

/// The history of one pair in its current family.
#[derive(Default)]
struct Attempt {
    is_ipv6: bool,
    /// Until this time, reports may still describe the previous family.
    settled_ms: u64,
    /// The latest known result.
    is_working: bool,
    /// Failed evaluations in a row.
    failures: u32,
    /// The latest failure of IPv4 and its time, unless the pair has worked since.
    ipv4_failure: Option<(Failure, u64)>,
    /// Attempts with IPv6 that have failed since it last worked.
    retries: usize,
    retry_ms: u64,
}

impl Attempt {
    fn follow(&mut self, is_ipv6: bool, now_ms: u64) {
        if self.is_ipv6 == is_ipv6 {
            return;
        }
        if self.is_ipv6 && !self.is_working {
            self.retry_ms = now_ms + RETRY_DELAYS_MS[self.retries.min(RETRY_DELAYS_MS.len() - 1)];
            self.retries += 1;
        }
        (self.is_ipv6, self.is_working, self.failures) = (is_ipv6, false, 0);
        self.settled_ms = now_ms + REPORT_MAX_AGE_MS;
    }

    /// Counts a result. Returns whether it must be hidden from the verdicts on hosts.
    fn count(&mut self, pair: &Pair, now_ms: u64) -> bool {
        let is_settled = now_ms >= self.settled_ms;
        // A longer header does not help on a narrow path.
        let is_failed = matches!(pair, Pair::Failed(failure) if self.is_ipv6 || failure.cause != Cause::PathMtu);
        self.failures = if is_failed && is_settled { self.failures.saturating_add(1) } else { 0 };
        if is_settled && *pair != Pair::Unknown {
            self.is_working = *pair == Pair::Works;
        }
        if self.is_ipv6 && self.is_working {
            self.retries = 0;
        }
        match pair {
            Pair::Failed(failure) if is_failed && !self.is_ipv6 => self.ipv4_failure = Some((failure.clone(), now_ms)),
            Pair::Works => self.ipv4_failure = None,
            Pair::Failed(_) | Pair::Unknown => {}
        }
        !is_settled || (is_failed && !self.is_ipv6 && now_ms >= self.retry_ms)
    }

    fn is_due(&self, now_ms: u64) -> bool {
        if self.is_ipv6 {
            self.failures >= IPV6_CONFIRMATIONS
        } else {
            self.failures >= CONFIRMATIONS && now_ms >= self.retry_ms
        }
    }
}

impl Fallback {
    /// Decides which pairs change their family. A failure that such a change may still repair becomes unknown in `paths`.
    pub(super) fn evaluate(&mut self, state: &State, paths: &mut Paths, now_ms: u64) {
        self.moves.clear();
        let dual_stack = |id: &u32| state.nodes.get(id).filter(|node| node.is_dual_stack());
        if !state.allows_ipv6_fallback() {
            self.pairs.clear();
            return;
        }
        self.pairs.retain(|(low, high), _| dual_stack(low).and(dual_stack(high)).is_some());
        let (mut hidden, mut due) = (Vec::new(), Vec::new());
        for (low, own) in paths.iter().filter_map(|(id, own)| Some((dual_stack(id)?, own))) {
            for (high, pair) in own.range(low.id..).filter_map(|(id, pair)| Some((dual_stack(id)?, pair))) {
                let (ends, is_ipv6) = ((low.id, high.id), low.chosen_family(high) == Family::Ipv6);
                let attempt = self.pairs.entry(ends).or_insert_with(|| Attempt { is_ipv6, ..Attempt::default() });
                attempt.follow(is_ipv6, now_ms);
                hidden.extend(attempt.count(pair, now_ms).then_some(ends));
                due.extend(attempt.is_due(now_ms).then_some((low, high)));
            }
        }
        for (low, high) in due {
            let to = if low.chosen_family(high) == Family::Ipv4 { Family::Ipv6 } else { Family::Ipv4 };
            let host = [high, low].into_iter().find(|node| moves_as_a_whole(state, paths, node, to));
            self.moves.insert(host.map_or(Subject::Pair((low.id, high.id)), |node| Subject::Host(node.id)), to);
        }
        for (one, other) in hidden.into_iter().flat_map(|(low, high)| [(low, high), (high, low)]) {
            paths.entry(one).or_default().insert(other, Pair::Unknown);
        }
    }

    /// The pairs that have just changed to IPv6 and have not worked since, with the failure that they had over IPv4.
    pub(super) fn unrepaired(&self, now_ms: u64) -> impl Iterator<Item = (Ends, &Failure)> {
        self.pairs.iter().filter_map(move |(ends, attempt)| {
            let (failure, at_ms) = attempt.ipv4_failure.as_ref()?;
            (attempt.is_ipv6 && now_ms <= at_ms + IPV4_FAILURE_MAX_AGE_MS).then_some((*ends, failure))
        })
    }

    pub(super) fn has_news(&self, state: &State) -> bool {
        self.moves.iter().any(|(subject, to)| is_news(state, *subject, *to))
    }

    pub(super) fn apply(&self, state: &mut State, now_ms: u64) {
        for (subject, to) in &self.moves {
            if is_news(state, *subject, *to) {
                record(state, *subject, *to, now_ms);
            }
        }
    }
}

/// Whether the fault is the host's, so that the peers that it does not probe are affected too.
fn moves_as_a_whole(state: &State, paths: &Paths, node: &Node, to: Family) -> bool {
    let (mut probed, mut failed) = (0, 0);
    for (peer, pair) in paths.get(&node.id).into_iter().flatten() {
        let Some(peer) = state.nodes.get(peer) else { continue };
        let family = peer.facts.only_family().unwrap_or_else(|| node.chosen_family(peer));
        if family != to && *pair == Pair::Works && (to == Family::Ipv6 || peer.is_dual_stack()) {
            return false;
        }
        if peer.is_dual_stack() {
            probed += 1;
            // A pair that has already changed counts as failed.
            failed += usize::from(family == to || matches!(pair, Pair::Failed(_)));
        }
    }
    match to {
        Family::Ipv6 => !node.family.prefers_ipv6 && failed >= 2 && failed * 2 > probed,
        Family::Ipv4 => node.family.prefers_ipv6,
    }
}

fn is_news(state: &State, subject: Subject, to: Family) -> bool {
    let node = |id| state.nodes.get(&id);
    match subject {
        Subject::Host(id) => node(id).is_some_and(|node| node.family.prefers_ipv6 != (to == Family::Ipv6)),
        Subject::Pair((low, high)) => {
            node(low).zip(node(high)).is_some_and(|(low, high)| low.chosen_family(high) != to)
        }
    }
}

fn record(state: &mut State, subject: Subject, to: Family, now_ms: u64) {
    let (host, peers) = match subject {
        Subject::Host(id) => {
            let choice = FamilyChoice { prefers_ipv6: to == Family::Ipv6, ..FamilyChoice::default() };
            edit(state, id, |own| *own = choice);
            let lists_it =
                |node: &&Arc<Node>| node.family.ipv6_peers.contains(&id) || node.family.ipv4_peers.contains(&id);
            for peer in state.nodes.values().filter(lists_it).map(|node| node.id).collect::<Vec<_>>() {
                edit(state, peer, |choice| unlist(choice, id));
            }
            (name(state, id), "its dual-stack peers".to_owned())
        }
        Subject::Pair((low, high)) => {
            edit(state, low, |choice| unlist(choice, high));
            if is_news(state, subject, to) {
                edit(state, low, |choice| _ = listed(choice, to).insert(high));
            }
            (name(state, low), name(state, high))
        }
    };
    let change = match to {
        Family::Ipv6 => "IPv4, so it now uses IPv6",
        Family::Ipv4 => "IPv6, so it uses IPv4 again",
    };
    let message = format!("the tunnel between {host} and {peers} does not work over {change}");
    state.record(now_ms, EventKind::TunnelFamilyChanged, host, message);
}

fn listed(choice: &mut FamilyChoice, family: Family) -> &mut BTreeSet<u32> {
    match family {
        Family::Ipv4 => &mut choice.ipv4_peers,
        Family::Ipv6 => &mut choice.ipv6_peers,
    }
}

fn unlist(choice: &mut FamilyChoice, peer: u32) {
    choice.ipv4_peers.remove(&peer);
    choice.ipv6_peers.remove(&peer);
}

fn edit(state: &mut State, node_id: u32, change: impl FnOnce(&mut FamilyChoice)) {
    if let Some(node) = state.nodes.get_mut(&node_id) {
        change(&mut Arc::make_mut(node).family);
    }
}

/// Returns all dual-stack pairs to IPv4. Those for which it still fails change to IPv6 again within seconds.
pub fn reset_families(state: &mut State, now_ms: u64) {
    let moved: Vec<u32> = state.nodes.values().filter(|node| !node.family.is_unused()).map(|node| node.id).collect();
    for node_id in &moved {
        edit(state, *node_id, |choice| *choice = FamilyChoice::default());
    }
    if !moved.is_empty() {
        state.record(now_ms, EventKind::TunnelFamilyChanged, "fleet", "all dual-stack hosts use IPv4 again");
    }
}
