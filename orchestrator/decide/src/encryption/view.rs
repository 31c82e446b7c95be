//! The state of encryption as the REST API shows it.

use std::collections::BTreeSet;

use remuda_api::encryption::{EncryptionStatus, HostPath, PORTS, Phase, UnconnectedPair, slot};
use remuda_api::moment::rfc3339;
use remuda_api::resource::{Condition, HostState};

use super::pairs::{self, Pair, is_behind_nat};
use super::{clear_text, failing, lacks_only_next_key, lagging, obstacles, phase, report};
use crate::state::{Node, State};

/// Each list shows enough to find the cause. A large fleet has a million pairs.
const LISTED_MAX: usize = 100;

/// The answer to `GET /v1/encryption`.
pub fn status(state: &State) -> EncryptionStatus {
    let plan = &state.fleet.encryption.plan;
    let mut status = EncryptionStatus {
        setting: state.fleet.settings.encryption,
        phase: phase(state),
        epoch: plan.send_epoch,
        ..EncryptionStatus::default()
    };
    let mut paths = clear_text::paths(state);
    status.clear_text_paths.extend(paths.by_ref().take(LISTED_MAX));
    status.clear_text_paths.extend(Some(paths.count()).filter(|more| *more > 0).map(|more| format!("{more} more")));
    if state.fleet.encryption.active().is_none() {
        status.waiting_for = if status.phase == Phase::Off { Vec::new() } else { obstacles(state) };
        return status;
    }
    let errors = failing(state).filter(|(node, _)| !lacks_only_next_key(state, node.id));
    status.errors = errors.take(LISTED_MAX).map(|(node, why)| format!("{}: {why}", node.name)).collect();
    let pair = |pair: Pair| UnconnectedPair {
        hosts: vec![pair.0.name.clone(), pair.1.name.clone()],
        reason: reason(state, pair),
    };
    status.unconnected = distinct(pairs::unconnected(state)).map(pair).collect();
    if plan.send_epoch != 0 {
        status.failed_paths =
            state.nodes.values().filter_map(|node| failed_path(state, node)).take(LISTED_MAX).collect();
    }
    if status.phase != Phase::On {
        status.waiting_for = waiting_for(state, status.phase);
    }
    status
}

fn failed_path(state: &State, node: &Node) -> Option<String> {
    let live = state.live.get(&node.id).filter(|live| live.state != HostState::Dead)?;
    Some(format!("{}: {}", node.name, live.tunnel_fault.as_ref().or(live.tunnel_warning.as_ref())?.message))
}

fn waiting_for(state: &State, phase: Phase) -> Vec<String> {
    let plan = &state.fleet.encryption.plan;
    let mut lines = if phase == Phase::Preparing { obstacles(state) } else { Vec::new() };
    lines.extend(lagging(state).take(LISTED_MAX).map(|node| match state.host_state(node.id) {
        HostState::Ready => format!("host {} has not applied this step yet", node.name),
        _ => format!("host {} is not ready: bring it back or remove it", node.name),
    }));
    let (blocking, epoch): (Vec<Pair>, _) = match (phase, plan.epochs.as_slice()) {
        (Phase::Preparing, [first, ..]) => (distinct(pairs::blocking(state)).collect(), *first),
        (Phase::Rotating, [old, new]) if plan.send_epoch == *old => {
            (distinct(pairs::unprepared(state)).collect(), *new)
        }
        _ => return lines,
    };
    lines.extend(failing(state).take(LISTED_MAX).map(|(node, why)| {
        let what = if lacks_only_next_key(state, node.id) { "prepare its next key" } else { "encrypt" };
        format!("host {} cannot {what}: {why}", node.name)
    }));
    let port = PORTS[slot(epoch)];
    let line = |(one, other): Pair| format!("{} and {} have no handshake on UDP port {port}", one.name, other.name);
    lines.extend(blocking.into_iter().map(line));
    lines
}

/// Each pair once, in the order of the names.
fn distinct<'a>(all: impl Iterator<Item = Pair<'a>>) -> impl Iterator<Item = Pair<'a>> {
    let mut seen = BTreeSet::new();
    let ordered = all.map(|(one, other)| if one.name <= other.name { (one, other) } else { (other, one) });
    ordered.filter(move |(one, other)| seen.insert((one.id, other.id))).take(LISTED_MAX)
}

fn reason(state: &State, (one, other): Pair) -> String {
    let [first, second] = PORTS;
    if is_behind_nat(state, one.id) && is_behind_nat(state, other.id) {
        format!(
            "both hosts are behind NAT: forward UDP ports {first} and {second} to one, and --advertise that address"
        )
    } else {
        format!("no WireGuard handshake: allow UDP ports {first} and {second} between the hosts")
    }
}

/// How the host's traffic reaches other hosts. None if the environment is not encrypted.
pub fn host_path(state: &State, node: &Node) -> Option<HostPath> {
    let plan = state.fleet.encryption.active()?;
    let report = report(state, node.id);
    let kind = match (plan.send_epoch, report) {
        (0, _) => "vxlan",
        (epoch, _) if node.public_keys.iter().all(|key| key.epoch != epoch) => "none",
        (_, Some(report)) if report.implementation.is_empty() => "none",
        _ => "wireguard",
    };
    Some(HostPath {
        kind: kind.to_owned(),
        implementation: report.map(|report| report.implementation.clone()).filter(|name| !name.is_empty()),
        last_handshake: report.map(|report| report.last_handshake_ms).filter(|ms| *ms != 0).map(rfc3339),
        is_behind_nat: is_behind_nat(state, node.id),
        peers: None,
    })
}

/// Set while encrypted traffic cannot pass between the host and some of its peers.
pub fn condition(state: &State, node: &Node) -> Option<Condition> {
    if state.fleet.encryption.plan.send_epoch == 0 || state.host_state(node.id) == HostState::Dead {
        return None;
    }
    let is_ready = |pair: &Pair| state.host_state(pair.1.id) == HostState::Ready;
    let all: Vec<Pair> = pairs::unconnected_of(state, node).filter(is_ready).take(LISTED_MAX).collect();
    let why = reason(state, *all.first()?);
    let peers: Vec<&str> = all.iter().map(|(_, peer)| peer.name.as_str()).collect();
    let message = format!("no encrypted path to {}: {why}", peers.join(", "));
    Some(Condition { kind: "encryption-no-path".to_owned(), message })
}
