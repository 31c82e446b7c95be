//! Switches encryption on and off and rotates its keys, in steps that each lose no packet.
//!
//! Every step waits until all running hosts have applied the one before it:
//!
//! | Change | Steps |
//! |---|---|
//! | On | Create devices and shake hands; send through them; drop clear text |
//! | Rotation | Create second devices and shake hands; send through them; delete the first |
//! | Off | Accept clear text; send clear text; delete the devices |

mod checks;
mod clear_text;
mod pairs;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Arc;

use remuda_api::encryption::{Encryption, FEATURE, HostReport, Phase, Plan, PublicKey};
use remuda_api::event::EventKind;
use remuda_api::resource::HostState;

use crate::state::{Node, State};
pub use checks::{may_connect, obstacles, reserved_port, warnings};
pub use view::{condition, host_path, status};

/// Longest text of a host that is kept.
const TEXT_MAX_CHARS: usize = 512;
/// More peers than an environment has hosts.
const PEERS_MAX: usize = 1 << 15;

/// The phase that the plan and the setting amount to.
pub fn phase(state: &State) -> Phase {
    let plan = &state.fleet.encryption.plan;
    match (state.fleet.settings.encryption, plan.epochs.len()) {
        (Encryption::Off, 0) => Phase::Off,
        (Encryption::Off, _) => Phase::Disabling,
        _ if plan.send_epoch == 0 => Phase::Preparing,
        _ if !plan.is_required => Phase::Switching,
        (_, 1) => Phase::On,
        _ => Phase::Rotating,
    }
}

/// Takes every step that is due.
pub fn advance(state: &mut State, now_ms: u64) {
    while let Some(plan) = next(state) {
        adopt(state, plan, now_ms);
    }
}

/// Starts a key rotation, unless one is under way.
pub fn rotate(state: &mut State, now_ms: u64) -> Result<(), String> {
    let record = &state.fleet.encryption;
    match phase(state) {
        Phase::On => {
            let epochs = vec![record.plan.send_epoch, next_epoch(state)];
            adopt(state, Plan { epochs, ..record.plan.clone() }, now_ms);
            Ok(())
        }
        Phase::Rotating => Ok(()),
        other => Err(format!("keys can be rotated only while encryption is on, and it is {}", other.name())),
    }
}

/// An unused epoch whose device is not the one in use.
fn next_epoch(state: &State) -> u32 {
    let record = &state.fleet.encryption;
    let epoch = record.last_epoch + 1;
    epoch + u32::from(record.plan.send_epoch != 0 && epoch % 2 == record.plan.send_epoch % 2)
}

fn next(state: &State) -> Option<Plan> {
    let plan = &state.fleet.encryption.plan;
    let is_applied = || lagging(state).next().is_none();
    let with = |change: &dyn Fn(&mut Plan)| {
        let mut plan = plan.clone();
        change(&mut plan);
        plan
    };
    match (phase(state), plan.epochs.as_slice()) {
        (Phase::Off | Phase::On, _) => None,
        (Phase::Preparing, []) => obstacles(state).is_empty().then(|| with(&|p| p.epochs = vec![next_epoch(state)])),
        (Phase::Preparing, [first, ..]) => {
            let is_ready = is_applied() && failing(state).next().is_none() && pairs::blocking(state).next().is_none();
            is_ready.then(|| with(&|p| p.send_epoch = *first))
        }
        (Phase::Switching, _) => is_applied().then(|| with(&|p| p.is_required = true)),
        (Phase::Rotating, [old, new]) if plan.send_epoch == *old => {
            let is_ready = is_applied() && failing(state).next().is_none() && pairs::unprepared(state).next().is_none();
            is_ready.then(|| with(&|p| p.send_epoch = *new))
        }
        (Phase::Rotating, _) => is_applied().then(|| with(&|p| p.epochs = vec![p.send_epoch])),
        (Phase::Disabling, _) if plan.is_required => {
            // This is also the plan before the current one, so a late report of that one would confirm it too soon.
            let next = with(&|p| p.is_required = false);
            let is_late = |report: &HostReport| report.applied.as_ref() == Some(&next);
            (!running(state).filter_map(|node| report(state, node.id)).any(is_late)).then_some(next)
        }
        (Phase::Disabling, _) if plan.send_epoch != 0 => is_applied().then(|| with(&|p| p.send_epoch = 0)),
        (Phase::Disabling, _) => is_applied().then(Plan::default),
    }
}

