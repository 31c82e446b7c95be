//! The snapshots in backup targets: which ones exist, which ones stay, and whether they restore.
//!
//! `ledger` records the snapshots that the server ordered, and `retention` chooses those that `pruning` deletes.
//! `checks` reads the targets and `drills` starts services on their snapshots. `evidence` sums up the results.

use std::sync::Arc;

use super::{checks, drills};
use crate::state::{Operation, State};

/// restic prints this many digits of a snapshot ID.
const SHORT_ID_DIGITS: usize = 8;
/// Keeps an event about many snapshots readable.
const LISTED_MAX: usize = 10;

pub(super) fn follow(state: &mut State, now_ms: u64) {
    checks::follow(state, now_ms);
    drills::follow(state, now_ms);
}

pub(super) fn deadline_ms(state: &State) -> Option<u64> {
    checks::deadline_ms(state).into_iter().chain(drills::deadline_ms(state)).min()
}

/// Keeps a clock that was set back from postponing checks and drills.
pub(super) fn resume(state: &mut State, now_ms: u64) {
    checks::resume(state, now_ms);
    drills::resume(state, now_ms);
}

/// Records the end of an operation.
pub(super) fn note_result(state: &mut State, operation: &Operation, now_ms: u64) {
    checks::note_failure(state, operation, now_ms);
    drills::note_failure(state, operation);
}

/// Ends every generation. The data may have been replaced since the backup, or this server may be a rehearsal beside
/// the live one. Either way, its retention must not delete a snapshot that it has not ordered itself.
pub(super) fn forget_after_restore(state: &mut State, now_ms: u64) {
    for volume in state.volumes.values_mut().filter(|volume| volume.generation.is_some()) {
        Arc::make_mut(volume).generation = None;
    }
    state.volume_snapshots.values_mut().for_each(|record| Arc::make_mut(record).is_doubtful = true);
    for checks in state.volume_target_checks.values_mut().map(Arc::make_mut) {
        (checks.recorded_since_ms, checks.listed_ms) = (now_ms, 0);
    }
}

/// The start of a snapshot's ID, as restic prints it.
pub(super) fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID_DIGITS).unwrap_or(id)
}

/// Such as `snapshots 1a2b3c4d, 5e6f7a8b and 12 more`.
pub(super) fn listed(ids: &[String]) -> String {
    let shown: Vec<&str> = ids.iter().take(LISTED_MAX).map(|id| short_id(id)).collect();
    let more = if ids.len() > LISTED_MAX { format!(" and {} more", ids.len() - LISTED_MAX) } else { String::new() };
    format!("{} {}{more}", if ids.len() == 1 { "snapshot" } else { "snapshots" }, shown.join(", "))
}
