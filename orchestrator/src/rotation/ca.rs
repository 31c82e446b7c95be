//! The phases of a CA rotation: what each one waits for, and how the next one is stored.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use remuda_api::event::EventKind;
use remuda_api::resource::HostState;
use remuda_api::rotation::{CaPhase, CaStatus, FEATURE, ServerKey, Waiting};
use remuda_decide::hosts::gossip;
use remuda_decide::state::{Node, State};

use super::servers;
use crate::clock::rfc3339;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::link::{Discovery, is_known};
use crate::pki::Ca;
use crate::pki::keys::Keys;
use crate::vault::items::CA_LABEL;

pub(super) const OLD_AGENT: &str = "its agent is too old to change its CA; upgrade the agent, or remove the host";

pub(super) fn has_work(state: &State, ca: &Ca) -> bool {
    let authority = &state.authority;
    authority.phase != CaPhase::Idle || !authority.outdated_hosts.is_empty() || ca.keys().step() > authority.step
}

/// Applies the stored keys to this server, if they are newer than its own.
pub(super) fn adopt(fleet: &Fleet) -> anyhow::Result<()> {
    let authority = fleet.state().authority.clone();
    if authority.step <= fleet.ca.keys().step() {
        return Ok(());
    }
    let text = fleet.vault.open_bytes(CA_LABEL, &authority.encrypted_keys);
    let text = String::from_utf8(text.context("secrets.key does not decrypt the stored CA")?)?;
    Ok(fleet.ca.advance(Keys::parse("", &text)?)?)
}

/// Makes `keys` the stored CA. `hosts` are the node ids of all environments.
pub(crate) fn store(fleet: &Fleet, state: &mut State, keys: &Keys, hosts: BTreeSet<u32>, now_ms: u64) {
    let authority = Arc::make_mut(&mut state.authority);
    let has_switched = |phase| !matches!(phase, CaPhase::Idle | CaPhase::Trust);
    if has_switched(keys.phase()) && !has_switched(authority.phase) {
        authority.outdated_hosts = hosts;
    }
    match (authority.phase, keys.phase()) {
        (CaPhase::Idle, CaPhase::Trust) => authority.keys.begin(ServerKey::Ca),
        (_, CaPhase::Idle) => authority.keys.finish(ServerKey::Ca),
        _ => {}
    }
    (authority.step, authority.phase) = (keys.step(), keys.phase());
    authority.encrypted_keys = fleet.vault.seal_bytes(CA_LABEL, keys.file_text().as_bytes());
    let (kind, message) = match keys.phase() {
        CaPhase::Trust => (EventKind::CaRotating, "created a new CA".to_owned()),
        CaPhase::Switch => (EventKind::CaRotating, "the new CA signs certificates; join tokens were revoked".into()),
        CaPhase::Reissue => (EventKind::CaRotating, "hosts are renewing their certificates".into()),
        CaPhase::Retire => (EventKind::CaRotating, "servers are dropping the old CA".into()),
        CaPhase::Idle => {
            authority.rotated_ms = now_ms;
            (EventKind::CaRotated, format!("the CA is now {}", keys.digest()))
        }
    };
    state.record(now_ms, kind, "ca", message);
}

/// Enters the next phase if the current one is complete.
pub(super) async fn advance(environments: &Arc<Environments>, discovery: &Discovery) -> anyhow::Result<()> {
    let fleet = &environments.default;
    adopt(fleet)?;
    let (keys, authority) = (fleet.ca.keys(), fleet.state().authority.clone());
    let next = if keys.step() > authority.step {
        // A backup reads the keys after the store, and an older copy of the store may have been put back.
        Keys::parse("", keys.file_text())?
    } else {
        confirm_hosts(environments, discovery).await?;
        if authority.phase == CaPhase::Idle || !waiting(environments).await.is_empty() {
            return Ok(());
        }
        keys.successor()?
    };
    // No host joins meanwhile, so each one is either listed as outdated or gets the new CA.
    environments.alone(|environments| enter(environments, authority.step, next)).await?;
    discovery.announce_ca();
    Ok(())
}

async fn enter(environments: Arc<Environments>, from_step: u64, next: Keys) -> anyhow::Result<()> {
    if next.phase() == CaPhase::Switch {
        // A token pins the old CA, so the owner of the old key could intercept its secret.
        for fleet in environments.all() {
            let revoked = fleet.change(|state, _| {
                state.tokens.clear();
                Ok::<(), Infallible>(())
            });
            revoked.await?;
        }
    }
    if next.phase() == CaPhase::Idle && environments.default.state().authority.keys.includes_gossip_keys() {
        for fleet in environments.all() {
            fleet.tick(|state, _| state.request_gossip_rotation()).await?;
        }
    }
    let states: Vec<Arc<State>> = environments.all().iter().map(|fleet| fleet.state()).collect();
    let hosts = states.iter().flat_map(|state| state.nodes.keys().copied()).collect();
    let owner = environments.default.clone();
    let stored = environments.default.change(move |state, now_ms| {
        if state.authority.step == from_step {
            store(&owner, state, &next, hosts, now_ms);
        }
        Ok::<(), Infallible>(())
    });
    stored.await?;
    adopt(&environments.default)
}

