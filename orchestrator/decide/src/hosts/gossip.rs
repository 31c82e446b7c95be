//! The phases of a gossip key rotation. No host sends with a key before all hosts accept it.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::resource::HostState;
use remuda_api::rotation::{GossipPhase, GossipStatus, Waiting};

use crate::state::{GossipRotation, Node, State};

/// A host on which some step keeps failing reports no newer generation. If it is ready, it has the keys after this time.
const DELIVERY_MS: u64 = 15_000;

/// Enters the next phase if the current one is complete.
pub fn advance(state: &mut State, new_key: impl FnOnce() -> String, now_ms: u64) {
    if is_due(state, now_ms) {
        enter_next(state, new_key(), now_ms);
    }
}

/// Whether a rotation is requested or in progress.
pub fn is_active(state: &State) -> bool {
    let rotation = &state.fleet.gossip_rotation;
    rotation.is_requested || rotation.phase != GossipPhase::Idle
}

fn is_due(state: &State, now_ms: u64) -> bool {
    is_active(state) && behind(state, now_ms).next().is_none()
}

fn enter_next(state: &mut State, new_key: String, now_ms: u64) {
    let generation = state.revision;
    let fleet = Arc::make_mut(&mut state.fleet);
    let rotation = &mut fleet.gossip_rotation;
    (rotation.generation, rotation.since_ms) = (generation, now_ms);
    match rotation.phase {
        GossipPhase::Idle => {
            (rotation.phase, rotation.is_requested, rotation.other_key) = (GossipPhase::Distribute, false, new_key);
        }
        GossipPhase::Distribute => {
            rotation.phase = GossipPhase::Switch;
            std::mem::swap(&mut fleet.gossip_key, &mut rotation.other_key);
        }
        GossipPhase::Switch => {
            *rotation =
                GossipRotation { is_requested: rotation.is_requested, rotated_ms: now_ms, ..Default::default() };
            state.record(now_ms, EventKind::GossipKeyRotated, "gossip", "hosts no longer accept the old key");
        }
    }
}

/// The hosts that may lack the keys of the current phase. One that has lost the server is waited for, because gossip is
/// the evidence that it is alive. A dead one gets the keys when it returns.
fn behind(state: &State, now_ms: u64) -> impl Iterator<Item = &Arc<Node>> {
    let rotation = &state.fleet.gossip_rotation;
    state.nodes.values().filter(move |node| {
        let Some(live) = state.live.get(&node.id).filter(|_| rotation.phase != GossipPhase::Idle) else { return false };
        let since_ms = rotation.since_ms.max(live.reachable_since_ms);
        let is_delivered = live.state == HostState::Ready && now_ms.saturating_sub(since_ms) >= DELIVERY_MS;
        live.state != HostState::Dead && live.generation < rotation.generation && !is_delivered
    })
}

pub fn status(state: &State, now_ms: u64) -> GossipStatus {
    let rotation = &state.fleet.gossip_rotation;
    let waiting = behind(state, now_ms).map(|node| {
        let is_lost = state.host_state(node.id) == HostState::ControlLost;
        let reason = if is_lost { "it is running, but its agent is not connected to the server" } else { "" };
        Waiting { name: node.name.clone(), reason: reason.to_owned() }
    });
    let is_starting = rotation.is_requested && rotation.phase == GossipPhase::Idle;
    GossipStatus {
        phase: if is_starting { GossipPhase::Distribute } else { rotation.phase },
        rotated: (rotation.rotated_ms > 0).then(|| rfc3339(rotation.rotated_ms)),
        waiting: waiting.collect(),
    }
}

#[cfg(test)]
mod key_rotation {
    use super::*;
    use crate::state::Live;

    #[test]
    fn the_gossip_key_waits_for_a_disconnected_host_but_not_for_a_dead_one() {
        let mut state = State { revision: 10, ..State::default() };
        state.nodes.insert(1, Arc::new(Node { id: 1, ..Node::default() }));
        assert!(!is_due(&state, 0));
        state.request_gossip_rotation();
        enter_next(&mut state, "new".into(), 0);
        let mut is_due_with = |host_state, generation, now_ms| {
            state.live.insert(1, Live { state: host_state, generation, ..Live::default() });
            is_due(&state, now_ms)
        };
        assert!(!is_due_with(HostState::Ready, 9, 1));
        assert!(is_due_with(HostState::Ready, 10, 1));
        assert!(is_due_with(HostState::Ready, 9, DELIVERY_MS));
        assert!(!is_due_with(HostState::ControlLost, 9, 10 * DELIVERY_MS));
        assert!(is_due_with(HostState::Dead, 9, 1));
    }
}
