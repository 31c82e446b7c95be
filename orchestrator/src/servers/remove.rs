//! Removes a server: first its etcd member, then its record.
//!
//! The server stops when it finds its secret among the removed ones. That must not happen while etcd still counts its
//! vote.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use remuda_access::keys;
use remuda_api::event::EventKind;
use remuda_cluster::etcd::Etcd;
use remuda_cluster::member::peers::Probe;
use remuda_cluster::member::{Members, roster};
use remuda_decide::state::ServerRecord;

use super::{Error, mirror, records};
use crate::environments::Environments;

/// A server that returns after more removals than this is rejected, but does not stop by itself.
const REMOVED_KEPT: usize = 64;
const PROBE_ROUNDS: usize = 3;

pub(crate) async fn remove(environments: Arc<Environments>, name: String, by: String) -> Result<(), Error> {
    let members = environments.common().members.clone();
    let _changing = members.changing.lock().await;
    let (servers, own) = (records(&environments), members.identity());
    let found = servers.iter().find(|server| server.name == name || server.address == name);
    let Some(record) = found.cloned() else {
        return Err(if name == own.name { only_server(&name) } else { Error::Unknown(name) });
    };
    if !record.is_joining {
        let others = servers.iter().filter(|other| !other.is_joining && other.name != record.name);
        let probes = probe_patiently(&members, others.map(|other| other.address.clone()).collect()).await;
        check_rest(&record, probes.values().filter(|probe| works(probe)).count(), probes.len())?;
        let has_images = |probe: &Probe| matches!(probe, Probe::Responded(status) if status.missing_layers == 0);
        if !probes.values().any(has_images) && super::health::is_reachable(&members, &record) {
            return Err(anyhow!("the other servers are still copying pushed images").into());
        }
    }
    if record.address == own.address() {
        // A leader cannot write once its own member is gone. The client repeats the request at the next leader.
        let replication = environments.common().replication.clone();
        tokio::spawn(async move { replication.resign().await });
        return Err(anyhow!("server {name} is handing over its leadership").into());
    }
    remove_member(&members.etcd().context("this server has no etcd")?, &record).await?;
    forget(&environments, record, format!("by {by}")).await
}

fn works(probe: &Probe) -> bool {
    matches!(probe, Probe::Responded(status) if status.store_problem.is_none())
}

/// A server that is busy with an election can miss one probe.
async fn probe_patiently(members: &Members, mut addresses: Vec<String>) -> BTreeMap<String, Probe> {
    let mut probes = BTreeMap::new();
    for _ in 0..PROBE_ROUNDS {
        probes.extend(members.probe(addresses.clone()).await);
        addresses.retain(|address| !probes.get(address).is_some_and(works));
    }
    probes
}

fn only_server(name: &str) -> Error {
    Error::Conflict(format!("{name} is the only server: add another one first, with `remuda node promote HOST`"))
}

/// `working` of the `remaining` servers can read from etcd.
fn check_rest(record: &ServerRecord, working: usize, remaining: usize) -> Result<(), Error> {
    let needed = if record.peer_url.is_empty() { 1 } else { remaining / 2 + 1 };
    if remaining == 0 {
        return Err(only_server(&record.name));
    }
    if working < needed {
        return Err(Error::Conflict(format!(
            "without {}, {working} of {remaining} servers would work, but the fleet needs {needed}: first repair or \
             remove the servers that `remuda servers` does not list as healthy",
            record.name
        )));
    }
    Ok(())
}

pub(super) async fn remove_member(etcd: &Etcd, record: &ServerRecord) -> anyhow::Result<()> {
    if record.peer_url.is_empty() { Ok(()) } else { roster::remove(etcd, &record.peer_url).await }
}

/// Ends a join that has stalled.
pub(super) async fn give_up(environments: &Arc<Environments>, etcd: &Etcd, record: ServerRecord) -> Result<(), Error> {
    remove_member(etcd, &record).await?;
    forget(environments, record, "it did not finish joining".into()).await
}

/// Deletes the record and the administrator key of a server that has no etcd member any more.
pub(super) async fn forget(environments: &Arc<Environments>, record: ServerRecord, why: String) -> Result<(), Error> {
    let forgotten = environments.default.change(move |state, now_ms| {
        let others = state.fleet.servers.iter().filter(|server| server.secret_digest != record.secret_digest);
        state.set_servers(others.cloned().collect());
        if !record.is_joining {
            let removed = &mut Arc::make_mut(&mut state.fleet).removed_servers;
            removed.push(record.secret_digest.clone());
            // During a rotation, it may already use its next secret.
            let envelope = state.authority.keys.etcd.envelopes.get(&record.address);
            removed.extend(envelope.map(|envelope| envelope.secret_digest.clone()));
            removed.drain(..removed.len().saturating_sub(REMOVED_KEPT));
        }
        let has_other_key = keys::has_other_permanent_admin(state, &record.key_digest);
        if has_other_key && let Some(key) = state.keys.remove(&record.key_digest) {
            state.record(now_ms, EventKind::KeyRevoked, key.name.clone(), "its server was removed");
        }
        state.expose_keys(&record);
        state.record(now_ms, EventKind::ServerRemoved, record.name, why);
        Ok::<_, Error>(())
    });
    forgotten.await?;
    mirror(environments).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_must_leave_a_working_majority() {
        let managed = ServerRecord { peer_url: "https://192.0.2.1:8446".into(), ..ServerRecord::default() };
        let allowed = [(0, 0), (1, 1), (1, 2), (2, 2), (2, 4), (3, 4)]
            .map(|(working, remaining)| check_rest(&managed, working, remaining).is_ok());
        assert_eq!(allowed, [false, true, false, true, false, true]);
        assert!(check_rest(&ServerRecord::default(), 1, 4).is_ok(), "an external etcd has its own quorum");
    }
}
