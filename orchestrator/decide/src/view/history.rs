//! The past containers of a service as users see them.

use remuda_api::moment::rfc3339;
use remuda_api::resource::PastContainer;

use crate::state::{Past, Service, State, replica_name};

/// By replica, newest first.
pub fn history(state: &State, service: &Service) -> Vec<PastContainer> {
    let shown = |(replica, past): (u32, &Past)| PastContainer {
        name: replica_name(&past.name).to_owned(),
        stack: service.stack.clone(),
        service: service.name.clone(),
        replica,
        host: Some(past.host.clone()).filter(|host| !host.is_empty()),
        image: past.image.clone(),
        state: past.state,
        reason: Some(past.reason.clone()).filter(|reason| !reason.is_empty()),
        exit_code: past.exit_code,
        created: rfc3339(past.created_ms),
        ended: rfc3339(past.ended_ms),
    };
    let mut all: Vec<PastContainer> = state.past_of(service).into_iter().rev().map(shown).collect();
    all.sort_by_key(|past| past.replica);
    all
}
