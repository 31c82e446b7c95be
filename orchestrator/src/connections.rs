//! The connection record of one environment. It is kept in memory, and agents send their totals again when they reconnect.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use remuda_api::policy::{Connection, ConnectionCount, Connections};
use remuda_api::traffic::BackendCounts;
use remuda_decide::state::State;
use remuda_decide::traffic::{self, analysis, ejection};
use remuda_decide::{policy, publish};
use remuda_policy::record::Record;

/// Reports arrive twice a second from every host, so judging needs no task of its own.
const JUDGE_EVERY_MS: u64 = 200;
const PRUNE_EVERY_MS: u64 = 30_000;

#[derive(Default)]
pub struct ConnectionRecord {
    by_service: Mutex<Record>,
    by_backend: Mutex<traffic::Record>,
    /// When rolling updates were last judged, in Unix milliseconds.
    judged_ms: AtomicU64,
}

impl ConnectionRecord {
    pub fn report(&self, state: &State, node_id: u32, counts: &[ConnectionCount], now_ms: u64) {
        if !counts.is_empty() {
            self.lock().report(node_id, counts, now_ms, &|id| state.services.contains_key(&id));
        }
    }

    pub fn list(&self, state: &State, stack: Option<&str>) -> Connections {
        policy::connections(state, &self.lock(), stack)
    }

    /// The observed connections that `before` allows and `after` denies.
    pub fn blocked(&self, before: &State, after: &State) -> Vec<Connection> {
        if !publish::policy::model(after).is_restricted() {
            return Vec::new();
        }
        // Reports wait for the lock, so it is released before the policies are compiled.
        let edges = self.lock().edges(&|edge| edge.client != 0);
        policy::blocked(before, after, edges)
    }

    /// The counts by client and server.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Record> {
        self.by_service.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The counts by backend.
    pub(crate) fn traffic(&self) -> MutexGuard<'_, traffic::Record> {
        self.by_backend.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a host's counts by backend, and returns what they call for.
    pub(crate) fn decide(
        &self,
        state: &State,
        node_id: u32,
        counts: &[BackendCounts],
        now_ms: u64,
    ) -> Option<Decisions> {
        let before_ms = self.judged_ms.load(Relaxed);
        let is_due = now_ms.abs_diff(before_ms) >= JUDGE_EVERY_MS
            && self.judged_ms.compare_exchange(before_ms, now_ms, Relaxed, Relaxed).is_ok();
        if counts.is_empty() && !is_due {
            return None;
        }
        let mut record = self.traffic();
        record.report(state, counts, now_ms);
        if is_due && now_ms / PRUNE_EVERY_MS != before_ms / PRUNE_EVERY_MS {
            record.prune(state);
        }
        let findings = if is_due { analysis::judge(state, &mut record, now_ms) } else { Vec::new() };
        let is_ejectable =
            |counts: &&BackendCounts| ejection::candidate(state, &record, node_id, counts, now_ms).is_some();
        let faults: Vec<BackendCounts> = counts.iter().filter(is_ejectable).copied().collect();
        (!findings.is_empty() || !faults.is_empty()).then_some(Decisions { node_id, faults, findings })
    }

    pub(crate) fn apply(&self, state: &mut State, decisions: &Decisions, now_ms: u64) {
        let record = self.traffic();
        for counts in &decisions.faults {
            ejection::eject(state, &record, decisions.node_id, counts, now_ms);
        }
        analysis::apply(state, &decisions.findings);
    }
}

/// Backends to eject, and verdicts about rolling updates.
pub(crate) struct Decisions {
    node_id: u32,
    faults: Vec<BackendCounts>,
    findings: Vec<analysis::Finding>,
}