/// Takes hosts off the outdated list that have connected with a new certificate or have left the fleet.
async fn confirm_hosts(environments: &Environments, discovery: &Discovery) -> anyhow::Result<()> {
    let fleet = &environments.default;
    let digest = fleet.ca.keys().digest();
    let states: Vec<Arc<State>> = environments.all().iter().map(|fleet| fleet.state()).collect();
    let is_done = |node_id: &u32| match states.iter().find(|state| state.nodes.contains_key(node_id)) {
        Some(state) => discovery.key_certified_by(*node_id, &digest).is_some_and(|key| is_known(state, *node_id, &key)),
        None => true,
    };
    let done: BTreeSet<u32> = fleet.state().authority.outdated_hosts.iter().copied().filter(is_done).collect();
    if done.is_empty() {
        return Ok(());
    }
    let stored = fleet.change(move |state, _| {
        Arc::make_mut(&mut state.authority).outdated_hosts.retain(|node_id| !done.contains(node_id));
        Ok::<(), Infallible>(())
    });
    stored.await.map(drop).map_err(|error| anyhow!(error))
}

/// The servers or hosts that have not completed the current phase.
async fn waiting(environments: &Environments) -> Vec<Waiting> {
    let fleet = &environments.default;
    let authority = fleet.state().authority.clone();
    if authority.phase == CaPhase::Idle {
        return Vec::new();
    }
    let mut waiting = servers::behind(fleet, authority.step).await;
    if let Err(error) = adopt(fleet) {
        waiting.push(Waiting { name: fleet.address.clone(), reason: format!("{error:#}") });
    }
    if authority.phase == CaPhase::Reissue {
        waiting.extend(each_host(environments, |state, node| {
            let reason = authority.outdated_hosts.contains(&node.id).then(|| host_reason(state, node))??;
            Some(Waiting { name: host_name(state, node), reason })
        }));
    }
    waiting
}

/// Why the rotation waits for an outdated host. None if it is offline, and renews its certificate when it returns.
fn host_reason(state: &State, node: &Node) -> Option<String> {
    if !can_rotate(node) {
        return Some(OLD_AGENT.to_owned());
    }
    if matches!(state.host_state(node.id), HostState::Dead | HostState::ControlLost) {
        return None;
    }
    let mut problems = state.live.get(&node.id).into_iter().flat_map(|live| &live.problems);
    Some(problems.find(|problem| problem.contains("certificate")).cloned().unwrap_or_default())
}

fn can_rotate(node: &Node) -> bool {
    node.facts.features.iter().any(|feature| feature == FEATURE)
}

/// The hosts whose agents would be cut off by a rotation.
pub(crate) fn old_agents(environments: &Environments) -> Vec<String> {
    each_host(environments, |state, node| (!can_rotate(node)).then(|| host_name(state, node)))
}

fn each_host<T>(environments: &Environments, select: impl Fn(&State, &Node) -> Option<T>) -> Vec<T> {
    let states: Vec<Arc<State>> = environments.all().iter().map(|fleet| fleet.state()).collect();
    let hosts = states.iter().flat_map(|state| state.nodes.values().map(move |node| (state, node)));
    hosts.filter_map(|(state, node)| select(state, node)).collect()
}

fn host_name(state: &State, node: &Node) -> String {
    if state.fleet.is_default() { node.name.clone() } else { format!("{}/{}", state.fleet.environment, node.name) }
}

/// The status as a key of `fleet` sees it. Only administrators get the names of servers and of other environments' hosts.
pub(crate) async fn status(environments: &Environments, fleet: &Fleet, is_admin: bool) -> CaStatus {
    let authority = environments.default.state().authority.clone();
    let own = fleet.state();
    let outdated = |state: &State, node: &Node| {
        let is_visible = is_admin || state.fleet.environment_id == own.fleet.environment_id;
        (is_visible && authority.outdated_hosts.contains(&node.id)).then(|| host_name(state, node))
    };
    let waiting = if is_admin { waiting(environments).await } else { Vec::new() };
    let keys = fleet.ca.keys();
    CaStatus {
        phase: authority.phase,
        digest: keys.digest(),
        not_after: rfc3339(keys.not_after_ms()),
        trusted_pem: keys.trusted_pem().to_owned(),
        rotated: (authority.rotated_ms > 0).then(|| rfc3339(authority.rotated_ms)),
        waiting,
        outdated_hosts: each_host(environments, outdated),
        gossip: gossip::status(&own, fleet.now_ms()),
        keys: None,
    }
}
