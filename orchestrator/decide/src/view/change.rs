//! The change of a service's containers and the specs it had, as users see them.

use std::sync::Arc;

use remuda_api::moment::rfc3339;
use remuda_api::spec::ServiceSpec;
use remuda_api::update::{Change, ChangeState, Revision};

use crate::state::{About, Container, Phase, Service, State};

/// What is under way or was left so, among all `containers` of `service`; None = nothing to tell.
pub(super) fn of(state: &State, service: &Service, containers: &[&Arc<Container>]) -> Option<Change> {
    let rollout = &service.rollout;
    let phase = match rollout.phase {
        Phase::Settled if rollout.reason.is_empty() => return None,
        Phase::Settled => ChangeState::RolledBack,
        Phase::Updating => ChangeState::Updating,
        Phase::RollingBack => ChangeState::RollingBack,
        Phase::Paused => ChangeState::Paused,
        Phase::Upgraded => ChangeState::Upgraded,
    };
    let wanted = containers.iter().filter(|container| container.is_wanted() && !container.is_superseded);
    let updated = wanted.clone().filter(|container| container.is_current(service) && container.is_serving());
    Some(Change {
        state: phase,
        generation: rollout.generation,
        updated: updated.count() as u32,
        desired: if service.is_global() { wanted.count() as u32 } else { service.wanted() },
        reason: Some(rollout.reason.clone()).filter(|reason| !reason.is_empty()),
        keeps_old: rollout.keeps_old,
        is_restoring: crate::rollouts::rollout::is_restoring(service),
        waiting_for: crate::traffic::canary::waiting_for(service, containers)
            .or_else(|| crate::rollouts::waiting::reason(state, service)),
    })
}

/// The specs a service has and had, newest first.
pub fn revisions(service: &Service) -> Vec<Revision> {
    let one = |about: &About, current, spec: ServiceSpec| Revision {
        revision: about.number.max(1),
        current,
        created: if about.created_ms == 0 { String::new() } else { rfc3339(about.created_ms) },
        author: about.author.clone(),
        cause: about.cause.clone(),
        image: spec.image.clone(),
        spec,
    };
    let held = service.history.iter().rev().map(|revision| one(&revision.about, false, revision.spec.clone()));
    [one(&service.about, true, super::spec(service))].into_iter().chain(held).collect()
}
