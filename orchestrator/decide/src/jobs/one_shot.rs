//! One-shot services: a container that exits successfully and that its restart policy does not restart is finished, like
//! that of a job. It does not run again when it is pruned or when its host is drained, lost or removed.

use remuda_api::resource::ContainerState;
use remuda_api::spec::RestartPolicy;

use crate::replicas::select::{keys, unsteady};
use crate::state::{Container, State};

/// Marks the containers that have finished.
pub(crate) fn finish(state: &mut State) {
    for name in keys(unsteady(state, |container| !container.is_done && has_finished(state, container))) {
        state.edit_container(&name, |container| container.is_done = true);
    }
}

fn has_finished(state: &State, container: &Container) -> bool {
    let is_current = container.status.as_ref().is_some_and(|status| status.spec_revision == container.spec_revision);
    if !is_current || container.state() != ContainerState::Complete {
        return false;
    }
    state.services.get(&container.service_id).is_some_and(|service| {
        let spec = service.spec_as_of(container.spec_revision);
        // Sidekicks stop with a finished primary, which only a job asks for.
        spec.restart != RestartPolicy::Always && spec.sidekicks.is_empty()
    })
}
