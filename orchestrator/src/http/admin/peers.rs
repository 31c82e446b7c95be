//! The routes that only servers use. They are not part of the public API, and take no API key.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use http::{HeaderMap, StatusCode, header};
use remuda_api::access::AuditEntry;
use remuda_api::image::ImageBlob;
use remuda_cluster::member::protocol::{JOIN_PATH, JoinRequest, STATUS_PATH, Status};
use tokio::io::AsyncReadExt;

use super::servers::to_its_end;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::problem::{Body, Refusal};
use crate::pki::token;
use crate::servers::{Error, admit, images};

const CHUNK_BYTES: usize = 128 << 10;

type All = State<Arc<Environments>>;

pub(crate) fn router() -> Router<Arc<Environments>> {
    Router::new()
        .route(JOIN_PATH, post(join))
        .route(STATUS_PATH, get(status))
        .route(crate::audit::PEER_PATH, post(audit))
        .route("/peer/images/{environment}", post(fetch))
        .route("/peer/images/{environment}/{digest}", get(download))
}

async fn join(State(environments): All, Body(request): Body<JoinRequest>) -> Response {
    let admitted = to_its_end(admit::admit(environments.clone(), request)).await;
    if let Err(error @ Error::Token(_)) = &admitted {
        environments.default.audit_refusal("server join".into(), error.to_string()).await;
    }
    admitted.map(Json).into_response()
}

/// Accepts the secret of a listed server.
fn authenticate(environments: &Environments, headers: &HeaderMap) -> Result<(), Refusal> {
    let secret = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let (digest, state) = (token::digest_of(secret.unwrap_or_default()), environments.default.state());
    if state.fleet.removed_servers.contains(&digest) {
        return Err(Refusal::new(StatusCode::GONE, "this server has been removed from the fleet"));
    }
    if secret.is_none() || !state.is_server_secret(&digest) {
        return Err(Refusal::new(StatusCode::UNAUTHORIZED, "only the servers of the fleet can use this path"));
    }
    Ok(())
}

fn environment(environments: &Environments, id: &str) -> Result<Arc<Fleet>, Refusal> {
    let found = environments.find(|state| id.parse() == Ok(state.fleet.environment_id));
    found.ok_or_else(|| Refusal::not_found("environment", id))
}

async fn status(State(environments): All, headers: HeaderMap) -> Result<Json<Status>, Refusal> {
    authenticate(&environments, &headers)?;
    let status = environments.common().members.status().await;
    Ok(Json(Status { has_leader: environments.common().replication.leader().is_some(), ..status }))
}

/// Takes the entries of the requests that a follower rejected itself.
async fn audit(State(environments): All, request: axum::extract::Request) -> Result<StatusCode, Refusal> {
    authenticate(&environments, request.headers())?;
    if !environments.is_leading() {
        return Err(Refusal::retryable("this server is not the leader"));
    }
    let Body(entries) = <Body<Vec<AuditEntry>> as axum::extract::FromRequest<()>>::from_request(request, &()).await?;
    let retention = *environments.default.state().access.audit_retention;
    for entry in entries {
        environments.audit.record(entry, retention).await;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Responds when this server has the files.
async fn fetch(
    State(environments): All,
    Path(id): Path<String>,
    headers: HeaderMap,
    Body(blobs): Body<Vec<ImageBlob>>,
) -> Result<StatusCode, Refusal> {
    authenticate(&environments, &headers)?;
    let fleet = environment(&environments, &id)?;
    for blob in &blobs {
        let fetched = images::fetch(&environments, &fleet, blob).await;
        fetched.map_err(|error| Refusal::new(StatusCode::BAD_GATEWAY, format!("{error:#}")))?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn download(
    State(environments): All,
    Path((id, digest)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<axum::body::Body, Refusal> {
    authenticate(&environments, &headers)?;
    let missing = || Refusal::not_found("file", &digest);
    let path = environment(&environments, &id)?.images.get().ok_or_else(missing)?.blobs.path(&digest)?;
    let file = tokio::fs::File::open(path).await.map_err(|_| missing())?;
    Ok(axum::body::Body::from_stream(futures::stream::try_unfold(file, |mut file| async move {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let count = file.read_buf(&mut chunk).await?;
        Ok::<_, std::io::Error>((count > 0).then_some((chunk, file)))
    })))
}
