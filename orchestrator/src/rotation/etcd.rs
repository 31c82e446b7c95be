//! The phases of a rotation of etcd's keys: the cluster key, etcd's CA and each server's secret.
//!
//! Servers that are one phase apart accept each other's keys. The leader gives one server after the other its turn, and
//! only while all are healthy, because each restarts its etcd member.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, ensure};
use remuda_api::blob::Content;
use remuda_api::event::EventKind;
use remuda_api::rotation::{EtcdPhase, ServerKey, Waiting};
use remuda_cluster::member::peers::Probe;
use remuda_cluster::member::rotation::NewKeys;
use remuda_decide::state::{Envelope, State};

use crate::environments::{Common, Environments};
use crate::pki::token;

/// With fewer servers, etcd has no quorum while a member restarts, so no other server could lead meanwhile.
const HANDOVER_SERVERS_MIN: usize = 3;

/// How far a server is in the current phase.
enum Progress {
    Done,
    Ready,
    Blocked(String),
}

/// Creates the new keys and enters the first phase. `public_keys` are those that the servers report, by address.
pub(super) fn start(state: &mut State, public_keys: BTreeMap<String, String>) -> anyhow::Result<()> {
    let (keys, new) = (&mut Arc::make_mut(&mut state.authority).keys, NewKeys::generate()?);
    for (address, reported) in public_keys {
        let recorded = keys.etcd.public_keys.entry(address.clone()).or_insert_with(|| reported.clone());
        ensure!(
            *recorded == reported,
            "the server at {address} no longer has its original key pair: remove it, and add it again"
        );
        let (content, secret) = new.encrypt_for(&reported)?;
        let mut envelope = Envelope::default();
        (envelope.content, envelope.secret_digest) = (Content(content), token::digest_of(&secret));
        keys.etcd.envelopes.insert(address, envelope);
    }
    keys.begin(ServerKey::Etcd);
    (keys.etcd.step, keys.etcd.phase) = (keys.etcd.step + 1, EtcdPhase::Trust);
    Ok(())
}

/// Passes the turn on, or enters the next phase.
pub(super) async fn advance(environments: &Environments) -> anyhow::Result<()> {
    let (common, authority) = (environments.common(), environments.default.state().authority.clone());
    let (rotation, servers) = (&authority.keys.etcd, survey(environments).await);
    if servers.values().any(|progress| matches!(progress, Progress::Blocked(_))) {
        return Ok(());
    }
    let ready = servers.into_iter().filter(|(_, progress)| matches!(progress, Progress::Ready));
    // The leader goes last, so the leadership moves only once in each phase.
    let next = ready.map(|(address, _)| address).min_by_key(|one| (*one != rotation.turn, *one == own_address(common)));
    if let Some(address) = next {
        if address != rotation.turn {
            environments.default.tick(|state, _| Arc::make_mut(&mut state.authority).keys.etcd.turn = address).await?;
        }
        return Ok(());
    }
    if rotation.phase == EtcdPhase::Switch {
        common.replication.term().context("this server is no longer the leader")?.encrypt_again().await?;
    }
    // A removal identifies its server by the digest of its secret.
    let _changing = common.members.changing.lock().await;
    Ok(environments.default.tick(enter_next_phase).await?)
}

fn enter_next_phase(state: &mut State, now_ms: u64) {
    let keys = &mut Arc::make_mut(&mut state.authority).keys;
    keys.etcd.turn.clear();
    match keys.etcd.phase {
        EtcdPhase::Trust => (keys.etcd.step, keys.etcd.phase) = (keys.etcd.step + 1, EtcdPhase::Switch),
        EtcdPhase::Switch => {
            (keys.etcd.step, keys.etcd.phase) = (keys.etcd.step + 1, EtcdPhase::Retire);
            for server in &mut Arc::make_mut(&mut state.fleet).servers {
                if let Some(envelope) = keys.etcd.envelopes.get(&server.address) {
                    server.secret_digest.clone_from(&envelope.secret_digest);
                }
            }
        }
        EtcdPhase::Retire | EtcdPhase::Idle => {
            (keys.etcd.phase, keys.etcd.rotated_ms) = (EtcdPhase::Idle, now_ms);
            keys.etcd.envelopes.clear();
            keys.pending.remove(&ServerKey::Etcd);
            keys.finish(ServerKey::Etcd);
            state.record(now_ms, EventKind::ServerKeyRotated, "etcd", "all servers have dropped the old keys");
        }
    }
}

pub(super) async fn waiting(environments: &Environments) -> Vec<Waiting> {
    let describe = |(name, progress)| match progress {
        Progress::Done => None,
        Progress::Ready => Some(Waiting { name, reason: String::new() }),
        Progress::Blocked(reason) => Some(Waiting { name, reason }),
    };
    survey(environments).await.into_iter().filter_map(describe).collect()
}

/// By address.
async fn survey(environments: &Environments) -> BTreeMap<String, Progress> {
    let state = environments.default.state();
    let probes = environments.common().members.probe(state.fleet.server_addresses()).await;
    probes.into_iter().map(|(address, probe)| (address, progress(probe, state.authority.keys.etcd.step))).collect()
}

fn progress(probe: Probe, step: u64) -> Progress {
    let Probe::Responded(status) = probe else {
        return Progress::Blocked("the server is unreachable; start it, or remove it with `remuda servers rm`".into());
    };
    let Some(keys) = status.keys else { return Progress::Blocked("the server is too old; upgrade it".into()) };
    let problem = status.store_problem.map(|_| "its etcd member is restarting or has no quorum".to_owned());
    match keys.error.or(problem) {
        Some(reason) => Progress::Blocked(reason),
        None if keys.step < step => Progress::Ready,
        None => Progress::Done,
    }
}

fn own_address(common: &Common) -> String {
    common.members.identity().address()
}

pub(super) fn is_own_turn(state: &State, common: &Common) -> bool {
    let rotation = &state.authority.keys.etcd;
    !rotation.turn.is_empty()
        && rotation.turn == own_address(common)
        && common.replication.key().is_some_and(|key| key.step() < rotation.step)
}

/// Applies the phase in `state` to this server, if it has the turn.
pub(super) async fn apply(common: Common, state: Arc<State>) -> anyhow::Result<()> {
    let rotation = &state.authority.keys.etcd;
    let Some(election) = common.replication.election().filter(|_| is_own_turn(&state, &common)) else { return Ok(()) };
    let envelope = rotation.envelopes.get(&rotation.turn).context("the rotation has no keys for this server")?;
    if state.fleet.servers.iter().filter(|server| !server.peer_url.is_empty()).count() >= HANDOVER_SERVERS_MIN {
        common.replication.resign().await;
    }
    common.members.rotate(election.replica.key(), rotation.step, rotation.phase, &envelope.content.0).await?;
    election.replica.save().await;
    Ok(())
}
