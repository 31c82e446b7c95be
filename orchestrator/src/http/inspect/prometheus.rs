//! The routes for Prometheus that need a key: service discovery, an environment's metrics and those of each agent.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{HeaderMap, StatusCode, Uri, header};
use remuda_api::link::{FrameKind, OrderKind, SeeOrder};
use remuda_api::resource::Problem;
use remuda_api::stats::METRICS_QUESTION;
use remuda_decide::traffic;
use remuda_stats::discovery::{self, Role, TargetGroup};
use remuda_sys::metrics::CONTENT_TYPE;

use super::stats::without_blocking;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;
use crate::http::request::query::{Query, wrong};
use crate::orders::Session;

/// The port on which agents serve metrics by default.
const AGENT_PORT: u16 = 8444;
/// Far more than the metrics of a host with thousands of services.
const METRICS_MAX_BYTES: usize = 32 << 20;
/// The default scrape timeout of Prometheus.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

/// List scrape targets for Prometheus
///
/// The response has the format of Prometheus's HTTP service discovery.
#[utoipa::path(get, path = "/v1/prometheus/targets", tag = "statistics", operation_id = "list_scrape_targets",
    params(("role" = Option<String>, Query, description = "fleet (the default), server, agents or containers."),
        ("port" = Option<u16>, Query, description = "With role=agents, the port of --metrics-listen. The default is 8444.")),
    responses((status = 200, body = Vec<TargetGroup>), (status = 422, body = Problem)))]
pub async fn targets(
    Extension(fleet): Extension<Arc<Fleet>>,
    uri: Uri,
    headers: HeaderMap,
    query: Query,
) -> Result<Json<Vec<TargetGroup>>, Refusal> {
    let query = query.only(&["role", "port"])?;
    let role = query.words("role")?.pop().unwrap_or_default();
    let port = match (query.text("port"), query.number("port")?) {
        (None, _) => AGENT_PORT,
        (Some(_), port) if port != 0 && role == Role::Agents => port,
        _ => return Err(wrong("port", "must be from 1 to 65535, and requires `role=agents`")),
    };
    let dialled =
        uri.authority().map(|authority| authority.as_str()).or_else(|| headers.get(header::HOST)?.to_str().ok());
    Ok(Json(discovery::targets(&fleet.state(), role, dialled.unwrap_or(&fleet.address), port)))
}

/// Read the environment's Prometheus metrics
///
/// They have the replicas and the resource usage of each service, the state of each host, and the open problems.
#[utoipa::path(get, path = "/v1/metrics", tag = "statistics", operation_id = "read_environment_metrics",
    responses((status = 200, content_type = "text/plain")))]
pub async fn environment(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
) -> Result<Response, Refusal> {
    let response = without_blocking(move || {
        let state = fleet.state();
        let services: Vec<_> = state.services.values().map(|one| remuda_decide::view::service(&state, one)).collect();
        let usage = remuda_stats::metrics::encode(&state, &fleet.stats, &services, fleet.now_ms());
        let list = || traffic::view::list(&state, &fleet.memory.traffic(), None, fleet.now_ms());
        let backends = if traffic::adaptive::is_needed(&state) { list() } else { Vec::new() };
        let usage = usage + &remuda_stats::backend_metrics::encode(&backends);
        Ok(page((usage + &crate::status::metrics(&environments, &fleet)).into_bytes()))
    });
    response.await
}

/// Read the Prometheus metrics of a host
///
/// The server fetches them over the agent's connection, so the agent needs no open port.
#[utoipa::path(get, path = "/v1/hosts/{name}/metrics", tag = "statistics", operation_id = "read_host_metrics",
    params(("name" = String, Path,)),
    responses((status = 200, content_type = "text/plain"), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn host(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<Response, Refusal> {
    let node_id =
        fleet.state().node_by_name(&name).map(|node| node.id).ok_or_else(|| Refusal::not_found("host", &name))?;
    let session = fleet.orders.open(node_id, OrderKind::See(SeeOrder { question: METRICS_QUESTION.into() })).await?;
    let text = tokio::time::timeout(METRICS_TIMEOUT, collect(session)).await.unwrap_or(Err("it timed out".into()));
    text.map(page)
        .map_err(|why| Refusal::new(StatusCode::CONFLICT, format!("cannot read the metrics of {name}: {why}")))
}

async fn collect(mut session: Session) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    while text.len() <= METRICS_MAX_BYTES {
        match session.next().await.ok_or("the connection to the host was lost")? {
            FrameKind::Stdout(bytes) => text.extend(bytes),
            FrameKind::Error(why) => return Err(why),
            FrameKind::Exit(_) => return Ok(text),
            _ => {}
        }
    }
    Err("they are larger than 32 MiB".into())
}

fn page(text: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, CONTENT_TYPE), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")], text).into_response()
}
