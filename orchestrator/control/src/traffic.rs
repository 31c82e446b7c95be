//! Ejects failing backends, and judges rolling updates by their traffic.

use remuda_decide::state::State;
use remuda_decide::table::Version;
use remuda_decide::traffic::{analysis, ejection};

use crate::controller::{Controller, Inputs, Step};
use crate::memory::{Memory, lock};

/// Each host reports twice a second.
const JUDGE_EVERY_MS: u64 = 200;

pub(crate) struct Traffic;

impl Controller for Traffic {
    fn name(&self) -> &'static str {
        "traffic"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![state.services.version()]
    }

    fn has_input(&self, memory: &Memory) -> bool {
        !lock(&memory.faults).is_empty()
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        let Inputs { memory, now_ms, .. } = step.inputs;
        let faults = std::mem::take(&mut *lock(&memory.faults));
        let mut record = memory.traffic();
        for (node_id, counts) in faults.values() {
            ejection::eject(state, &record, *node_id, counts, now_ms);
        }
        // Without an update to judge, this drops the counts of one that was paused.
        if step.is_due || !analysis::is_needed(step.committed) {
            analysis::apply(state, &analysis::judge(step.committed, &mut record, now_ms));
        }
        analysis::mark(state, &record, now_ms);
    }

    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64> {
        analysis::is_needed(state).then_some(due_ms + JUDGE_EVERY_MS)
    }
}
