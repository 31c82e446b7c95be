//! Rotates the gossip key, one phase per change.

use remuda_decide::hosts::gossip;
use remuda_decide::state::State;
use remuda_decide::table::Version;

use crate::controller::{Controller, Step};

/// How often to check whether a phase is complete.
const INTERVAL_MS: u64 = 250;

pub(crate) struct GossipKey;

impl Controller for GossipKey {
    fn name(&self) -> &'static str {
        "gossip-key"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![Version::of(&state.fleet)]
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        gossip::advance(state, || step.inputs.server.new_gossip_key(), step.inputs.now_ms);
    }

    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64> {
        gossip::is_active(state).then_some(due_ms + INTERVAL_MS)
    }
}
