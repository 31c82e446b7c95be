//! A request to rotate several of the servers' keys: its checks, and the order of its rotations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::rotation::{CaPhase, KeysStatus, ServerKey, Waiting};
use remuda_cluster::member::peers::Probe;
use remuda_decide::state::State;

use super::{ca, etcd, secrets};
use crate::clock::rfc3339;
use crate::environments::Environments;

/// A request, with what the servers have reported about themselves.
pub(crate) struct Request {
    keys: BTreeSet<ServerKey>,
    /// By address.
    probes: BTreeMap<String, Probe>,
}

impl Request {
    pub(crate) async fn new(environments: &Environments, keys: BTreeSet<ServerKey>) -> Request {
        let addresses = environments.default.state().fleet.server_addresses();
        Request { keys, probes: environments.common().members.probe(addresses).await }
    }

    /// Starts the rotations, unless they are in progress. The error explains why nothing was started.
    pub(crate) fn start(self, state: &mut State) -> Result<(), String> {
        let (stored, mut pending) = (&state.authority.keys, self.keys.clone());
        let is_ca_running = state.authority.phase != CaPhase::Idle && stored.requested.contains(&ServerKey::Ca);
        if self.keys.is_subset(&stored.requested) && (is_ca_running || !stored.pending.is_empty()) {
            return Ok(());
        }
        if !stored.pending.is_empty() {
            return Err("another rotation is in progress: follow it with `remuda ca status`".into());
        }
        if state.fleet.servers.is_empty() && pending.remove(&ServerKey::Etcd) && !ServerKey::are_all(&self.keys) {
            return Err("this fleet does not use etcd".into());
        }
        check_api_keys(state)?;
        let public_keys = self.public_keys(state)?;
        if pending.contains(&ServerKey::Etcd) {
            etcd::start(state, public_keys).map_err(|error| format!("{error:#}"))?;
        }
        let stored = &mut Arc::make_mut(&mut state.authority).keys;
        (stored.requested, stored.pending) = (self.keys, pending);
        Ok(())
    }

    /// By address. Fails unless every server is known to be able to read rotated keys.
    fn public_keys(&self, state: &State) -> Result<BTreeMap<String, String>, String> {
        let mut keys = BTreeMap::new();
        for server in &state.fleet.servers {
            let problem = match self.probes.get(&server.address) {
                Some(Probe::Responded(status)) => match &status.keys {
                    Some(reported) if reported.public_key.is_empty() => {
                        format!("has no key pair ({})", reported.error.as_deref().unwrap_or_default())
                    }
                    Some(reported) => {
                        keys.insert(server.address.clone(), reported.public_key.clone());
                        continue;
                    }
                    None => "is too old to read rotated keys: upgrade it first".to_owned(),
                },
                Some(_) => format!("is unreachable: start it, or remove it with `remuda servers rm {}`", server.name),
                None => "is still joining: try again when it has finished".to_owned(),
            };
            return Err(format!("server {} {problem}", server.name));
        }
        Ok(keys)
    }
}

/// An administrator key can download a backup, which contains the new keys.
fn check_api_keys(state: &State) -> Result<(), String> {
    let mut exposures = state.authority.keys.exposures.iter();
    match exposures.find_map(|exposure| Some((&exposure.server, state.exposed_api_key(exposure)?))) {
        Some((server, name)) => Err(format!(
            "the removed server {server} has the administrator key `{name}`, with which it could download the new \
             keys: create another with `sudo remuda recover admin-key` on a server, and run `remuda key rm {name}`"
        )),
        None => Ok(()),
    }
}

/// Continues the first pending rotation.
pub(super) async fn advance(environments: &Arc<Environments>) -> anyhow::Result<()> {
    match first_pending(environments) {
        Some(ServerKey::Etcd) => etcd::advance(environments).await,
        Some(ServerKey::Secrets) => environments.alone(secrets::advance).await,
        Some(_) => start_ca(environments).await,
        None => Ok(()),
    }
}

fn first_pending(environments: &Environments) -> Option<ServerKey> {
    environments.default.state().authority.keys.pending.first().copied()
}

/// Hands over to the rotation of the CA, after one that is in progress has finished.
async fn start_ca(environments: &Environments) -> anyhow::Result<()> {
    let (owner, authority) = (environments.default.clone(), environments.default.state().authority.clone());
    let is_busy = authority.phase != CaPhase::Idle || owner.ca.keys().step() != authority.step;
    if is_busy || !ca::old_agents(environments).is_empty() {
        return Ok(());
    }
    let next = owner.ca.keys().successor()?;
    let started = environments.default.tick(move |state, now_ms| {
        if state.authority.step == authority.step {
            Arc::make_mut(&mut state.authority).keys.pending.remove(&ServerKey::Ca);
            ca::store(&owner, state, &next, BTreeSet::new(), now_ms);
        }
    });
    Ok(started.await?)
}

pub(crate) async fn status(environments: &Environments) -> KeysStatus {
    let authority = environments.default.state().authority.clone();
    let (keys, mut status) = (&authority.keys, KeysStatus::default());
    let time = |unix_ms: u64| (unix_ms > 0).then(|| rfc3339(unix_ms));
    let old_agent = |name| Waiting { name, reason: ca::OLD_AGENT.to_owned() };
    status.waiting = match keys.pending.first() {
        Some(ServerKey::Etcd) => etcd::waiting(environments).await,
        Some(ServerKey::Secrets) => secrets::waiting(environments),
        Some(_) => ca::old_agents(environments).into_iter().map(old_agent).collect(),
        None => Vec::new(),
    };
    (status.pending, status.etcd_phase) = (keys.pending.clone(), keys.etcd.phase);
    (status.secrets_rotated, status.etcd_rotated) = (time(keys.secrets_rotated_ms), time(keys.etcd.rotated_ms));
    for exposure in &keys.exposures {
        status.exposed.entry(exposure.server.clone()).or_default().extend(&exposure.keys);
    }
    status
}

#[cfg(test)]
mod tests {
    use remuda_cluster::member::protocol::Status;
    use remuda_decide::state::ServerRecord;

    use super::*;

    #[test]
    fn an_old_unreachable_or_joining_server_blocks_a_rotation_and_is_named() {
        let mut state = State::default();
        state.set_servers(vec![ServerRecord { name: "s2".into(), address: "a:1".into(), ..ServerRecord::default() }]);
        let released: Status = serde_json::from_str(r#"{"version": "0.2.0", "has_leader": true}"#).unwrap();
        let cases = [
            (Some(Probe::Responded(released)), "server s2 is too old"),
            (Some(Probe::Unreachable(String::new())), "server s2 is unreachable"),
            (None, "server s2 is still joining"),
        ];
        for (probe, expected) in cases {
            let probes = probe.map(|probe| ("a:1".to_owned(), probe)).into_iter().collect();
            let error = Request { keys: [ServerKey::Secrets].into(), probes }.start(&mut state).unwrap_err();
            assert!(error.starts_with(expected) && state.authority.keys.pending.is_empty(), "{error}");
        }
    }
}
