//! Weights the containers of adaptive services by their response times.

use remuda_decide::state::State;
use remuda_decide::table::Version;
use remuda_decide::traffic::adaptive;

use crate::controller::{Controller, Step};

/// Hosts report their measurements this often.
const INTERVAL_MS: u64 = 1_000;

pub(crate) struct Load;

impl Controller for Load {
    fn name(&self) -> &'static str {
        "load"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![Version::of(&state.fleet), state.services.version(), state.containers.version()]
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        let mut record = step.inputs.memory.traffic();
        record.loads.follow(state);
        if step.is_due {
            record.loads.advance(state, step.inputs.now_ms);
        }
    }

    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64> {
        adaptive::is_needed(state).then_some(due_ms + INTERVAL_MS)
    }
}
