//! The address block from which an agent allocates for containers that another runtime attaches.

use std::sync::Arc;

use remuda_api::network::CNI_FEATURE;

use super::addresses::taken_blocks;
use crate::network::alloc;
use crate::state::State;

/// Gives a block to each host that serves the CNI plugin. A host keeps it, because its containers outlive the agent.
pub(crate) fn assign_blocks(state: &mut State) {
    let without = state.nodes.values().filter(|node| node.cni_block.is_none());
    let serving = without.filter(|node| node.facts.features.iter().any(|feature| feature == CNI_FEATURE));
    for id in serving.map(|node| node.id).collect::<Vec<_>>() {
        let mut cursor = state.fleet.cursors.block;
        let Some(block) = alloc::next_block(&state.fleet.overlay_pools, &mut cursor, &taken_blocks(state)) else {
            return;
        };
        Arc::make_mut(&mut state.fleet).cursors.block = cursor;
        state.nodes.entry(id).and_modify(|node| Arc::make_mut(node).cni_block = Some(block));
    }
}
