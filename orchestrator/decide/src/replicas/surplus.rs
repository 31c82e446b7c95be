//! Chooses the containers that leave when a service has too many.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::leave::leave;
use super::numbers;
use super::select::{number, scoped, unsteady, wanted_counts};
use crate::state::{Container, Service, State, Vacancy};

/// Containers above the declared scale: the second container of one replica; those on seats above the scale; of a job
/// first those whose work is not done; then those without a place or on a lost host, then those that do not serve,
/// then from the fullest host, the highest number first.
pub(crate) fn retire_surplus(state: &mut State, now_ms: u64) {
    let counts = wanted_counts(state);
    let twins = scoped(state, |_, tally| tally.has_suffix, |c| c.has_suffix() && c.is_staying() && has_twin(state, c));
    let doubled: BTreeSet<u32> = twins.iter().map(|c| c.service_id).collect();
    let left = state.vacancies.iter().map(|vacancy| vacancy.service_id);
    let moving = unsteady(state, |c| c.is_wanted() && !c.is_staying()).into_iter().map(|c| c.service_id);
    let replaced: BTreeSet<u32> = left.chain(moving).collect();
    for service in state.services.values().cloned().collect::<Vec<_>>() {
        let have = counts.get(&service.id).copied().unwrap_or(0);
        let is_due = have > service.wanted() || doubled.contains(&service.id) || replaced.contains(&service.id);
        if service.is_global() || service.sidekick_of != 0 || !is_due {
            continue;
        }
        let mut wanted: Vec<_> = state.containers_of(service.id).filter(|c| c.is_staying()).cloned().collect();
        let target = service.wanted().saturating_sub(reserved(state, &service, &wanted)) as usize;
        let vacancies = state.vacancies.len();
        loop {
            let twins: BTreeSet<&str> = match doubled.contains(&service.id) {
                true => wanted.iter().filter(|c| has_twin(state, c)).map(|c| c.name.as_str()).collect(),
                false => BTreeSet::new(),
            };
            if wanted.len() <= target && twins.is_empty() {
                break;
            }
            let victim = surplus(state, &service, &wanted, &twins);
            let gone = wanted.swap_remove(victim);
            leave(state, &gone.name, now_ms);
        }
        // These get no replacement.
        state.vacancies.truncate(vacancies);
    }
}

/// Another container of the same replica stays too, because a move was cancelled or an upgrade was rolled back.
fn has_twin(state: &State, container: &Container) -> bool {
    state.containers_of_replica(&container.name).filter(|other| other.is_staying()).count() > 1
}

/// The position that ties a replica to its data or identity. A scale-down removes the highest ones. 0 means none.
fn ordinal(service: &Service, vacancy: Vacancy) -> u32 {
    if vacancy.seat == 0 && service.spec.templates { vacancy.replica } else { vacancy.seat }
}

/// How many containers above the scale must make way for replicas within it that are being replaced right now.
fn reserved(state: &State, service: &Service, wanted: &[Arc<Container>]) -> u32 {
    let above = wanted.iter().filter(|container| ordinal(service, container.vacancy()) > service.wanted()).count();
    if above == 0 {
        return 0;
    }
    let is_within = |vacancy: &Vacancy| (1..=service.wanted()).contains(&ordinal(service, *vacancy));
    numbers::vacancies(state, service).into_iter().filter(is_within).count().min(above) as u32
}

/// The index of the container to give up next; `wanted` is not empty.
fn surplus(state: &State, service: &Service, wanted: &[Arc<Container>], twins: &BTreeSet<&str>) -> usize {
    let mut per_host: BTreeMap<u32, usize> = BTreeMap::new();
    wanted.iter().for_each(|container| *per_host.entry(container.node_id).or_default() += 1);
    let rank = |container: &Container| {
        let is_nowhere = container.node_id == 0 || state.is_lost(container.node_id);
        let load = per_host[&container.node_id];
        let is_twin = twins.contains(container.name.as_str());
        // The work that is done is not done again for want of its record.
        (
            is_twin,
            ordinal(service, container.vacancy()).saturating_sub(service.wanted()),
            !container.is_done,
            is_nowhere,
            !container.is_serving(),
            is_twin && container.spec_revision != service.spec_revision,
            load,
            number(container),
            container.created_ms,
            container.name.clone(),
        )
    };
    (0..wanted.len()).max_by_key(|at| rank(&wanted[*at])).unwrap_or(0)
}
