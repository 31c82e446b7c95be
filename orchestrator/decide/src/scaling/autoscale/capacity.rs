//! Rancher's `scale_policy`: start with `min`, and add `increment` replicas at a time while the hosts have room.

use crate::placement::whole::Whole;
use crate::placement::{place, runtime};
use crate::replicas::select::waits_for_another;
use crate::state::{Phase, Service, State};
use remuda_api::scaling::Autoscale;
use remuda_api::units;

/// The pause after replicas were removed for lack of a host, in case the cause is one that [`has_room`] cannot see.
const RETRY_AFTER_MS: u64 = 60_000;

/// The replica count to use now, and why.
pub(super) fn next(
    state: &State,
    service: &Service,
    (settings, increment): (&Autoscale, u32),
    paused_until_ms: &mut u64,
    now_ms: u64,
) -> (u32, String) {
    let from = service.scale;
    let staying = || state.containers_of(service.id).filter(|container| container.is_staying());
    let unplaced = staying().filter(|c| c.node_id == 0 || state.is_lost(c.node_id));
    let unplaced = unplaced.filter(|container| !waits_for_another(container)).count() as u32;
    let step = increment.min(settings.max.saturating_sub(from));
    match () {
        () if service.rollout.phase != Phase::Settled => (from, "waiting for the update to finish".to_owned()),
        () if unplaced > 0 && from > settings.min => {
            *paused_until_ms = now_ms + RETRY_AFTER_MS;
            // Whole steps, so that an odd count stays odd.
            let steps = from.saturating_sub(unplaced).saturating_sub(settings.min) / increment.max(1);
            (settings.min + steps * increment, format!("no host has room for {}", replicas(unplaced)))
        }
        () if step == 0 => (from, "the maximum is reached".to_owned()),
        () if (staying().filter(|container| container.is_serving()).count() as u32) < from => {
            (from, "waiting for all replicas to be healthy".to_owned())
        }
        () if now_ms < *paused_until_ms || !has_room(state, service, step) => {
            (from, format!("the hosts have no room for another {}", replicas(step)))
        }
        () => (from + step, format!("all replicas are healthy, and the hosts have room for another {step}")),
    }
}

fn replicas(count: u32) -> String {
    units::counted(count.into(), "replica")
}

/// Whether the scheduler could place `count` more containers.
fn has_room(state: &State, service: &Service, count: u32) -> bool {
    let Ok(whole) = Whole::of(state, service, 0) else { return false };
    let request = whole.wish(state, service, runtime::of(state, service), 0);
    let mut hosts = place::hosts(state);
    (0..count).all(|_| {
        let Ok(node_id) = place::place(&request, &hosts).map(|choice| choice.node_id) else { return false };
        hosts.iter_mut().filter(|host| host.node_id == node_id).for_each(|host| host.take(service.id, &whole.claim));
        true
    })
}
