//! Finds a provider's record, for the modules that the providers themselves use.

use std::sync::Arc;

use remuda_api::login::LOCAL;
use remuda_decide::state::{Provider, State};

use crate::Error;

/// The provider `local` always exists.
pub fn find_provider(state: &State, name: &str) -> Result<Arc<Provider>, Error> {
    let stored = state.logins.providers.get(name).cloned();
    stored.or_else(|| (name == LOCAL).then(Arc::default)).ok_or_else(|| Error::not_found("login provider", name))
}
