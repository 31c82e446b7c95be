//! Judges the tunnel from the probe results in the hosts' reports. Pure.
//!
//! A path fails only if both of its ends report so while they are ready ([`pair`]). A host that is starting, stopped,
//! overloaded, dead or too old to probe sends no such report, so its paths are unknown. [`blame`] turns failed paths
//! into verdicts on hosts, which take effect once they are stable, and [`record`] writes them into the state.
//! A path that only has a small MTU is no fault: the MTU of the fleet is lowered instead, until its [`recovery`].
//! Dual-stack hosts try the other address family before one of them is blamed ([`fallback`]).

mod blame;
mod fallback;
mod pair;
mod record;
mod recovery;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use remuda_api::resource::HostState;
use remuda_api::tunnel::{Cause, PathState, PeerPath};

use crate::state::{State, TUNNEL_MTU_MIN_IPV6_BYTES};
use blame::{Paths, Role, Verdict};
use fallback::Fallback;
pub use fallback::reset_families;
pub use pair::{Failure, Pair};
pub use record::reset_path_mtu;
use recovery::Recovery;

/// Time between evaluations: one report interval.
const INTERVAL_MS: u64 = 500;
/// A verdict takes effect after this many evaluations in a row. That is three seconds, in which hosts that have just
/// been reconnected send several more probes.
const CONFIRMATIONS: u32 = 6;
/// Older results are not used. The host has missed several reports, so it has probably not probed either.
const REPORT_MAX_AGE_MS: u64 = 1_800;
/// More paths than an agent reports.
const PATHS_MAX: usize = 16;
/// One path does not lower the MTU of the whole fleet below this. It is less than any common VPN has.
const MTU_MIN_BYTES: u32 = 1_200;

/// The latest results of each host, and when they arrived.
type Reports = BTreeMap<u32, (u64, Vec<PeerPath>)>;

#[derive(Default)]
pub struct TunnelJudge {
    reports: Reports,
    /// Each host with the peers that sent probes but did not answer its own, and have not answered since.
    unanswered: BTreeSet<(u32, u32)>,
    verdicts: BTreeMap<u32, Verdict>,
    /// For hosts whose verdict is about to change: the new role, and the number of evaluations that agree on it.
    changes: BTreeMap<u32, (Option<Role>, u32)>,
    /// The narrowest path to which the fleet's MTU can be lowered, and the MTU at which it was found.
    narrowest: Option<(Failure, u32)>,
    fallback: Fallback,
    recovery: Recovery,
    evaluated_ms: u64,
}

impl TunnelJudge {
    pub fn reported(&mut self, node_id: u32, paths: &[PeerPath], now_ms: u64) {
        let clean = |path: &PeerPath| {
            let source = path.translated_source.parse::<IpAddr>();
            PeerPath { translated_source: source.map(|ip| ip.to_string()).unwrap_or_default(), ..path.clone() }
        };
        let paths = paths.iter().take(PATHS_MAX).filter(|path| path.node_id != node_id);
        for path in paths.clone() {
            match path.state() {
                PathState::Unanswered => _ = self.unanswered.insert((node_id, path.node_id)),
                PathState::Works | PathState::Narrow => _ = self.unanswered.remove(&(node_id, path.node_id)),
                PathState::Pending | PathState::Silent => {}
            }
        }
        self.reports.insert(node_id, (now_ms, paths.map(clean).collect()));
    }

    /// What is known of the path between two hosts now, before any confirmation.
    pub fn pair(&self, state: &State, one: u32, other: u32, now_ms: u64) -> Pair {
        self.pair_at_mtu(state, [one, other], state.tunnel_mtu(), now_ms)
    }

    /// The failure that keeps most peers from reaching this host, also while the brake holds.
    pub fn fault(&self, node_id: u32) -> Option<&Failure> {
        self.verdicts.get(&node_id).filter(|verdict| verdict.role != Role::Affected).map(|verdict| &verdict.failure)
    }

