//! The connections and requests of each backend, summed over all hosts. It is kept in memory only.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::traffic::BackendCounts;

use super::analysis::Analysis;
use crate::state::State;

/// Rates are means over this many complete seconds.
const WINDOW_S: u64 = 10;
/// Above the number of containers in any fleet. It bounds what a faulty host can make the server store.
const BACKENDS_MAX: usize = 1 << 17;
/// A run of failures is over after this long without one.
const FAILING_MS: u64 = 10_000;
/// The mean latency is that of about this many recent handshakes.
const LATENCY_SAMPLES: u64 = 100;

#[derive(Default)]
pub struct Record {
    /// By endpoint ID.
    pub(super) backends: BTreeMap<u32, Backend>,
    /// By service ID.
    services: BTreeMap<u32, Activity>,
    pub(super) analyses: BTreeMap<u32, Analysis>,
    pub loads: super::adaptive::Loads,
}

#[derive(Default)]
pub struct Backend {
    pub totals: BackendCounts,
    pub(super) activity: Activity,
    pub(super) latency_us: Option<u64>,
    failing_since_ms: u64,
    last_failure_ms: u64,
    pub(super) last_unanswered_ms: u64,
    /// The last report of refused or ignored connections, if it has accepted none since: its time and their number.
    pub(super) unaccepted: Option<(u64, u64)>,
}

/// Connections, failures and requests in each of the last seconds.
#[derive(Default)]
pub(super) struct Activity {
    /// Indexed by the second modulo its length.
    seconds: [[u32; 3]; WINDOW_S as usize + 1],
    last_ms: u64,
}

impl Activity {
    fn add(&mut self, counts: &BackendCounts, now_ms: u64) {
        let (len, now_s) = (WINDOW_S + 1, now_ms.max(self.last_ms) / 1000);
        for second in (self.last_ms / 1000 + 1..=now_s).take(len as usize) {
            self.seconds[(second % len) as usize] = [0; 3];
        }
        let more = [counts.connections, counts.failures(), counts.requests];
        for (sum, more) in self.seconds[(now_s % len) as usize].iter_mut().zip(more) {
            *sum = sum.saturating_add(u32::try_from(more).unwrap_or(u32::MAX));
        }
        self.last_ms = now_ms.max(self.last_ms);
    }

    /// The sums from the start of the window up to, but without, the second `end_s`.
    fn sums(&self, now_ms: u64, end_s: u64) -> [u64; 3] {
        let last_s = self.last_ms / 1000;
        let first_s = (now_ms / 1000).max(last_s).saturating_sub(WINDOW_S);
        let seconds = (first_s..end_s.min(last_s + 1)).map(|second| self.seconds[(second % (WINDOW_S + 1)) as usize]);
        seconds.fold([0; 3], |[a, b, c], [x, y, z]| [a + u64::from(x), b + u64::from(y), c + u64::from(z)])
    }

    /// Connections, failures and requests per second.
    pub(super) fn rates(&self, now_ms: u64) -> [f64; 3] {
        self.sums(now_ms, now_ms / 1000).map(|sum| sum as f64 / WINDOW_S as f64)
    }
}

impl Backend {
    fn add(&mut self, counts: &BackendCounts, now_ms: u64) {
        self.totals.add(&BackendCounts { fault: None, ..*counts });
        self.activity.add(counts, now_ms);
        if let Some(mean_us) = counts.connect_us.checked_div(counts.timed) {
            let (new, before_us) = (counts.timed.min(LATENCY_SAMPLES), self.latency_us.unwrap_or(mean_us));
            let earlier = self.totals.timed.saturating_sub(counts.timed).min(LATENCY_SAMPLES - new);
            let sum_us = mean_us.saturating_mul(new).saturating_add(before_us.saturating_mul(earlier));
            self.latency_us = Some(sum_us / (new + earlier));
        }
        if counts.failures() > 0 {
            self.failing_since_ms = self.failing_since_ms(now_ms).unwrap_or(now_ms);
            self.last_failure_ms = now_ms;
        }
        if counts.unanswered > 0 {
            self.last_unanswered_ms = now_ms;
        }
        if counts.accepted + counts.requests > 0 {
            self.unaccepted = None;
        } else if counts.refused + counts.unanswered > 0 {
            self.unaccepted = Some((now_ms, counts.refused + counts.unanswered));
        }
    }

