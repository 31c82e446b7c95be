//! Services of which never more containers run than wanted, whoever is cut off (`on_partition: stop_after`).
//!
//! Another container gets a place when the one before has ended for certain: its host says so, somebody says that the host is
//! dead, or so much time has passed since the host's last permit (`remuda_decide::permits`) that it must have stopped it.

use std::sync::Arc;

pub use super::overlap::takes_turns;
use crate::state::{Container, Copies, Leftover, Service, State};

/// What an agent may take to notice that a time is over, and what clocks may differ by: 2 s, and a hundredth.
const MARGIN_MS: u64 = 2_000;
const DRIFT_PART: u64 = 100;

pub(super) fn is_one(service: &Service) -> bool {
    service.spec.on_partition.stop_after_ms().is_some()
}

fn is_of_one(state: &State, container: &Container) -> bool {
    state.services.get(&container.service_id).is_some_and(|service| is_one(service))
}

/// How long a container may run after its host's last permit; 0 = it is of no such service. By what its host was told last and by what
/// it runs there; made of a spec that kept it, it never ends by itself.
fn runs_for_ms(state: &State, container: &Container) -> u64 {
    let Some(service) = state.services.get(&container.service_id).filter(|service| is_one(service)) else { return 0 };
    let said = container.status.as_ref().map_or(0, |status| status.spec_revision);
    let runs_for_ms = |spec_revision| {
        let made = service.as_of(spec_revision);
        let spec = &made.spec;
        let asked_ms = spec.on_partition.stop_after_ms().map(|ms| ms + spec.stop_grace_ms);
        asked_ms.map_or(u64::MAX, |ms| ms + ms / DRIFT_PART + MARGIN_MS)
    };
    let said_ms = if said == 0 { 0 } else { runs_for_ms(said) };
    runs_for_ms(container.spec_revision).max(said_ms)
}

/// What is remembered of a container that its lost host may still run.
pub fn leftover(state: &State, container: &Container) -> Leftover {
    Leftover {
        name: container.name.clone(),
        endpoint_id: container.endpoint_id,
        ip: container.ip,
        runs_for_ms: runs_for_ms(state, container),
        service_id: container.service_id,
        written: crate::volumes::mounts::written_by(state, container),
    }
}

/// Whether a host may still run something that ends so long after its last permit.
fn may_run(state: &State, node_id: u32, runs_for_ms: u64, now_ms: u64) -> bool {
    match state.live.get(&node_id).filter(|live| live.is_lost).map(|live| live.copies) {
        Some(Copies::Permitted { at_ms, .. }) => at_ms.saturating_add(runs_for_ms) > now_ms,
        Some(Copies::Unknown | Copies::Unwatched) | None => true,
    }
}

/// Refuses a place, in words, while as many as wanted may be running.
pub fn has_room(state: &State, service_id: u32, now_ms: u64) -> Result<(), String> {
    let Some(service) = state.services.get(&service_id).filter(|service| is_one(service)) else { return Ok(()) };
    let runs = |held: &&Arc<Container>| match held.node_id {
        0 => false,
        _ if held.is_done || held.is_shelved() => false,
        node_id => may_run(state, node_id, runs_for_ms(state, held), now_ms),
    };
    let placed =
        state.containers_of(service.id).filter(runs).map(|held| (held.name.as_str(), held.node_id, held.is_wanted()));
    let prefix = service.container_prefix();
    let is_its = |left: &&Leftover| left.name.strip_prefix(&prefix).is_some_and(|number| !number.contains('-'));
    let left = state.nodes.values().flat_map(|node| {
        let left = node.leftovers.iter().filter(is_its);
        let left = left.filter(move |left| may_run(state, node.id, left.runs_for_ms, now_ms));
        left.map(move |left| (left.name.as_str(), node.id, false))
    });
    let all: Vec<(&str, u32, bool)> = placed.chain(left).collect();
    if all.len() < service.scale.max(1) as usize {
        return Ok(());
    }
    // One that stays is waited for by nobody.
    let awaited = all.iter().find(|(_, node_id, is_wanted)| !is_wanted || state.is_lost(*node_id)).or(all.first());
    Err(awaited.map_or_else(String::new, |(name, node_id, _)| waits_for(state, name, *node_id)))
}

fn waits_for(state: &State, name: &str, node_id: u32) -> String {
    if !state.is_lost(node_id) {
        return format!("waiting for {name} to stop, so that the scale is not exceeded (on_partition: stop_after)");
    }
    let host = state.nodes.get(&node_id).map(|node| node.name.as_str()).unwrap_or_default();
    let is_unwatched = state.live.get(&node_id).is_some_and(|live| live.copies == Copies::Unwatched);
    let until = if is_unwatched { "its agent reconnects" } else { "its stop timeout expires" };
    format!(
        "{host} may still be running {name}: waiting until {until} (on_partition: stop_after); if the host is \
         down, run `remuda host rm --dead {host}`"
    )
}

/// What lost hosts may still run: the host, when its permit was given, until when that was looked at, and how long it runs.
fn on_lost_hosts(state: &State) -> Vec<(u32, Copies, u64)> {
    let lost = state.live.iter().filter(|(_, live)| live.is_lost);
    if lost.clone().next().is_none() {
        return Vec::new();
    }
    let placed = state.containers.values().filter(|held| state.is_lost(held.node_id) && is_of_one(state, held));
    let placed = placed.map(|held| (held.node_id, runs_for_ms(state, held)));
    let left = lost.filter_map(|(node_id, _)| state.nodes.get(node_id));
    let left = left.flat_map(|node| node.leftovers.iter().map(move |left| (node.id, left.runs_for_ms)));
    let all = placed.chain(left).filter(|(_, runs_for_ms)| *runs_for_ms != 0);
    all.filter_map(|(id, runs_for_ms)| Some((id, state.live.get(&id)?.copies, runs_for_ms))).collect()
}

/// When the next of them must have ended (unix ms).
fn ends_ms(copies: Copies, runs_for_ms: u64) -> Option<u64> {
    match copies {
        // The next change looks up when it was permitted.
        Copies::Unknown => Some(0),
        Copies::Permitted { at_ms, seen_ms } => at_ms.checked_add(runs_for_ms).filter(|ends_ms| *ends_ms > seen_ms),
        Copies::Unwatched => None,
    }
}

/// Something will change at this time although nobody says anything (unix ms).
pub fn next_deadline_ms(state: &State) -> Option<u64> {
    on_lost_hosts(state).into_iter().filter_map(|(_, copies, runs_for_ms)| ends_ms(copies, runs_for_ms)).min()
}

/// Notes which of these times have passed: nobody is woken for them again.
pub fn note_ends(state: &mut State, now_ms: u64) {
    for (node_id, copies, runs_for_ms) in on_lost_hosts(state) {
        let is_over = ends_ms(copies, runs_for_ms).is_some_and(|ends_ms| ends_ms <= now_ms);
        if let Some(Copies::Permitted { seen_ms, .. }) =
            state.live.get_mut(&node_id).filter(|_| is_over).map(|live| &mut live.copies)
        {
            *seen_ms = now_ms;
        }
    }
}

/// The first container on this host that it may run and that must not run elsewhere at the same time.
pub fn on_host(state: &State, node_id: u32, now_ms: u64) -> Option<&Arc<Container>> {
    let here = state.containers.values().filter(|held| held.node_id == node_id && is_of_one(state, held));
    here.filter(|held| !held.is_done).find(|held| may_run(state, node_id, runs_for_ms(state, held), now_ms))
}
