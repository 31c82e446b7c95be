//! Removes expired blocks from the state.

use remuda_decide::network::blocks;
use remuda_decide::state::State;
use remuda_decide::table::Version;

use crate::controller::{Controller, Step};

pub(crate) struct BlockExpiry;

impl Controller for BlockExpiry {
    fn name(&self) -> &'static str {
        "block-expiry"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![state.blocks.version()]
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        if step.is_due {
            blocks::remove_expired(state, step.inputs.now_ms);
        }
    }

    fn deadline_ms(&self, state: &State, _: u64) -> Option<u64> {
        blocks::deadline_ms(state)
    }
}
