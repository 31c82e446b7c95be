//! Acts on the counts by backend in a host's report.

use std::sync::Arc;

use remuda_api::traffic::BackendCounts;
use remuda_decide::state::State;

use super::Fleet;

impl Fleet {
    /// The change runs in a task of its own, so that it does not hold up the host's heartbeats.
    pub(crate) fn note_traffic(self: &Arc<Self>, state: &State, node_id: u32, counts: &[BackendCounts]) {
        let decisions = self.connections.decide(state, node_id, counts, self.now_ms());
        let Some(decisions) = decisions.filter(|_| !state.restore.is_waiting) else { return };
        let (fleet, owner) = (self.clone(), self.clone());
        tokio::spawn(async move {
            let outcome = fleet.change(move |state, now_ms| {
                owner.connections.apply(state, &decisions, now_ms);
                Ok::<(), ()>(())
            });
            // Hosts repeat their faults, and verdicts are found again.
            if let Err(error) = outcome.await {
                tracing::warn!(%error, "cannot store an ejection or the result of a traffic check");
            }
        });
    }
}
