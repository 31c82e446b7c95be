//! One change of the state: an edit, all that follows from it, and what has to be written. Pure.

use crate::persist::{self, RecordError, Write};
use crate::state::State;
use crate::{reconcile, restore, resume};

/// Why the state stays as it was.
#[derive(Debug)]
pub enum Unchanged<E> {
    /// By the edit.
    Refused(E),
    Unwritable(RecordError),
}

pub struct Changed<T> {
    /// What the edit answered.
    pub value: T,
    /// Of the old revision if nothing is to be written.
    pub next: State,
    pub writes: Vec<Write>,
}

/// What `edit` makes of a state at this time (unix ms).
pub fn change<T, E>(
    old: &State,
    now_ms: u64,
    edit: impl FnOnce(&mut State, u64) -> Result<T, E>,
) -> Result<Changed<T>, Unchanged<E>> {
    change_with(old, now_ms, edit, |state| reconcile::reconcile(state, now_ms))
}

/// Like [`change`], with `control` in place of the rules. It is not called while a restored server waits for its hosts.
pub fn change_with<T, E>(
    old: &State,
    now_ms: u64,
    edit: impl FnOnce(&mut State, u64) -> Result<T, E>,
    control: impl FnOnce(&mut State),
) -> Result<Changed<T>, Unchanged<E>> {
    let mut next = State { revision: old.revision + 1, ..old.clone() };
    let value = edit(&mut next, now_ms).map_err(Unchanged::Refused)?;
    let was_waiting = old.restore.is_waiting || next.restore.is_waiting;
    restore::advance(&mut next, now_ms);
    if was_waiting && !next.restore.is_waiting {
        // The merged state is treated like one that was just read from the store.
        next = resume::with_live(next, |_| None);
        resume::resume(&mut next, now_ms);
    }
    if !next.restore.is_waiting {
        control(&mut next);
        next.vacancies.clear();
    }
    next.record_former_names(old, now_ms);
    let writes = persist::writes(old, &next).map_err(Unchanged::Unwritable)?;
    if writes.is_empty() {
        next.revision = old.revision;
    }
    Ok(Changed { value, next, writes })
}
