//! Applies the weights of adaptive services to the members of Maglev tables.

use remuda_load::COARSE_FULL;

use crate::state::{Ring, State};
use crate::traffic::canary;

/// Moves weight among the canaries, and among the service's other containers. The sum of each stays.
pub(super) fn weigh(state: &State, service_id: u32, members: &mut [(u32, u32)]) {
    let Some(weights) = state.table_weights.get(&service_id) else { return };
    let parts = |id: u32| u64::from(weights.get(&id).map_or(COARSE_FULL, |weight| weight.parts));
    let canaries = state.containers_of(service_id).filter(|container| canary::is_canary(state, container));
    let canaries: Vec<u32> = canaries.map(|container| container.endpoint_id).collect();
    for is_canary in [false, true] {
        let group = members.iter_mut().filter(|(id, weight)| *weight != 0 && canaries.contains(id) == is_canary);
        let group: Vec<_> = group.collect();
        let (count, total) = (group.len() as u64, group.iter().map(|(id, _)| parts(*id)).sum::<u64>());
        for (id, weight) in group {
            *weight = u32::try_from(u64::from(*weight) * parts(*id) * count / total).unwrap_or(u32::MAX).max(1);
        }
    }
}

/// The containers of these services that are warming up or canaries. `None` if none of the services is adaptive.
pub(super) fn warming(state: &State, services: &[u32]) -> Option<Vec<u32>> {
    let mut adaptive = services.iter().filter_map(|id| state.table_weights.get(id)).peekable();
    adaptive.peek()?;
    Some(adaptive.flat_map(|weights| weights.iter()).filter(|(_, one)| one.is_new).map(|(id, _)| *id).collect())
}

/// The members that are among `warming`, or that have no weight in `held`.
pub(super) fn newcomers(held: &Ring, members: &[(u32, u32)], warming: &[u32]) -> Vec<u32> {
    let weight = |id: &u32| held.members.binary_search_by_key(id, |(id, _)| *id).map_or(0, |at| held.members[at].1);
    members.iter().map(|(id, _)| *id).filter(|id| warming.contains(id) || weight(id) == 0).collect()
}

#[test]
fn a_container_that_becomes_healthy_is_a_newcomer_without_a_warm_up() {
    let held = Ring { members: vec![(1, 5), (2, 0), (3, 5)], ..Ring::default() };
    assert_eq!(newcomers(&held, &[(1, 5), (2, 5), (3, 5), (4, 5)], &[3]), [2, 3, 4]);
}
