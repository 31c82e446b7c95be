//! Has the destination of an operation pull its containers' images before they are stopped.

use remuda_api::image::FEATURE;
use remuda_api::spec::RuntimeKind;

use super::group::{Names, Unit};
use crate::placement::runtime;
use crate::rollouts::prefetch::unanswered;
use crate::state::{Operation, Pull, Service, State};

/// The IDs of the services that run from an image with these volumes, if `node_id` can pull in advance.
pub(super) fn services(state: &State, units: &[Unit], names: &Names, node_id: u32) -> Vec<u32> {
    let running = units.iter().filter(|unit| unit.uses(names) && unit.containers(state).any(|c| c.is_running()));
    let has_image = |one: &&Service| one.spec.image.is_some() && runtime::of(state, one) == RuntimeKind::Docker;
    let all =
        running.flat_map(|unit| unit.services(state)).filter(has_image).filter(|_| state.has_feature(node_id, FEATURE));
    all.map(|service| service.id).collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

/// The request that the running operations make for a service.
pub(crate) fn pull(state: &State, service: &Service) -> Option<Pull> {
    let first = state.running_operations().prefetching.get(&service.id)?;
    // Replicas with their own volumes can move at the same time.
    let all = state.running_operations().all.iter().filter(|operation| operation.prefetch.contains(&service.id));
    Some(Pull { request: first.revision.max(service.spec_revision), node_ids: all.map(|one| one.to).collect() })
}

/// Whether the destination is still pulling an image.
///
/// # Errors
///
/// If a pull has failed.
pub(super) fn is_pulling(state: &State, operation: &Operation) -> Result<bool, String> {
    let mut is_pulling = false;
    for service in operation.prefetch.iter().filter_map(|id| state.services.get(id)) {
        // An update's own request takes the place of this one in the assignment.
        let is_replaced = service.rollout.is_under_way() && service.rollout.pull.is_some();
        if let Some(pull) = pull(state, service).filter(|_| !is_replaced && service.spec.image.is_some()) {
            is_pulling |= !unanswered(state, service, pull.request, &[operation.to])?.is_empty();
        }
    }
    Ok(is_pulling)
}
