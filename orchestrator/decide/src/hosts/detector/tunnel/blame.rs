//! Decides which hosts are at fault when paths between pairs of hosts fail.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use remuda_api::tunnel::Cause;

use super::pair::{Failure, Pair};
use crate::hosts::detector::brake;

/// For each host, the paths to the peers that it probes. Dead hosts are left out on both sides.
pub(super) type Paths = BTreeMap<u32, BTreeMap<u32, Pair>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Most of its peers cannot reach it. It is taken out of service.
    Blamed,
    /// The same, but so many hosts are affected that all stay in service.
    Held,
    /// A path to a host that is not at fault either does not work.
    Affected,
}

impl Role {
    pub(super) fn is_milder_than(self, other: Role) -> bool {
        self == Role::Affected && other != Role::Affected
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) role: Role,
    pub(super) peers: Vec<u32>,
    /// The failure with the most specific cause.
    pub(super) failure: Failure,
}

/// `tie_break` orders hosts against which the evidence is equal. The greatest is blamed first.
pub(super) fn verdicts<T: Ord>(paths: &Paths, hosts: usize, tie_break: impl Fn(u32) -> T) -> BTreeMap<u32, Verdict> {
    let blamed = blamed(paths, tie_break);
    let role_at_fault = if brake::is_mass_failure(blamed.len(), hosts) { Role::Held } else { Role::Blamed };
    let verdict = |(node_id, own): (&u32, &BTreeMap<u32, Pair>)| {
        let role = if blamed.contains(node_id) { role_at_fault } else { Role::Affected };
        let unexplained = || failures(own).filter(|(peer, _)| role != Role::Affected || !blamed.contains(peer));
        let (_, failure) = unexplained().max_by_key(|(_, failure)| failure.cause)?;
        let peers = unexplained().map(|(peer, _)| peer).collect();
        Some((*node_id, Verdict { role, peers, failure: failure.clone() }))
    };
    paths.iter().filter_map(verdict).collect()
}

/// Goes through the hosts from the strongest evidence down. A failure that a blamed host explains does not count
/// against the other end. Of two hosts that have only each other, exactly one is therefore blamed.
fn blamed<T: Ord>(paths: &Paths, tie_break: impl Fn(u32) -> T) -> BTreeSet<u32> {
    let mut suspects: Vec<_> = paths.iter().filter(|(_, own)| failures(own).count() * 2 > own.len()).collect();
    suspects.sort_by_cached_key(|(node_id, own)| {
        let is_translated = failures(own).any(|(_, failure)| failure.cause == Cause::Nat && failure.peer == **node_id);
        let receives_nothing = failures(own).any(|(_, failure)| failure.is_one_way && failure.observer == **node_id);
        let percent_failed = failures(own).count() * 100 / own.len();
        Reverse((percent_failed, is_translated, receives_nothing, tie_break(**node_id)))
    });
    let mut blamed = BTreeSet::new();
    for (node_id, own) in suspects {
        let is_isolated = own.len() > 1 && failures(own).count() == own.len();
        let peers = own.keys().filter(|peer| !blamed.contains(*peer)).count();
        let failed = failures(own).filter(|(peer, _)| !blamed.contains(peer)).count();
        if is_isolated || failed * 2 > peers {
            blamed.insert(*node_id);
        }
    }
    blamed
}

fn failures(own: &BTreeMap<u32, Pair>) -> impl Iterator<Item = (u32, &Failure)> {
    own.iter().filter_map(|(peer, pair)| match pair {
        Pair::Failed(failure) => Some((*peer, failure)),
        Pair::Unknown | Pair::Works => None,
    })
}
