//! The latest inspection of each host. They are kept in memory only.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::inspection::{DISKS_MAX, INTERVAL_MS, Inspection};
use remuda_api::resource::HostState;
use remuda_decide::state::State;

/// An inspection counts until three more are overdue.
const AGE_MAX_MS: u64 = 4 * INTERVAL_MS;
/// Longer texts are cut, because they appear in metrics and stored notifications.
const TEXT_MAX_BYTES: usize = 300;
/// The ports of further containers of one host are unknown.
const CONTAINERS_MAX: usize = 4096;

/// By node ID, each with the time at which it arrived.
#[derive(Clone, Default)]
pub struct Inspections(BTreeMap<u32, (Arc<Inspection>, u64)>);

impl Inspections {
    pub fn insert(&mut self, node_id: u32, mut inspection: Inspection, now_ms: u64) {
        inspection.disks.truncate(DISKS_MAX);
        inspection.listeners.truncate(CONTAINERS_MAX);
        for text in inspection.disks.iter_mut().flat_map(|disk| [&mut disk.role, &mut disk.path, &mut disk.error]) {
            text.truncate(text.floor_char_boundary(TEXT_MAX_BYTES));
        }
        self.0.insert(node_id, (Arc::new(inspection), now_ms));
    }

    /// Drops those of removed hosts.
    pub fn prune(&mut self, state: &State) {
        self.0.retain(|id, _| state.nodes.contains_key(id));
    }

    /// The current inspection of a host, and the time at which it arrived.
    pub fn get(&self, state: &State, node_id: u32, now_ms: u64) -> Option<(&Inspection, u64)> {
        let (inspection, at_ms) = self.0.get(&node_id).filter(|_| state.host_state(node_id) != HostState::Dead)?;
        (now_ms.saturating_sub(*at_ms) <= AGE_MAX_MS).then_some((inspection, *at_ms))
    }
}
