//! The step that writes the assignment's blocked networks to the kernel.

use std::time::Duration;

use remuda_agent_model::blocks::{BlockTable, Change};
use remuda_sys::clock::{boot_ns, now_ms};

use crate::dataplane::{Dataplane, with_blocking};
use crate::runner::{Next, Outcome, Step, blocking};
use crate::source::Assignments;

/// The writes of one turn at the dataplane, which take about 3 ms.
const SLICE_LEN: usize = 1_000;
/// The kernel expires blocks by the boot-time clock, so all are written again if the wall clock jumps by more.
const CLOCK_STEP_MAX_MS: u64 = 2_000;

/// Each run writes one slice, so a new block overtakes the rest of a large list.
pub(crate) struct BlockWriter {
    dataplane: Dataplane,
    assignments: Assignments,
    table: BlockTable,
    /// The networks that the kernel had before `table` have been compared with it.
    has_adopted: bool,
    /// The wall-clock time of the boot when `table` was created, in Unix milliseconds.
    booted_ms: u64,
}

impl BlockWriter {
    pub(crate) fn new(dataplane: Dataplane, assignments: Assignments) -> BlockWriter {
        BlockWriter { dataplane, assignments, table: BlockTable::default(), has_adopted: false, booted_ms: booted_ms() }
    }

    /// False if the dataplane has been removed.
    async fn write(&mut self, changes: &[Change]) -> Result<bool, String> {
        // A write can also rebuild the filter from all entries.
        let slice = changes.to_vec();
        let written = with_blocking(&self.dataplane, move |kernel| kernel.change_blocks(&slice));
        let Some(result) = written.await else { return Ok(false) };
        result.map_err(|error| format!("cannot update the blocked networks: {error}"))?;
        self.table.written(changes);
        Ok(true)
    }

    /// Removals do not wait for additions that fail, and they make room in a full map.
    async fn write_removals(&mut self) {
        loop {
            let removals = self.table.due_removals(SLICE_LEN);
            if removals.is_empty() || self.write(&removals).await != Ok(true) {
                return;
            }
        }
    }
}

impl Step for BlockWriter {
    async fn run(&mut self) -> Outcome {
        let Some(held) = self.assignments.borrow().clone() else { return Ok(Next::Wait) };
        if booted_ms().abs_diff(self.booted_ms) > CLOCK_STEP_MAX_MS {
            *self = BlockWriter::new(self.dataplane.clone(), self.assignments.clone());
        }
        let (sets, now_ms) = (held.told.block_sets().clone(), now_ms());
        if self.table.is_current(&sets, now_ms) {
            // After a reconnection the sets are equal but not shared, and only shared ones are cheap to compare.
            self.table.follow(&sets, now_ms);
        } else {
            let mut table = std::mem::take(&mut self.table);
            let followed = blocking(move || {
                table.follow(&sets, now_ms);
                table
            });
            self.table = followed.await;
        }
        // A stored assignment can be older than the maps, so it removes nothing that it does not know.
        if held.synced && !self.has_adopted {
            let turn = self.dataplane.reserve().await;
            let found = blocking(move || turn.run(|kernel| kernel.blocked_networks())).await;
            let Some(found) = found else { return Ok(Next::Done) };
            self.table.adopt(found.map_err(|error| format!("cannot read the blocked networks: {error}"))?);
            self.has_adopted = true;
        }
        let changes = self.table.due(SLICE_LEN);
        if changes.is_empty() {
            return Ok(Next::Wait);
        }
        match self.write(&changes).await {
            Ok(true) => Ok(Next::After(Duration::ZERO)),
            Ok(false) => Ok(Next::Done),
            Err(error) => {
                self.write_removals().await;
                Err(error)
            }
        }
    }
}

fn booted_ms() -> u64 {
    now_ms().saturating_sub(boot_ns() / 1_000_000)
}
