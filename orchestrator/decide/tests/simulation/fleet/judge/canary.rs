//! A new container that has refused every connection never passes its analysis or its canary step.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::traffic::BackendCounts;
use remuda_decide::state::{Container, Phase, Service, State};
use remuda_decide::traffic::analysis;

use super::events;
use crate::fleet::unit::Unit;

/// Counts within this time of a container's start may be those of its predecessor.
const REPORT_DELAY_MS: u64 = 2_000;

/// What the present leader has been told.
#[derive(Default)]
pub struct Canaries {
    /// When a container that never listens first refused a connection, by the update's generation and its endpoint ID.
    refused_ms: BTreeMap<(u64, u32), u64>,
    /// The service IDs, endpoint IDs and spec revisions of containers with failed connections.
    failed: BTreeSet<(u32, u32, u64)>,
    /// The endpoint IDs and spec revisions of containers that did not replace another one in place.
    fresh: BTreeSet<(u32, u64)>,
}

impl Canaries {
    /// `unit` received the connection. `now_ms` is the server's time.
    pub fn counted(&mut self, state: &State, counts: &BackendCounts, unit: Option<&Unit>, now_ms: u64) {
        let Some(service) = state.services.get(&counts.service_id).filter(|_| counts.failures() > 0) else { return };
        self.failed.insert((service.id, counts.endpoint_id, unit.map_or(0, |unit| unit.spec_revision)));
        let is_dead = unit.is_some_and(|unit| unit.never_listens() && unit.spec_revision == service.program());
        let is_fresh = self.fresh.contains(&(counts.endpoint_id, service.spec_revision));
        let is_observed =
            |c: &Container| (is_fresh || c.verdict.since_ms + REPORT_DELAY_MS <= now_ms) && is_canary(service, c);
        let container = state.containers_of(service.id).find(|c| c.endpoint_id == counts.endpoint_id);
        if is_dead && analysis::is_judged(service) && container.is_some_and(|container| is_observed(container)) {
            self.refused_ms.entry((service.rollout.generation, counts.endpoint_id)).or_insert(now_ms);
        }
    }

    pub fn changed(&mut self, before: &State, after: &State) -> Result<(), String> {
        let is_fresh =
            |c: &Container| before.containers.get(&c.name).is_none_or(|held| held.endpoint_id != c.endpoint_id);
        self.fresh.extend(after.containers.values().filter(|c| is_fresh(c)).map(|c| (c.endpoint_id, c.spec_revision)));
        for service in after.services.values() {
            let Some(was) = before.services.get(&service.id) else { continue };
            if service.rollout.generation != was.rollout.generation {
                let exists = |endpoint_id: u32| before.containers_of(was.id).any(|c| c.endpoint_id == endpoint_id);
                self.failed.retain(|(id, endpoint_id, _)| *id != was.id || exists(*endpoint_id));
            }
            if !analysis::is_judged(was) {
                // A pause interrupts the observation.
                self.refused_ms.retain(|(_, id), _| before.containers_of(was.id).all(|c| c.endpoint_id != *id));
            }
            // If the old containers fail too, the fault may be the client's.
            let is_excused = self.failed.iter().any(|(id, _, revision)| *id == was.id && *revision != was.program());
            // Containers that take on a revision keep their program, and with it the failures from before.
            let is_excused = is_excused || was.program_revision != 0;
            let is_same_update = service.generation == was.generation && service.rollout.phase != Phase::Paused;
            // The steps are skipped once no old container is left to protect.
            let is_skipped = || events(before, after).any(|event| event.message.contains("steps are skipped"));
            if is_excused || !is_same_update || self.refused_ms.is_empty() || is_skipped() {
                continue;
            }
            let is_one =
                |c: &Container| is_canary(was, c) && after.containers.get(&c.name).is_some_and(|c| c.is_serving());
            for container in before.containers_of(was.id).filter(|container| is_one(container)) {
                let key = (was.rollout.generation, container.endpoint_id);
                if self.refused_ms.get(&key).is_some_and(|at_ms| has_passed(was, service, container, *at_ms)) {
                    return Err(format!("{} has refused every connection, and passes", container.name));
                }
            }
        }
        Ok(())
    }
}

fn is_canary(service: &Service, container: &Container) -> bool {
    container.is_serving() && container.is_current(service)
}

fn has_passed(was: &Service, service: &Service, container: &Container, refused_ms: u64) -> bool {
    let (before, after) = (&was.rollout.traffic, &service.rollout.traffic);
    let id = container.endpoint_id;
    let step = was.spec.traffic.canary.get(before.step).filter(|_| before.step_since_ms != 0);
    let failed_in_step = step.is_some_and(|step| refused_ms < before.step_since_ms + step.pause_ms);
    (!before.passed.contains(&id) && (after.passed.contains(&id) || service.rollout.phase != Phase::Updating))
        || (failed_in_step && after.step > before.step)
}
