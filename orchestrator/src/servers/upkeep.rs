//! The periodic tasks of a server on etcd. On redb they wait until the first server joins.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use remuda_api::event::EventKind;
use remuda_api::servers::ServerState;
use remuda_cluster::etcd::Etcd;
use remuda_cluster::member::config::Backend;
use remuda_cluster::member::peers::Probe;
use remuda_cluster::member::protocol::peer_secret;
use remuda_cluster::member::roster;
use remuda_decide::state::ServerRecord;

use super::{Error, admit, health, images, mirror, records, remove};
use crate::environments::Environments;
use crate::pki::token;

const INTERVAL: Duration = Duration::from_secs(1);
/// A join without any request for this long is given up.
const JOIN_LIFETIME_MS: u64 = 10 * 60 * 1000;
/// A server is reported after this many bad rounds, so that a restart or an election raises no alarm.
const ALARM_ROUNDS: u32 = 10;

/// Runs on the leader.
pub async fn lead(environments: Arc<Environments>) {
    let members = environments.common().members.clone();
    members.clustered().await;
    let (mut bad_rounds, mut logged) = (BTreeMap::new(), String::new());
    loop {
        let round = async {
            let Some(etcd) = environments.common().replication.etcd() else { return Ok(()) };
            if let Ok(_changing) = members.changing.try_lock() {
                check_list(&environments, &etcd).await?;
                record_public_keys(&environments).await?;
            }
            for fleet in environments.all() {
                images::publish(&fleet).await?;
            }
            report_health(&environments, &mut bad_rounds).await
        };
        let error = round.await.err().map(|error| error.to_string()).unwrap_or_default();
        if !error.is_empty() && error != logged {
            tracing::warn!("cannot update the list of servers: {error}");
        }
        logged = error;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Runs on every server.
pub async fn watch(environments: Arc<Environments>) {
    let members = environments.common().members.clone();
    members.clustered().await;
    let own = members.identity().address();
    let follow_list = async {
        let mut state = environments.default.watch();
        loop {
            let mut addresses = state.borrow_and_update().fleet.server_addresses();
            let is_listed = addresses.contains(&own);
            addresses.retain(|address| *address != own);
            // A list without this server is from before its join or after its removal.
            if is_listed && let Err(error) = members.set_peers(addresses) {
                tracing::warn!("{error:#}");
            }
            if state.changed().await.is_err() {
                return std::future::pending::<()>().await;
            }
        }
    };
    tokio::join!(follow_list, images::copy_periodically(&environments));
}

async fn check_list(environments: &Arc<Environments>, etcd: &Etcd) -> Result<(), Error> {
    register_self(environments).await?;
    settle_joins(environments, etcd).await?;
    let (now_ms, own) = (environments.default.now_ms(), environments.common().members.identity().address());
    let servers = records(environments);
    let is_managed = servers.iter().any(|server| server.address == own && !server.peer_url.is_empty());
    let entries = if is_managed { roster::list(etcd).await? } else { Vec::new() };
    for server in servers.into_iter().filter(|server| server.address != own) {
        if server.is_joining && server.created_ms + JOIN_LIFETIME_MS < now_ms {
            remove::give_up(environments, etcd, server).await?;
        } else if is_managed && !server.is_joining && entries.iter().all(|entry| entry.peer_url != server.peer_url) {
            // This follows `remuda recover quorum`, or a removal that was interrupted.
            remove::forget(environments, server, "it is no longer a member of etcd".into()).await?;
        }
    }
    mirror(environments).await
}

/// Records each server's public key long before a rotation, when a removed server could pose as that server.
async fn record_public_keys(environments: &Environments) -> Result<(), Error> {
    let (members, state) = (&environments.common().members, environments.default.state());
    let public_key = |probe: &Probe| match probe {
        Probe::Responded(status) => Some(status.keys.as_ref()?.public_key.clone()).filter(|key| !key.is_empty()),
        _ => None,
    };
    let (mut addresses, last) = (state.fleet.server_addresses(), members.last_probes());
    addresses.retain(|address| !state.authority.keys.etcd.public_keys.contains_key(address));
    addresses.retain(|address| last.get(address).and_then(public_key).is_some());
    // The last probe may be of an earlier server at the same address.
    for (address, probe) in members.probe(addresses).await {
        let Some(key) = public_key(&probe) else { continue };
        let recorded = environments.default.change(move |state, _| {
            Arc::make_mut(&mut state.authority).keys.etcd.public_keys.entry(address).or_insert(key);
            Ok::<_, Error>(())
        });
        recorded.await?;
    }
    Ok(())
}

/// Adds the server that created the cluster to the list.
pub(super) async fn register_self(environments: &Environments) -> Result<(), Error> {
    let members = &environments.common().members;
    let Some(config) = members.config() else { return Ok(()) };
    if !records(environments).is_empty() {
        return Ok(());
    }
    let secret_digest = token::digest_of(&peer_secret(&config.secret));
    let mut record =
        ServerRecord { name: config.name, address: config.address, secret_digest, ..ServerRecord::default() };
    if let Backend::Managed(_) = config.backend {
        let identity = members.identity();
        (record.peer_url, record.etcd_ports) = (identity.peer_url(), identity.etcd_ports());
    }
    let registered = environments.default.change(move |state, now_ms| {
        state.set_servers(vec![ServerRecord { created_ms: now_ms, ..record }]);
        Ok::<_, Error>(())
    });
    Ok(registered.await.map(drop)?)
}

/// Completes the record of a server whose member an earlier leader has promoted.
pub(super) async fn settle_joins(environments: &Environments, etcd: &Etcd) -> Result<(), Error> {
    for server in records(environments).into_iter().filter(|server| server.is_joining && !server.peer_url.is_empty()) {
        if roster::list(etcd).await?.iter().any(|entry| entry.peer_url == server.peer_url && !entry.is_learner) {
            admit::complete(environments, server.secret_digest).await?;
        }
    }
    Ok(())
}

async fn report_health(environments: &Environments, bad_rounds: &mut BTreeMap<String, u32>) -> Result<(), Error> {
    let probes = environments.common().members.last_probes();
    let servers = health::describe(environments, &environments.default.state(), &probes);
    bad_rounds.retain(|name, _| servers.iter().any(|server| server.name == *name));
    for server in servers.into_iter().filter(|server| server.state != ServerState::Joining) {
        let rounds = bad_rounds.entry(server.name.clone()).or_default();
        let before = *rounds;
        *rounds = if server.state == ServerState::Healthy { 0 } else { before.saturating_add(1) };
        let (kind, message) = match *rounds {
            0 if before >= ALARM_ROUNDS => (EventKind::ServerHealthy, format!("address {}", server.address)),
            ALARM_ROUNDS => {
                (EventKind::ServerUnhealthy, format!("{}: {}", server.state.name(), server.reason.unwrap_or_default()))
            }
            _ => continue,
        };
        let recorded = environments.default.change(move |state, now_ms| {
            state.record(now_ms, kind, server.name, message);
            Ok::<_, Error>(())
        });
        recorded.await?;
    }
    Ok(())
}
