//! Hides the types of an edit, so that the code that commits a change is compiled once and not for each caller.

use std::any::Any;

use remuda_decide::state::State;

use super::ChangeError;

pub(super) type Erased = Box<dyn Any + Send>;
pub(super) type Edit = Box<dyn FnOnce(&mut State, u64) -> Result<Erased, Erased> + Send>;

pub(super) fn edit<T: Send + 'static, E: Send + 'static>(
    edit: impl FnOnce(&mut State, u64) -> Result<T, E> + Send + 'static,
) -> Edit {
    Box::new(move |state, now_ms| match edit(state, now_ms) {
        Ok(value) => Ok(Box::new(value)),
        Err(error) => Err(Box::new(error)),
    })
}

/// `T` and `E` must be the types that were passed to [`edit`].
pub(super) fn restore<T: 'static, E: 'static>(
    result: Result<(Erased, u64), ChangeError<Erased>>,
) -> Result<(T, u64), ChangeError<E>> {
    match result {
        Ok((value, generation)) => Ok((downcast(value), generation)),
        Err(ChangeError::Refused(error)) => Err(ChangeError::Refused(downcast(error))),
        Err(ChangeError::Store(error)) => Err(ChangeError::Store(error)),
        Err(ChangeError::Fault(fault)) => Err(ChangeError::Fault(fault)),
        Err(ChangeError::Quota(errors)) => Err(ChangeError::Quota(errors)),
        Err(ChangeError::Denied(why)) => Err(ChangeError::Denied(why)),
    }
}

fn downcast<T: 'static>(value: Erased) -> T {
    *value.downcast().expect("the edit returned this type")
}
