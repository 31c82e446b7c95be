//! The leader's side of a join.
//!
//! A new server gets a record and becomes a learner in etcd, which costs no quorum. It becomes a voter only when it has
//! caught up. The server repeats one request until then, and every step continues from what it finds.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use remuda_api::event::EventKind;
use remuda_api::names;
use remuda_api::spec::Protocol;
use remuda_cluster::etcd::Etcd;
use remuda_cluster::member::config::{Backend, Managed};
use remuda_cluster::member::protocol::{Admission, JoinRequest, peer_secret};
use remuda_cluster::member::roster;
use remuda_decide::state::{ApiKey, ServerRecord, State};

use super::{Error, mirror, records, remove, upkeep};
use crate::environments::Environments;
use crate::pki::token;

/// etcd's documentation advises against larger clusters.
const SERVERS_MAX: usize = 7;
/// etcd allows one learner. A joining server that has sent no request for this long gives way to the next.
const SILENCE_MAX_MS: u64 = 30_000;

/// The key of a server token in the state. It differs from that of a host token with the same secret.
pub(crate) fn token_digest(secret: &str) -> String {
    token::digest_of(&format!("server:{secret}"))
}

pub(crate) async fn admit(environments: Arc<Environments>, request: JoinRequest) -> Result<Admission, Error> {
    let members = environments.common().members.clone();
    let is_external = members.config().is_some_and(|config| matches!(config.backend, Backend::External(_)));
    // A request without a valid token must not wait for the lock.
    let wanted = check(&environments, &request, is_external)?;
    let _changing = members.changing.lock().await;
    let first = members.identity();
    let etcd = members.create_cluster().await.map_err(|error| {
        Error::Conflict(format!("server {} cannot start its own etcd member: {error:#}", first.name))
    })?;
    let key = crate::replicated::migrate(&environments, etcd.clone()).await.context("cannot move the state to etcd")?;
    upkeep::register_self(&environments).await?;
    let record = register(&environments, &etcd, &request, wanted).await?;
    let (backend, is_ready) = match members.config().context("this server has no etcd")?.backend {
        Backend::Managed(own) => enrol(&etcd, own, &record, &request).await?,
        external => (external, request.running_as.is_some()),
    };
    if is_ready && record.is_joining {
        complete(&environments, record.secret_digest.clone()).await?;
    }
    mirror(&environments).await?;
    let others = records(&environments).into_iter().filter(|other| other.secret_digest != record.secret_digest);
    let ca = &environments.common().ca;
    Ok(Admission {
        ca_pem: ca.pem().to_owned(),
        ca_key_pem: ca.key_pem(),
        cluster_key: key.to_hex(),
        backend,
        peers: others.map(|other| other.address).collect(),
        is_complete: is_ready,
    })
}