    pub(super) fn failing_since_ms(&self, now_ms: u64) -> Option<u64> {
        (self.last_failure_ms != 0 && now_ms < self.last_failure_ms + FAILING_MS).then_some(self.failing_since_ms)
    }
}

impl Record {
    /// Adds the counts in one report of a host.
    pub fn report(&mut self, state: &State, reported: &[BackendCounts], now_ms: u64) {
        for counts in reported.iter().filter(|counts| state.services.contains_key(&counts.service_id)) {
            if self.backends.len() >= BACKENDS_MAX && !self.backends.contains_key(&counts.endpoint_id) {
                continue;
            }
            let backend = self.backends.entry(counts.endpoint_id).or_default();
            if backend.totals.service_id != counts.service_id {
                let (endpoint_id, service_id) = (counts.endpoint_id, counts.service_id);
                let totals = BackendCounts { endpoint_id, service_id, ..BackendCounts::default() };
                *backend = Backend { totals, ..Backend::default() };
            }
            backend.add(counts, now_ms);
            self.services.entry(counts.service_id).or_default().add(counts, now_ms);
        }
    }

    /// Removes the containers and services that no longer exist.
    pub fn prune(&mut self, state: &State) {
        if !self.backends.is_empty() {
            let endpoints: BTreeSet<u32> = state.containers.values().map(|container| container.endpoint_id).collect();
            self.backends.retain(|id, _| endpoints.contains(id));
        }
        self.services.retain(|id, _| state.services.contains_key(id));
    }

    pub fn backend(&self, endpoint_id: u32) -> Option<&Backend> {
        self.backends.get(&endpoint_id)
    }

    /// The service's responses through all ingress proxies, as a mean over the last 10 seconds.
    pub fn requests_per_second(&self, service_id: u32, now_ms: u64) -> f64 {
        self.services.get(&service_id).map_or(0.0, |activity| activity.rates(now_ms)[2])
    }

    /// When a connection or request to the service was last reported, in Unix milliseconds. 0 if none was.
    pub fn last_active_ms(&self, service_id: u32) -> u64 {
        self.services.get(&service_id).map_or(0, |activity| activity.last_ms)
    }

    /// The service's connections or requests in the last 10 seconds, whichever are more.
    pub(super) fn recent(&self, service_id: u32, now_ms: u64) -> u64 {
        let sums = self.services.get(&service_id).map(|activity| activity.sums(now_ms, u64::MAX));
        sums.map_or(0, |[connections, _, requests]| connections.max(requests))
    }
}

#[cfg(test)]
mod eject_tests {
    use super::*;

    #[test]
    fn rates_cover_ten_complete_seconds_and_latency_follows_recent_handshakes() {
        let (mut backend, start_ms) = (Backend::default(), 1_000_000);
        let counts = BackendCounts { connections: 50, refused: 5, timed: 50, connect_us: 5_000, ..Default::default() };
        (0..30).for_each(|second| backend.add(&counts, start_ms + second * 1000));
        let rate = |second: u64| backend.activity.rates(start_ms + second * 1000)[0].round() as u64;
        assert_eq!([29, 30, 35, 40, 4000].map(rate), [50, 50, 25, 0, 0]);
        assert_eq!((backend.latency_us, backend.failing_since_ms(start_ms + 30_000)), (Some(100), Some(start_ms)));
        assert_eq!(backend.failing_since_ms(start_ms + 40_000), None);
        backend.add(&BackendCounts { timed: 100, connect_us: 90_000, ..Default::default() }, start_ms + 100_000);
        assert_eq!((backend.latency_us, backend.activity.sums(start_ms + 100_000, u64::MAX)), (Some(900), [0; 3]));
    }
}
