//! What applies to every change that a request makes: its events name the actor, and it must stay within the quotas.

use std::sync::Arc;

use remuda_access::quota;
use remuda_api::resource::Event;
use remuda_decide::state::{Author, State};

use super::ChangeError;

/// Runs `edit` on `next`, which is a copy of `old`. Also returns the events that it recorded for `author`.
pub(super) fn edit_as<T, E>(
    author: Option<Author>,
    old: &State,
    next: &mut State,
    edit: impl FnOnce(&mut State) -> Result<T, E>,
) -> Result<(T, Vec<Arc<Event>>), ChangeError<E>> {
    next.author = author;
    let value = edit(next).map_err(ChangeError::Refused)?;
    Ok((value, finish(old, next).map_err(ChangeError::Quota)?))
}

fn finish(old: &State, next: &mut State) -> Result<Vec<Arc<Event>>, Vec<remuda_api::resource::FieldError>> {
    // What the scheduler does next is not the request's doing.
    if next.author.take().is_none() {
        return Ok(Vec::new());
    }
    // A resync only takes over what already runs.
    let errors = if old.restore.is_waiting { Vec::new() } else { quota::check(old, next) };
    if !errors.is_empty() {
        return Err(errors);
    }
    let last = old.events.back().map_or(0, |event| event.id);
    Ok(next.events.range(next.events.partition_point(|event| event.id <= last)..).cloned().collect())
}