fn adopt(state: &mut State, plan: Plan, now_ms: u64) {
    let is_outdated = |key: &PublicKey| !plan.epochs.contains(&key.epoch);
    for node in state.nodes.values_mut().filter(|node| node.public_keys.iter().any(is_outdated)) {
        Arc::make_mut(node).public_keys.retain(|key| !is_outdated(key));
    }
    let before = phase(state);
    let is_first = state.fleet.encryption.active().is_none();
    let record = &mut Arc::make_mut(&mut state.fleet).encryption;
    record.last_epoch = plan.epochs.iter().copied().fold(record.last_epoch, u32::max);
    record.plan = plan;
    let message = match (before, phase(state)) {
        (_, Phase::Preparing) if is_first => "hosts are exchanging WireGuard keys",
        (before, after) if before == after => return,
        (Phase::Rotating, Phase::On) => "all hosts use new WireGuard keys",
        (_, Phase::Switching) => "hosts are starting to send encrypted traffic",
        (_, Phase::On) => "all traffic between hosts is encrypted, and clear text is dropped",
        (_, Phase::Rotating) => "hosts are rotating their WireGuard keys",
        _ => "traffic between hosts is no longer encrypted",
    };
    let environment = state.fleet.environment.clone();
    state.record(now_ms, EventKind::EncryptionChanged, environment, message);
}

/// The hosts that take part in a change. A dead host catches up when it returns.
fn running(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes.values().map(|node| &**node).filter(|node| state.host_state(node.id) != HostState::Dead)
}

fn report(state: &State, node_id: u32) -> Option<&HostReport> {
    state.live.get(&node_id)?.encryption.as_deref()
}

/// The running hosts that have not applied the plan. An outdated agent never will, and has nothing to undo.
fn lagging(state: &State) -> impl Iterator<Item = &Node> {
    let (plan, is_disabling) = (&state.fleet.encryption.plan, state.fleet.settings.encryption == Encryption::Off);
    let has_applied = move |node: &Node| report(state, node.id).is_some_and(|r| r.applied.as_ref() == Some(plan));
    running(state).filter(move |node| !has_applied(node) && (!is_disabling || state.has_feature(node.id, FEATURE)))
}

/// The running hosts that report an error, with the reason.
fn failing(state: &State) -> impl Iterator<Item = (&Node, &str)> {
    running(state)
        .filter_map(|node| Some((node, report(state, node.id)?.error.as_str())))
        .filter(|(_, e)| !e.is_empty())
}

/// Whether a failing host still encrypts, so that its error only delays a rotation. A host reports its implementation
/// only while the device that carries its traffic works.
fn lacks_only_next_key(state: &State, node_id: u32) -> bool {
    phase(state) == Phase::Rotating
        && report(state, node_id).is_some_and(|report| !report.implementation.is_empty() && report.applied.is_some())
}

/// Whether [`hear`] would change anything.
pub fn is_news(state: &State, node_id: u32, received: Option<&HostReport>) -> bool {
    report(state, node_id) != received.map(bounded).as_ref()
}

/// Stores a host's report, and its public keys for the other hosts.
pub fn hear(state: &mut State, node_id: u32, received: Option<&HostReport>) {
    let received = received.map(bounded);
    if let Some(keys) = received.as_ref().map(|report| accepted_keys(state, node_id, &report.keys))
        && state.nodes.get(&node_id).is_some_and(|node| node.public_keys != keys)
    {
        state.nodes.entry(node_id).and_modify(|node| Arc::make_mut(node).public_keys = keys);
    }
    state.live.entry(node_id).or_default().encryption = received.map(Arc::new);
}

fn bounded(report: &HostReport) -> HostReport {
    let text = |text: &str| text.chars().filter(|c| !c.is_control()).take(TEXT_MAX_CHARS).collect();
    let ids = |ids: &[u32]| ids.iter().copied().take(PEERS_MAX).collect();
    HostReport {
        applied: report.applied.clone().filter(|plan| plan.epochs.len() <= 2),
        implementation: text(&report.implementation),
        keys: report.keys.iter().filter(|key| is_key(&key.key)).take(2).cloned().collect(),
        unconnected: ids(&report.unconnected),
        unprepared: ids(&report.unprepared),
        translated: ids(&report.translated),
        last_handshake_ms: report.last_handshake_ms,
        error: text(&report.error),
    }
}

fn is_key(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// One key per epoch of the plan. A host that claims another's key would cut that host off, so the first holder keeps it.
fn accepted_keys(state: &State, node_id: u32, reported: &[PublicKey]) -> Vec<PublicKey> {
    let held = state.nodes.get(&node_id).map_or(&[][..], |node| node.public_keys.as_slice());
    let is_free = |key: &PublicKey| held.contains(key) || state.nodes.values().all(|n| !n.public_keys.contains(key));
    let of_epoch = |epoch: &u32| reported.iter().find(|key| key.epoch == *epoch && is_free(key)).cloned();
    state.fleet.encryption.plan.epochs.iter().filter_map(of_epoch).collect()
}