/// Validates the request without changing anything, and returns the record that it asks for.
fn check(environments: &Environments, request: &JoinRequest, is_external: bool) -> Result<ServerRecord, Error> {
    let (state, now_ms) = (environments.default.state(), environments.default.now_ms());
    let secret_digest = token::digest_of(&peer_secret(&request.secret));
    if state.fleet.servers.iter().all(|server| server.secret_digest != secret_digest) {
        check_token(&state, &request.token_secret, now_ms)?;
    }
    check_not_rotating(&state)?;
    let conflict = |message: String| Err(Error::Conflict(message));
    let is_rotated = state.authority.keys.etcd.step > 0 || environments.all().iter().any(|one| one.vault.is_rotated());
    if is_rotated && !request.can_rotate_keys {
        return conflict("this server is too old to read the fleet's rotated keys: upgrade it first".into());
    }
    let Ok(address) = request.address.parse::<SocketAddr>() else {
        return conflict("the server's address is not an IP address and port".into());
    };
    let first = environments.common().members.identity();
    if let Err(why) = names::check_label(&request.name) {
        return conflict(format!("invalid server name: {why}"));
    }
    if address.ip().is_loopback() != first.advertise.is_loopback() {
        return conflict("servers on other hosts cannot reach a loopback address: set --advertise".into());
    }
    if address.is_ipv4() != first.advertise.is_ipv4() {
        let family = if address.is_ipv4() { "IPv6" } else { "IPv4" };
        return conflict(format!(
            "the fleet's servers reach each other over {family}: --advertise an {family} address"
        ));
    }
    let mut record = ServerRecord {
        name: request.name.clone(),
        address: address.to_string(),
        secret_digest,
        key_digest: request.key_digest.clone(),
        is_joining: true,
        created_ms: now_ms,
        ..ServerRecord::default()
    };
    if record.name == first.name || record.address == first.address() {
        return Err(taken(&first.name, &first.address()));
    }
    if is_external {
        return Ok(record);
    }
    if request.has_external_etcd {
        return conflict(
            "this fleet does not use an external etcd: omit --etcd, or restart its server with it first".into(),
        );
    }
    if let Some(problem) = &request.etcd_problem {
        return conflict(problem.clone());
    }
    record.peer_url = format!("https://{}", SocketAddr::new(address.ip(), request.peer_port));
    record.etcd_ports = vec![request.peer_port, request.peer_port.saturating_add(1)];
    check_ports(environments, &[record.etcd_ports.clone(), first.etcd_ports()].concat())?;
    Ok(record)
}

/// A server that joined meanwhile would miss the new keys.
fn check_not_rotating(state: &State) -> Result<(), Error> {
    match state.authority.keys.pending.is_empty() {
        true => Ok(()),
        false => Err(anyhow::anyhow!("the servers are rotating their keys: see `remuda ca status`").into()),
    }
}

fn check_token(state: &State, secret: &str, now_ms: u64) -> Result<(), Error> {
    let problem = match state.tokens.get(&token_digest(secret)) {
        None if secret.is_empty() => "the fleet has given up on this join, and no token was given",
        None => "the token is unknown or was revoked",
        Some(token) if token.expires_ms <= now_ms => "the token has expired",
        Some(token) if token.uses_left == 0 => "the token is used up",
        Some(_) => return Ok(()),
    };
    Err(Error::Token(format!("{problem}: create a new one with `remuda token create --server`")))
}

/// A published port would take the packets that are meant for etcd.
fn check_ports(environments: &Environments, etcd_ports: &[u16]) -> Result<(), Error> {
    for state in environments.all().iter().map(|fleet| fleet.state()) {
        for service in state.services.values() {
            let mut published = service
                .spec
                .ports
                .iter()
                .filter(|port| port.protocol == Protocol::Tcp)
                .filter_map(|port| port.published);
            if let Some(port) = published.find(|port| etcd_ports.contains(port)) {
                return Err(Error::Conflict(format!(
                    "service {}/{} publishes port {port}, which etcd needs: start the servers with another --etcd-port",
                    service.stack, service.name
                )));
            }
        }
    }
    Ok(())
}

fn taken(name: &str, address: &str) -> Error {
    Error::Conflict(format!(
        "the fleet already has the server {name} at {address}: choose another --name and address, or remove that \
         server first with `remuda servers rm {name}`"
    ))
}

