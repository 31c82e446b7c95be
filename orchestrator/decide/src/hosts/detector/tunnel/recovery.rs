//! Raises a lowered MTU when the hosts find that all probed paths of the underlay carry larger packets.

use std::sync::Arc;

use remuda_api::encryption::inner_mtu;
use remuda_api::event::EventKind;
use remuda_api::tunnel::PeerPath;

use super::record::fleet_mtu;
use crate::state::State;

/// The MTU does not rise for this long after it was lowered. The delay grows each time a rise does not hold, as it
/// would not if only the tunnel's port had a limit. Each such rise loses large packets for some seconds.
const DELAYS_MS: [u64; 4] = [20_000, 300_000, 3_600_000, 86_400_000];
/// A rise has held if the MTU is not lowered within this time.
const HELD_MS: u64 = 60_000;
/// Up to this size of a fleet, every pair of hosts is probed.
const ALL_PAIRS_HOSTS_MAX: usize = 7;

#[derive(Default)]
pub(super) struct Recovery {
    /// The stored path MTU at the last evaluation.
    path_mtu: Option<u32>,
    /// The higher path MTU that the last evaluation found, and the ends of that path.
    higher: Option<(u32, [u32; 2])>,
    raised_ms: Option<u64>,
    failed_rises: usize,
    allowed_ms: u64,
}

impl Recovery {
    /// `reports` returns the current results of a host, if it has any.
    pub(super) fn evaluate<'a>(&mut self, state: &State, reports: impl Fn(u32) -> Option<&'a [PeerPath]>, now_ms: u64) {
        let [before, current] = [self.path_mtu, state.fleet.path_mtu].map(|mtu| mtu.unwrap_or(u32::MAX));
        if current > before {
            self.raised_ms = Some(now_ms);
        } else if current < before {
            match self.raised_ms.take() {
                Some(raised_ms) if now_ms < raised_ms + HELD_MS => self.failed_rises += 1,
                Some(_) => self.failed_rises = 0,
                None => {}
            }
            self.allowed_ms = now_ms + DELAYS_MS[self.failed_rises.min(DELAYS_MS.len() - 1)];
        }
        self.path_mtu = state.fleet.path_mtu;
        let is_due = self.path_mtu.is_some() && now_ms >= self.allowed_ms;
        self.higher = is_due.then(|| narrowest(state, reports)).flatten().filter(|(mtu, _)| *mtu > current);
    }

    pub(super) fn has_news(&self, state: &State) -> bool {
        self.higher.is_some() && self.path_mtu == state.fleet.path_mtu
    }

    pub(super) fn apply(&self, state: &mut State, now_ms: u64) {
        let Some((higher, ends)) = self.higher.filter(|_| self.has_news(state)) else { return };
        let before = fleet_mtu(state);
        Arc::make_mut(&mut state.fleet).path_mtu = None;
        if higher < fleet_mtu(state) {
            let fleet = Arc::make_mut(&mut state.fleet);
            (fleet.path_mtu, fleet.narrow_path) = (Some(higher), Some(ends));
        }
        let message =
            format!("all paths carry larger packets; raised the fleet's MTU from {before} to {}", fleet_mtu(state));
        state.record(now_ms, EventKind::PathMtuChanged, "fleet", message);
    }
}

/// The smallest result, as the path MTU is stored. `None` if a host does not report, because its path may be the narrow one.
fn narrowest<'a>(state: &State, reports: impl Fn(u32) -> Option<&'a [PeerPath]>) -> Option<(u32, [u32; 2])> {
    // In a large fleet, a host that joins can end the probes between the hosts that found the limit.
    let is_covered = match state.fleet.narrow_path {
        Some([one, other]) if state.nodes.contains_key(&one) && state.nodes.contains_key(&other) => {
            reports(one)?.iter().any(|path| path.node_id == other)
        }
        Some(_) => true,
        None => state.nodes.len() <= ALL_PAIRS_HOSTS_MAX,
    };
    let mut narrowest = is_covered.then_some((u32::MAX, [0, 0]))?;
    for &node_id in state.nodes.keys() {
        for path in reports(node_id)? {
            let Some(family) = state.family_between(node_id, path.node_id) else { continue };
            let mtu = match state.fleet.encryption.active() {
                Some(_) => inner_mtu(path.underlay_mtu.saturating_sub(family.extra_bytes())) + family.extra_bytes(),
                None => path.underlay_mtu,
            };
            narrowest = narrowest.min((mtu, [node_id, path.node_id]));
        }
    }
    Some(narrowest)
}
