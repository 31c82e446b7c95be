//! Operations that move, back up and replace the data of volumes.
//!
//! [`request`], [`schedule`] and [`evacuate`] store an operation. [`advance`] takes it through its steps, from which
//! [`tasks`] derives the work of the hosts. Their [`reports`] end each step. [`end`] commits or rolls back, and
//! [`cleanup`] has the hosts set aside or delete what remains. [`backups`] has what concerns the snapshots in a target.

mod advance;
mod backups;
mod capture;
pub mod checks;
mod cleanup;
pub mod copies;
mod drain;
mod drill_container;
pub mod drills;
mod end;
pub mod evacuate;
pub mod evidence;
mod group;
pub(crate) mod hold;
mod hosts;
mod ids;
pub(crate) mod images;
pub mod ledger;
mod plan;
mod preflight;
pub mod pruning;
mod queue;
pub mod redact;
mod replace;
pub mod reports;
mod repository;
pub mod request;
mod retention;
mod schedule;
pub(crate) mod settings;
mod start;
mod switch;
pub mod targets;
pub mod tasks;
#[cfg(test)]
mod tests;
pub mod view;

use std::sync::Arc;

use remuda_api::resource::Availability;
use remuda_api::volume::operation::{OperationState, OperationStep};

pub(super) use cleanup::is_retiring;

use crate::state::{Container, Operation, State};

/// Why a request was rejected. Each text names the next step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The kind and the name of the object.
    #[error("there is no {0} `{1}`")]
    NotFound(&'static str, String),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Conflict(String),
    /// The same request can succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// Advances every operation as far as it can go, and starts those that are due.
pub fn follow(state: &mut State, now_ms: u64) {
    let ids = |state: &State, is_queued: bool| -> Vec<String> {
        let all = state.running_operations().all.iter();
        let mut chosen: Vec<_> = all.filter(|one| (one.step == OperationStep::Queued) == is_queued).collect();
        chosen.sort_by_key(|operation| operation.origin);
        chosen.into_iter().map(|operation| operation.id.clone()).collect()
    };
    cleanup::follow_retirements(state, now_ms);
    evacuate::cancel_ended(state, now_ms);
    drain::follow(state);
    for id in ids(state, false) {
        advance::advance(state, &id, now_ms);
    }
    // An operation that has just ended may have used the repository for which an earlier one in the list waits.
    let waiting = state.running_operations().all.iter().filter(|operation| queue::waits_for_repository(operation));
    for id in waiting.map(|operation| operation.id.clone()).collect::<Vec<_>>() {
        advance::advance(state, &id, now_ms);
    }
    evacuate::follow(state, now_ms);
    schedule::follow(state, now_ms);
    backups::follow(state, now_ms);
    for id in ids(state, true) {
        advance::advance(state, &id, now_ms);
    }
    drain::follow(state);
    cleanup::follow_discards(state, now_ms);
}

/// When [`follow`] has to run although nothing has changed (unix ms).
pub fn next_deadline_ms(state: &State) -> Option<u64> {
    let steps = state.running_operations().all.iter().filter_map(|operation| advance::deadline_ms(operation));
    let others = [schedule::deadline_ms(state), evacuate::deadline_ms(state), cleanup::deadline_ms(state)];
    steps.chain(others.into_iter().flatten()).chain(backups::deadline_ms(state)).min()
}

/// Restarts the timers of the running operations, because no step could end while there was no leader.
pub(crate) fn resume(state: &mut State, now_ms: u64) {
    for stored in state.running_operations().all.clone() {
        let mut operation = Operation { step_ms: now_ms, give_up_ms: None, ..Operation::clone(&stored) };
        operation.point_ms = operation.point_ms.min(now_ms);
        // A stream passes through the server, so it has ended.
        if advance::is_stream(&operation) {
            (operation.is_assigned, operation.limit_ms) = (false, Some(advance::STREAM_START_MS));
        }
        store(state, operation);
    }
    schedule::resume(state, now_ms);
    backups::resume(state, now_ms);
    evacuate::resume(state, now_ms);
}

/// Ends the operations of a restored store without a rollback, because they may have been committed since the backup.
pub(crate) fn forget_after_restore(state: &mut State, now_ms: u64) {
    for stored in state.running_operations().all.clone() {
        let operation = Operation {
            state: OperationState::Failed,
            is_holding: false,
            finished_ms: Some(now_ms),
            message: "the server was restored from a backup, so the result is unknown: check `remuda volume ls`".into(),
            ..Operation::clone(&stored)
        };
        store(state, operation);
    }
    state.volume_discards.retain(|_, _| false);
    backups::forget_after_restore(state, now_ms);
}

/// Whether a container may start beside its data on a host that takes no others.
pub(super) fn may_return(state: &State, container: &Container, node_id: u32) -> bool {
    let is_paused = state.nodes.get(&node_id).is_some_and(|node| node.availability == Availability::Pause);
    (is_paused && container.was_held) || evacuate::waits_for_move(state, container, node_id)
}

/// Writes an operation unless it is unchanged.
fn store(state: &mut State, operation: Operation) {
    if state.volume_operations.get(&operation.id).is_none_or(|stored| **stored != operation) {
        state.volume_operations.insert(operation.id.clone(), Arc::new(operation));
    }
}