/// Stores the record, in place of any earlier join that is in its way.
async fn register(
    environments: &Arc<Environments>,
    etcd: &Etcd,
    request: &JoinRequest,
    wanted: ServerRecord,
) -> Result<ServerRecord, Error> {
    upkeep::settle_joins(environments, etcd).await?;
    for other in records(environments) {
        let is_same_place = other.name == wanted.name || other.address == wanted.address;
        if other.secret_digest == wanted.secret_digest {
            let is_unchanged = (&other.address, &other.peer_url) == (&wanted.address, &wanted.peer_url);
            let is_recent = other.created_ms + SILENCE_MAX_MS / 2 > wanted.created_ms && other.name == wanted.name;
            match (other.is_joining, is_unchanged) {
                (false, true) => return Ok(other),
                (false, false) => return Err(taken(&other.name, &other.address)),
                (true, true) if is_recent => return Ok(other),
                (true, true) => {}
                (true, false) => remove::remove_member(etcd, &other).await?,
            }
        } else if other.is_joining && (is_same_place || other.created_ms + SILENCE_MAX_MS < wanted.created_ms) {
            remove::give_up(environments, etcd, other).await?;
        } else if other.is_joining {
            return Err(anyhow::anyhow!("server {} is joining, and servers join one at a time", other.name).into());
        } else if is_same_place || (!wanted.peer_url.is_empty() && other.peer_url == wanted.peer_url) {
            return Err(taken(&other.name, &other.address));
        }
    }
    let (token_secret, record) = (request.token_secret.clone(), wanted.clone());
    environments.default.change(move |state, now_ms| store(state, record, &token_secret, now_ms)).await?;
    Ok(wanted)
}

fn store(state: &mut State, record: ServerRecord, token_secret: &str, now_ms: u64) -> Result<(), Error> {
    check_not_rotating(state)?;
    let mut servers = state.fleet.servers.clone();
    if let Some(earlier) = servers.iter_mut().find(|server| server.secret_digest == record.secret_digest) {
        *earlier = ServerRecord { key_digest: earlier.key_digest.clone(), ..record };
    } else {
        if servers.len() >= SERVERS_MAX {
            return Err(Error::Conflict(format!("a fleet has at most {SERVERS_MAX} servers")));
        }
        check_token(state, token_secret, now_ms)?;
        state
            .tokens
            .get_mut(&token_digest(token_secret))
            .into_iter()
            .for_each(|token| Arc::make_mut(token).uses_left -= 1);
        let mut name = format!("server-{}", record.name);
        while state.keys.values().any(|key| key.name == name) {
            name.push_str("-2");
        }
        state.record(
            now_ms,
            EventKind::KeyCreated,
            name.clone(),
            format!("with host access, for server {}", record.name),
        );
        state.keys.insert(record.key_digest.clone(), Arc::new(ApiKey { name, created_ms: now_ms, host_access: true }));
        servers.push(record);
    }
    state.set_servers(servers);
    Ok(())
}

/// Adds the server's member as a learner, or promotes it. Returns its configuration, and whether it is a voter.
async fn enrol(
    etcd: &Etcd,
    own: Managed,
    record: &ServerRecord,
    request: &JoinRequest,
) -> Result<(Backend, bool), Error> {
    let mut entries = roster::list(etcd).await?;
    if entries.iter().all(|entry| entry.peer_url != record.peer_url) {
        roster::add_learner(etcd, &record.peer_url).await?;
        entries = roster::list(etcd).await?;
    }
    let entry =
        entries.iter().find(|entry| entry.peer_url == record.peer_url).context("etcd does not list the member yet")?;
    let is_running = request.running_as == Some(entry.id);
    let is_voter = is_running && (!entry.is_learner || roster::promote(etcd, entry.id).await.is_ok());
    let initial_cluster = roster::initial_cluster(&entries, &record.name, &record.peer_url);
    Ok((
        Backend::Managed(Managed { peer_port: request.peer_port, member_id: entry.id, initial_cluster, ..own }),
        is_voter,
    ))
}

/// Records that a server has finished joining.
pub(super) async fn complete(environments: &Environments, secret_digest: String) -> Result<(), Error> {
    let completed = environments.default.change(move |state, now_ms| {
        let mut servers = state.fleet.servers.clone();
        for server in servers.iter_mut().filter(|server| server.secret_digest == secret_digest && server.is_joining) {
            server.is_joining = false;
            state.record(now_ms, EventKind::ServerJoined, server.name.clone(), format!("address {}", server.address));
        }
        state.set_servers(servers);
        Ok::<_, Error>(())
    });
    Ok(completed.await.map(drop)?)
}
