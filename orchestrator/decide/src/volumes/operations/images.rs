//! Has the destination of an operation pull its containers' images before they are stopped.

use remuda_api::image::FEATURE;
use remuda_api::spec::RuntimeKind;
use remuda_api::volume::operation::OperationKind;

use super::group::{Names, Unit};
use crate::placement::runtime;
use crate::rollouts::prefetch::unanswered;
use crate::state::{Operation, Pull, Service, State};

/// The IDs of the services that run from an image with these volumes, if the destination can pull in advance.
///
/// A standby host needs the images also of services that do not run now.
pub(super) fn services(state: &State, units: &[Unit], operation: &Operation) -> Vec<u32> {
    let (names, node_id): (Names, u32) = (operation.all_names().cloned().collect(), operation.to);
    let is_needed = |unit: &Unit| match operation.kind {
        OperationKind::Standby => true,
        OperationKind::Failover => unit.containers(state).next().is_some(),
        _ => unit.containers(state).any(|container| container.is_running()),
    };
    let running = units.iter().filter(|unit| unit.uses(&names) && is_needed(unit));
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

/// The pull policy of [`pull`]. Frequent standby updates must not ask the registry for an image that the host has.
pub(crate) fn policy<'a>(state: &State, service: &'a Service) -> &'a str {
    let mut pulling = state.running_operations().all.iter().filter(|one| one.prefetch.contains(&service.id));
    let is_for_standby = !service.rollout.is_under_way() && pulling.all(|one| one.kind == OperationKind::Standby);
    if is_for_standby && service.spec.engine.pull == "always" { "" } else { &service.spec.engine.pull }
}

/// Lets a standby update go on although its host could not run the service. The volume's status shows that.
pub(super) fn warn_of_failover(operation: &mut Operation, why: &str) {
    (operation.warning, operation.has_problem) = (format!("a failover could not start the service: {why}"), true);
}