    /// Evaluates the reports, unless it has just done so.
    pub fn tick(&mut self, state: &State, now_ms: u64) {
        if now_ms < self.evaluated_ms + INTERVAL_MS {
            return;
        }
        self.evaluated_ms = now_ms;
        self.reports.retain(|node_id, _| state.nodes.contains_key(node_id));
        self.unanswered.retain(|(from, to)| state.nodes.contains_key(from) && state.nodes.contains_key(to));
        self.verdicts.retain(|node_id, _| state.nodes.contains_key(node_id));
        let reports = &self.reports;
        self.recovery.evaluate(state, |node_id| current_paths(reports, state, node_id, now_ms), now_ms);
        let mut paths = self.paths(state, now_ms);
        self.narrowest = take_narrow_paths(state, &mut paths).map(|failure| (failure, state.tunnel_mtu()));
        self.fallback.evaluate(state, &mut paths, now_ms);
        self.add_failures_before_fallback(state, &mut paths, now_ms);
        let hosts = state.nodes.keys().filter(|node_id| is_alive(state, **node_id)).count();
        // Without other evidence, keep an earlier verdict, then spare the server's host, then blame the newer host.
        let found = blame::verdicts(&paths, hosts, |node_id| {
            let is_manager = state.nodes.get(&node_id).is_some_and(|node| node.facts.is_manager);
            (self.fault(node_id).is_some(), !is_manager, node_id)
        });
        self.confirm(state, &paths, found);
    }

    /// Whether [`TunnelJudge::apply`] would change the state.
    pub fn has_news(&self, state: &State) -> bool {
        let has_other_mtu = self.lower_mtu(state).is_some() || self.recovery.has_news(state);
        has_other_mtu || self.fallback.has_news(state) || self.outdated(state).next().is_some()
    }

    /// Writes the verdicts, the path MTU and the address families into the state. `now_ms` is Unix time.
    pub fn apply(&self, state: &mut State, now_ms: u64) {
        let outdated: Vec<u32> = self.outdated(state).collect();
        let held = || self.verdicts.iter().filter(|(_, verdict)| verdict.role == Role::Held);
        let was_held = |node_id| state.live.get(node_id).is_some_and(|live| live.is_tunnel_held);
        if held().next().is_some() && !state.nodes.keys().any(was_held) {
            record::brake(state, now_ms);
        }
        for node_id in outdated {
            record::verdict(state, node_id, self.verdicts.get(&node_id), now_ms);
        }
        if let Some(narrowest) = self.lower_mtu(state) {
            record::path_mtu(state, narrowest, now_ms);
        }
        self.recovery.apply(state, now_ms);
        self.fallback.apply(state, now_ms);
    }

    fn lower_mtu(&self, state: &State) -> Option<&Failure> {
        self.narrowest.as_ref().filter(|(_, found_at)| *found_at == state.tunnel_mtu()).map(|(failure, _)| failure)
    }

    fn outdated(&self, state: &State) -> impl Iterator<Item = u32> {
        let outdated = state.live.iter().filter(|(id, live)| !record::is_recorded(state, live, self.verdicts.get(id)));
        outdated.map(|(node_id, _)| *node_id)
    }

    fn pair_at_mtu(&self, state: &State, [one, other]: [u32; 2], fleet_mtu: u32, now_ms: u64) -> Pair {
        let path = |from, to| self.current_report(state, from, to, now_ms);
        pair::judge(path(one, other), path(other, one), fleet_mtu)
    }

    fn current_report(&self, state: &State, from: u32, to: u32, now_ms: u64) -> Option<&PeerPath> {
        current_paths(&self.reports, state, from, now_ms)?.iter().find(|path| path.node_id == to)
    }

    /// While both ends wait for their first result over IPv6, the tunnel is still down, so the failure of IPv4 counts.
    /// A host that already has a verdict keeps it without this, and its peers must not get one.
    fn add_failures_before_fallback(&self, state: &State, paths: &mut Paths, now_ms: u64) {
        let is_waiting = |from, to| {
            let report = self.current_report(state, from, to, now_ms);
            !self.verdicts.contains_key(&from) && report.is_some_and(|path| path.state() == PathState::Pending)
        };
        for ((low, high), failure) in self.fallback.unrepaired(now_ms) {
            // Hosts that ignore pings wait for the whole timeout even if the tunnel works.
            let ignores_pings = self.unanswered.contains(&(low, high)) && self.unanswered.contains(&(high, low));
            if !ignores_pings && is_waiting(low, high) && is_waiting(high, low) {
                paths.entry(low).or_default().insert(high, Pair::Failed(failure.clone()));
                paths.entry(high).or_default().insert(low, Pair::Failed(failure.clone()));
            }
        }
    }

