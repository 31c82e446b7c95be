//! Has hosts pull the new image before an update stops a container, so that a slow or failed pull causes no outage.
//!
//! The first batch asks every host of the service, so later batches rarely wait. A batch waits only for the hosts that
//! its replacements will run on. Hosts whose agent cannot prefetch, and hosts that cannot answer, are not waited for.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::image::FEATURE;
use remuda_api::resource::HostState;
use remuda_api::spec::RuntimeKind;

use super::replace::{self, Replacement};
use crate::placement::runtime;
use crate::replicas::sidekicks;
use crate::state::{Pull, Service, State};

/// Requests the images that `batch` needs and returns the hosts that have not answered yet.
///
/// # Errors
/// The reason, if one of those hosts could not pull an image. The request is dropped, so a resumed update tries again.
pub(crate) fn request(state: &mut State, service: &Service, batch: &[Replacement]) -> Result<BTreeSet<u32>, String> {
    // Sidekicks that change with their primary are replaced together with it.
    let changing = sidekicks::of(state, service).filter(|sidekick| sidekick.rollout.is_under_way());
    let has_image = |one: &&Arc<Service>| one.spec.image.is_some() && runtime::of(state, one) == RuntimeKind::Docker;
    let services: Vec<Arc<Service>> =
        state.services.get(&service.id).into_iter().chain(changing).filter(has_image).cloned().collect();
    let mut awaited = BTreeSet::new();
    if services.is_empty() || !batch.iter().any(|one| one.container.is_running()) {
        return Ok(awaited);
    }
    let mut needed = replace::destinations(state, service, batch);
    needed.retain(|node_id| can_answer(state, *node_id));
    if needed.is_empty() {
        return Ok(awaited);
    }
    for one in services {
        let mut pull = one.rollout.pull.clone().unwrap_or_else(|| first_pull(state, &one));
        pull.node_ids.extend(&needed);
        let missing = unanswered(state, &one, pull.request, &needed);
        let pull = missing.is_ok().then_some(pull);
        if state.services.get(&one.id).is_some_and(|held| held.rollout.pull != pull) {
            state.services.entry(one.id).and_modify(|held| Arc::make_mut(held).rollout.pull = pull);
        }
        awaited.extend(missing?);
    }
    Ok(awaited)
}

fn can_answer(state: &State, node_id: u32) -> bool {
    let is_connected = matches!(state.host_state(node_id), HostState::Ready | HostState::Suspect);
    is_connected && !state.is_lost(node_id) && state.has_feature(node_id, FEATURE)
}

fn first_pull(state: &State, service: &Service) -> Pull {
    let hosts = state.containers_of(service.id).filter(|container| container.is_staying()).map(|c| c.node_id);
    Pull { request: state.revision, node_ids: hosts.filter(|node_id| can_answer(state, *node_id)).collect() }
}

pub(crate) fn unanswered(state: &State, service: &Service, request: u64, hosts: &[u32]) -> Result<Vec<u32>, String> {
    let mut missing = Vec::new();
    for node_id in hosts {
        let mut answers = state.live.get(node_id).into_iter().flat_map(|live| &live.prefetched);
        match answers.find(|answer| (answer.service_id, answer.request) == (service.id, request)) {
            None => missing.push(*node_id),
            Some(answer) if answer.error.is_empty() => {}
            Some(answer) => {
                let host = state.nodes.get(node_id).map(|node| node.name.as_str()).unwrap_or_default();
                let image = service.spec.image.as_deref().unwrap_or_default();
                let error: String = answer.error.chars().take(ERROR_MAX_CHARS).collect();
                return Err(format!("{host} failed to pull {image}: {error}"));
            }
        }
    }
    Ok(missing)
}

/// A host's error is stored with the update, so its length is bounded like that of a container's reason.
const ERROR_MAX_CHARS: usize = 1_024;
