//! Adds the administrator key that root on the server's host requests with `remuda recover admin-key`.
//!
//! The command cannot open the store of a running server, so it writes the key to a file in the data directory. The
//! server stores the key and then renames that file to `admin.key`. Both steps can be repeated after a crash. A
//! follower asks the leader to store the key.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use axum::Router;
use axum::body::Body;
use axum::routing::post;
use http::{HeaderMap, Method, StatusCode, header};
use remuda_api::event::EventKind;
use remuda_decide::state::{ApiKey, State};

use crate::data_dir::{self, ADMIN_KEY_FILE, PENDING_KEY_FILE};
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::pki::token;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const LEADER_PATH: &str = "/cluster/admin-key";
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Stores `key` as an administrator key unless it is stored already, and returns its name.
pub(crate) fn add(state: &mut State, key: &str, now_ms: u64) -> String {
    let digest = token::digest_of(key);
    if let Some(stored) = state.keys.get(&digest) {
        return stored.name.clone();
    }
    let (mut name, mut number) = ("admin".to_owned(), 1);
    while state.keys.values().any(|stored| stored.name == name) {
        number += 1;
        name = format!("admin-{number}");
    }
    state.keys.insert(digest, Arc::new(ApiKey { name: name.clone(), created_ms: now_ms, host_access: true }));
    state.record(now_ms, EventKind::KeyCreated, name.clone(), "with host access, by root on the server's host");
    name
}

/// Accepts requested keys until the future is dropped. A repeated error is logged once.
pub(super) async fn watch(environments: Arc<Environments>) {
    let mut last_error = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let error = accept(&environments).await.err().map(|error| format!("{error:#}"));
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::error!("cannot add the requested administrator key: {error}");
        }
        last_error = error;
    }
}

/// Accepts the requested key, if there is one.
pub(super) async fn accept(environments: &Environments) -> anyhow::Result<()> {
    let data_dir = &environments.common().data_dir;
    let pending = data_dir.join(PENDING_KEY_FILE);
    if is_revoked_again(environments) {
        crate::recover::request_admin_key(data_dir)?;
    }
    let key = match std::fs::read_to_string(&pending) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read.with_context(|| format!("cannot read {}", pending.display()))?.trim().to_owned(),
    };
    ensure!(token::is_key(&key), "{} does not contain a key: delete it", pending.display());
    let name = if environments.is_leading() {
        store(&environments.default, key).await?
    } else {
        let stored = tokio::time::timeout(LEADER_TIMEOUT, ask_leader(environments, key)).await;
        stored.context("the leader did not respond")??
    };
    let path = data_dir.join(ADMIN_KEY_FILE);
    let renamed = std::fs::rename(&pending, &path).and_then(|()| data_dir::sync(data_dir));
    renamed.with_context(|| format!("cannot write {}", path.display()))?;
    tracing::info!("added the administrator key `{name}`; it is in {}", path.display());
    Ok(())
}

/// Whether `admin.key` has a key of a restored backup that turned out to be revoked. Its successor is lost.
fn is_revoked_again(environments: &Environments) -> bool {
    let revoked = &environments.default.state().restore.revocations.keys;
    let read = || std::fs::read_to_string(environments.common().data_dir.join(ADMIN_KEY_FILE));
    !revoked.is_empty() && read().is_ok_and(|key| revoked.contains(&token::digest_of(key.trim())))
}

async fn store(fleet: &Arc<Fleet>, key: String) -> anyhow::Result<String> {
    Ok(fleet.change(move |state, now_ms| Ok::<_, Infallible>(add(state, &key, now_ms))).await?.0)
}

async fn ask_leader(environments: &Environments, key: String) -> anyhow::Result<String> {
    let common = environments.common();
    let leader = common.replication.leader().context("the servers have no leader")?;
    let response = common.members.peers()?.send(Method::POST, &leader, LEADER_PATH, key.into_bytes()).await?;
    Ok(response.text().await?)
}

/// The leader's end of [`ask_leader`]. Only a listed server may use it, because a removed one still has the cluster key.
pub(super) fn router(environments: Arc<Environments>) -> Router {
    let handler = move |headers: HeaderMap, body: Body| async move {
        let secret = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let (digest, state) = (secret.map(token::digest_of), environments.default.state());
        if !digest.is_some_and(|digest| state.is_server_secret(&digest)) {
            return (StatusCode::FORBIDDEN, "only a server of this fleet may use this path".to_owned());
        }
        let body = axum::body::to_bytes(body, 1 << 10).await.unwrap_or_default();
        let key = String::from_utf8_lossy(&body).into_owned();
        if !token::is_key(&key) {
            return (StatusCode::BAD_REQUEST, "the body is not a key".to_owned());
        }
        match store(&environments.default, key).await {
            Ok(name) => (StatusCode::OK, name),
            Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        }
    };
    Router::new().route(LEADER_PATH, post(handler))
}
