//! The connection record of one environment. It is kept in memory, and agents send their totals again when they reconnect.

use std::sync::{Mutex, MutexGuard, PoisonError};

use remuda_api::policy::{Connection, ConnectionCount, Connections};
use remuda_decide::state::State;
use remuda_decide::{policy, publish};
use remuda_policy::record::Record;

#[derive(Default)]
pub struct ConnectionRecord {
    by_service: Mutex<Record>,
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
}
