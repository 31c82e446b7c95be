//! `/v1/hosts/{name}/swarm`: the Swarm tasks that share a host's Docker Engine, for `remuda swarm import`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::blob::{Blob, BlobCreate, BlobKind, Content};
use remuda_api::link::OrderKind;
use remuda_api::resource::Problem;
use remuda_api::swarm::{FEATURE, Request, SwarmNode, SwarmPrepare, SwarmSecretImport};
use remuda_decide::blobs;
use remuda_decide::volumes::anonymous;
use serde::de::DeserializeOwned;

use super::volumes::agent::next;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::Once;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;

/// For an answer of the engine, and for the agent's next report.
const TIMEOUT: Duration = Duration::from_secs(25);
/// A large image takes minutes.
const PULL_TIMEOUT: Duration = Duration::from_secs(600);
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Tens of thousands of tasks.
const ANSWER_MAX_BYTES: usize = 16 << 20;

/// Show the Swarm tasks on a host
#[utoipa::path(get, path = "/v1/hosts/{name}/swarm", tag = "hosts", operation_id = "show_swarm_node",
    params(("name" = String, Path,), ("tasks_only" = Option<bool>, Query, description = "Return only the IDs of the tasks.")),
    responses((status = 200, body = SwarmNode), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 503, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(host): Path<String>,
    query: Query,
) -> Result<Json<SwarmNode>, Refusal> {
    let tasks_only = query.only(&["tasks_only"])?.flag("tasks_only")?;
    parsed(&host, &ask(&fleet, &host, Request::Inspect { tasks_only }).await?).map(Json)
}

/// Store a secret that a Swarm task mounts
///
/// The host's agent reads it from the running task, and the server stores it encrypted. Its content is never returned.
/// If a secret of this name exists, it must have the same content.
#[utoipa::path(post, path = "/v1/hosts/{name}/swarm/secrets", tag = "hosts", operation_id = "import_swarm_secret",
    params(("name" = String, Path,)), request_body = SwarmSecretImport,
    responses((status = 200, body = Blob), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem), (status = 503, body = Problem)))]
pub async fn import_secret(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(host): Path<String>,
    once: Once,
    Body(SwarmSecretImport { name, labels, task, path }): Body<SwarmSecretImport>,
) -> Result<Response, Refusal> {
    let content = Content(ask(&fleet, &host, Request::ReadSecret { task, path }).await?);
    let state = fleet.state();
    match blobs::newest(&state, BlobKind::Secret, &name) {
        Some(stored) if fleet.vault.open_blob(stored).as_ref() == Some(&content) => {
            Ok(Json(blobs::view(stored, &blobs::users(&state), None)).into_response())
        }
        Some(_) => Err(Refusal::new(
            StatusCode::CONFLICT,
            format!("secret `{name}` already exists with other content: remove it with `remuda secret rm {name}`"),
        )),
        None => {
            let create = BlobCreate { name, content, labels };
            Ok(super::blobs::create(BlobKind::Secret, &fleet, caller, once, create).await?.into_response())
        }
    }
}

/// Prepare a host to replace its Swarm tasks
///
/// Pulls images, and gives the anonymous volumes of running tasks to replicas of the fleet. Swarm then cannot delete
/// those volumes with their tasks. No task is stopped.
#[utoipa::path(post, path = "/v1/hosts/{name}/swarm/prepare", tag = "hosts", operation_id = "prepare_swarm_node",
    params(("name" = String, Path,)), request_body = SwarmPrepare,
    responses((status = 200, body = SwarmPrepare), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 503, body = Problem)))]
pub async fn prepare(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(host): Path<String>,
    Body(prepare): Body<SwarmPrepare>,
) -> Result<Json<SwarmPrepare>, Refusal> {
    if let Some(replica) = prepare.replicas.values().find(|name| !anonymous::has_service(&fleet.state(), name)) {
        return Err(Refusal::not_found("replica", replica));
    }
    // After an undone import, the tasks have the volumes that the fleet has retired.
    if let Some(node_id) =
        fleet.state().node_by_name(&host).map(|node| node.id).filter(|_| !prepare.replicas.is_empty())
    {
        let replicas = prepare.replicas.clone();
        let allowed = fleet.change(move |state, _| {
            replicas.values().for_each(|replica| anonymous::allow_adoption(state, node_id, replica));
            Ok::<_, Refusal>(())
        });
        allowed.await?;
    }
    let names: Vec<String> = parsed(&host, &ask(&fleet, &host, Request::Prepare(prepare.clone())).await?)?;
    // The scheduler keeps a replica with its volumes only once the host has reported them.
    let is_reported = |name: &String| {
        let state = fleet.state();
        state.node_by_name(&host).is_some_and(|node| node.facts.anonymous_volumes.iter().any(|one| one.name == *name))
    };
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while let Some(name) = names.iter().find(|name| !is_reported(name)) {
        if tokio::time::Instant::now() > deadline {
            return Err(unavailable(&host, format!("it has not reported volume {name}")));
        }
        tokio::time::sleep(REPORT_POLL_INTERVAL).await;
    }
    Ok(Json(prepare))
}

fn unavailable(host: &str, why: impl std::fmt::Display) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, format!("host {host}: {why}"))
}

fn parsed<T: DeserializeOwned>(host: &str, answer: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(answer).map_err(|error| unavailable(host, format!("cannot parse its response: {error}")))
}

async fn ask(fleet: &Fleet, host: &str, request: Request) -> Result<Vec<u8>, Refusal> {
    let node = fleet.state().node_by_name(host).cloned().ok_or_else(|| Refusal::not_found("host", host))?;
    let conflict = |why: String| Refusal::new(StatusCode::CONFLICT, format!("host {host}: {why}"));
    if node.facts.features.iter().all(|feature| feature != FEATURE) {
        return Err(conflict("its agent is too old to import a Swarm: upgrade it".into()));
    }
    let limit = if matches!(request, Request::Prepare(_)) { PULL_TIMEOUT } else { TIMEOUT };
    let order = OrderKind::Swarm(serde_json::to_string(&request).map_err(|error| unavailable(host, error))?);
    let collect = async {
        let mut session = fleet.orders.open(node.id, order).await.map_err(|error| unavailable(host, error))?;
        let mut answer = Vec::new();
        while let Some(bytes) = next(&mut session).await.map_err(conflict)? {
            answer.extend(bytes);
            if answer.len() > ANSWER_MAX_BYTES {
                return Err(unavailable(host, format!("its response is larger than {} MiB", ANSWER_MAX_BYTES >> 20)));
            }
        }
        Ok(answer)
    };
    let answer = tokio::time::timeout(limit, collect).await;
    answer.unwrap_or_else(|_| Err(unavailable(host, format!("no response within {} s", limit.as_secs()))))
}