    /// A path counts for both ends if either reports it. A host that has so far set up only some of its peers is
    /// then still compared with all of them.
    fn paths(&self, state: &State, now_ms: u64) -> Paths {
        let (mut all, fleet_mtu) = (Paths::new(), state.tunnel_mtu());
        for (node_id, (_, paths)) in self.reports.iter().filter(|(node_id, _)| is_alive(state, **node_id)) {
            for peer in paths.iter().map(|path| path.node_id).filter(|peer| is_alive(state, *peer)) {
                let pair = self.pair_at_mtu(state, [*node_id, peer], fleet_mtu, now_ms);
                all.entry(peer).or_default().insert(*node_id, pair.clone());
                all.entry(*node_id).or_default().insert(peer, pair);
            }
        }
        all
    }

    fn confirm(&mut self, state: &State, paths: &Paths, mut found: BTreeMap<u32, Verdict>) {
        let before = std::mem::take(&mut self.changes);
        for node_id in state.nodes.keys() {
            let (old, new) = (self.verdicts.get(node_id), found.remove(node_id));
            let is_milder = |old: &Verdict| new.as_ref().is_none_or(|new| new.role.is_milder_than(old.role));
            let is_unproven = old.is_some_and(|old| is_milder(old) && lacks_evidence(state, paths.get(node_id), old));
            if old == new.as_ref() || is_unproven {
                continue;
            }
            let role = new.as_ref().map(|verdict| verdict.role);
            let count = 1 + before.get(node_id).filter(|(held, _)| *held == role).map_or(0, |(_, count)| *count);
            match new {
                _ if count < CONFIRMATIONS => drop(self.changes.insert(*node_id, (role, count))),
                Some(verdict) => drop(self.verdicts.insert(*node_id, verdict)),
                None => drop(self.verdicts.remove(node_id)),
            }
        }
    }
}

fn current_paths<'a>(reports: &'a Reports, state: &State, node_id: u32, now_ms: u64) -> Option<&'a [PeerPath]> {
    let (at_ms, paths) = reports.get(&node_id)?;
    (now_ms <= at_ms + REPORT_MAX_AGE_MS && state.host_state(node_id) == HostState::Ready).then_some(paths)
}

fn is_alive(state: &State, node_id: u32) -> bool {
    state.nodes.contains_key(&node_id) && state.host_state(node_id) != HostState::Dead
}

/// Whether none of the paths that led to a verdict works, and some are unknown, as they are while an agent restarts.
fn lacks_evidence(state: &State, own: Option<&BTreeMap<u32, Pair>>, verdict: &Verdict) -> bool {
    let peers = || verdict.peers.iter().filter(|peer| is_alive(state, **peer));
    let pairs = || peers().map(|peer| own.and_then(|own| own.get(peer)).unwrap_or(&Pair::Unknown));
    pairs().any(|pair| *pair == Pair::Unknown) && pairs().all(|pair| *pair != Pair::Works)
}

/// Makes the paths that a lower MTU repairs unknown, and returns the narrowest of them.
fn take_narrow_paths(state: &State, paths: &mut Paths) -> Option<Failure> {
    let floor = if state.fleet.prefix6.is_some() { TUNNEL_MTU_MIN_IPV6_BYTES } else { MTU_MIN_BYTES };
    let usable = floor..state.tunnel_mtu();
    let narrow = paths.values_mut().flat_map(BTreeMap::values_mut).filter_map(|pair| match pair.clone() {
        Pair::Failed(failure) if failure.cause == Cause::PathMtu && usable.contains(&failure.path_mtu) => {
            *pair = Pair::Unknown;
            Some(failure)
        }
        _ => None,
    });
    narrow.min_by_key(|failure| failure.path_mtu)
}
