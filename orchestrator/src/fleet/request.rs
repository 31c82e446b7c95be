//! What applies to every change that a request makes: it must pass admission, and its events and edits name the actor.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_access::trail::Notes;
use remuda_access::{admission, quota};
use remuda_api::resource::Event;
use remuda_decide::stack::edits;
use remuda_decide::state::State;
use remuda_ingress::owners::Claims;

use super::{ChangeError, Fleet};

/// Runs `edit` on `next`, which is a copy of `old`. Also returns the events that it recorded for the request's author.
pub(super) fn edit_as<T, E>(
    fleet: &Fleet,
    notes: Notes,
    old: &State,
    next: &mut State,
    edit: impl FnOnce(&mut State) -> Result<T, E>,
) -> Result<(T, Vec<Arc<Event>>), ChangeError<E>> {
    next.author = notes.author;
    let value = edit(next).map_err(ChangeError::Refused)?;
    // What the scheduler does next is not the request's doing.
    let Some(author) = next.author.take() else { return Ok((value, Vec::new())) };
    // A resync only takes over what already runs.
    if !old.restore.is_waiting {
        fleet.admit(notes.stacks.as_ref(), old, next)?;
        admission::confine(notes.stacks.as_ref(), old, next);
        edits::record(old, next, &author.actor.replacen(':', " ", 1), fleet.now_ms());
    }
    let last = old.events.back().map_or(0, |event| event.id);
    Ok((value, next.events.range(next.events.partition_point(|event| event.id <= last)..).cloned().collect()))
}

impl Fleet {
    /// Checks the ownership of every referenced object, the quotas and the built-in limits on totals. `stacks` is the
    /// limit of the change's author.
    ///
    /// [`Fleet::change`] calls it for every request. A handler calls it only for a dry run.
    pub(crate) fn admit<E>(
        &self,
        stacks: Option<&BTreeSet<String>>,
        old: &State,
        next: &State,
    ) -> Result<(), ChangeError<E>> {
        if let Some(stacks) = stacks {
            let tables = &self.memory.routes;
            let claims = LazyCell::new(|| Claims::new(tables.table(old), &old.ingress.settings));
            let routes = |state: &State, stack: &str| claims.references(&tables.table(state), stack);
            admission::check(stacks, old, next, &routes).map_err(ChangeError::Denied)?;
        }
        let errors = quota::check(old, next);
        if errors.is_empty() { Ok(()) } else { Err(ChangeError::Quota(errors)) }
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::spec::{ServiceMode, ServiceSpec, StackSpec};
    use remuda_decide::declare;
    use remuda_decide::state::Author;

    use super::*;
    use crate::fleet::control::tests::open;

    /// Declares two services that are not started, with so many replicas each.
    fn declare_large(state: &mut State, replicas: u32) -> Result<(), Vec<remuda_api::resource::FieldError>> {
        let (command, mode) = (Some(vec!["work".into()]), ServiceMode::Replicated { replicas: Some(replicas) });
        let spec = ServiceSpec { command, mode, start_on_create: false, ..ServiceSpec::default() };
        let services = [("a".into(), spec.clone()), ("b".into(), spec)].into();
        declare::stack(state, &StackSpec { name: "s".into(), services, ..StackSpec::default() }, false).map(drop)
    }

    #[tokio::test]
    async fn a_store_above_the_total_limits_opens_and_can_shrink_but_not_grow() {
        let dir = tempfile::tempdir().unwrap();
        let fleet = open(dir.path()).await;
        // Only requests are limited.
        fleet.tick(|state, _| declare_large(state, 90_000).unwrap()).await.unwrap();
        fleet.close().await;

        let fleet = open(dir.path()).await;
        let old = fleet.state();
        assert_eq!(old.services.values().map(|service| service.scale).sum::<u32>(), 180_000);
        let request = |replicas| {
            let author = Some(Author { actor: "key:admin".into(), host_access: true });
            let notes = Notes { author, ..Notes::default() };
            edit_as(&fleet, notes, &old, &mut State::clone(&old), |next| declare_large(next, replicas)).map(drop)
        };
        request(80_000).unwrap();
        assert!(matches!(request(90_001), Err(ChangeError::Quota(_))));
    }
}
