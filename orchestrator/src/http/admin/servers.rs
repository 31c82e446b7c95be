//! `/v1/servers`: the servers of the fleet, and the promotion of a host to a server.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{StatusCode, header};
use remuda_api::event::EventKind;
use remuda_api::link::{FrameKind, OrderKind};
use remuda_api::resource::{Host, Problem};
use remuda_api::servers::{PROMOTE_FEATURE, PromoteOrder, Server};
use remuda_cluster::member::token::Token as ServerToken;
use remuda_decide::state::Token;
use remuda_decide::view;

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Refusal;
use crate::pki::token;
use crate::servers::{self, Error, admit, health};

/// The agent redeems the token at once, but may have to wait for another server that is joining.
const PROMOTE_LIMIT: Duration = Duration::from_secs(240);

/// List the servers
///
/// The server that handles the request asks the others for their status. This also works without a quorum.
#[utoipa::path(get, path = "/v1/servers", tag = "servers", operation_id = "list_servers",
    responses((status = 200, body = [Server])))]
pub async fn list(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
) -> Json<Vec<Server>> {
    Json(health::list(&environments, &fleet.state()).await)
}

/// Remove a server
///
/// The server stops as soon as it learns of its removal. Its host stays in the fleet. If it is the leader, it hands
/// over first, and the response is 503 with `Retry-After`.
#[utoipa::path(delete, path = "/v1/servers/{name}", tag = "servers", operation_id = "remove_server",
    params(("name" = String, Path, description = "The name of the server, or its `IP:PORT`.")),
    responses((status = 204), (status = 403, body = Problem), (status = 404, body = Problem),
        (status = 409, body = Problem), (status = 503, body = Problem)))]
pub async fn remove(
    State(environments): State<Arc<Environments>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<Response, Refusal> {
    let removed = to_its_end(servers::remove::remove(environments, name, caller.to_string())).await;
    Ok(removed.map(|()| StatusCode::NO_CONTENT).into_response())
}

/// Start a server on a host
///
/// The host's agent starts a server, which joins the fleet. `GET /v1/servers` shows when it is healthy.
#[utoipa::path(post, path = "/v1/hosts/{name}/promote", tag = "servers", operation_id = "promote_host",
    params(("name" = String, Path,)),
    responses((status = 200, body = Host), (status = 403, body = Problem), (status = 404, body = Problem),
        (status = 409, body = Problem), (status = 503, body = Problem)))]
pub async fn promote(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<Json<Host>, Refusal> {
    let node = fleet.state().node_by_name(&name).cloned().ok_or_else(|| Refusal::not_found("host", &name))?;
    let conflict = |why: &str| Refusal::new(StatusCode::CONFLICT, format!("cannot promote host {name}: {why}"));
    let host = || {
        let state = fleet.state();
        Json(health::with_status(&environments, &state, view::host(&state, state.nodes.get(&node.id).unwrap_or(&node))))
    };
    if node.facts.is_manager {
        return Ok(host());
    }
    if !fleet.state().fleet.is_default() {
        return Err(conflict("a server holds the secrets of all environments, so its host must be in the default one"));
    }
    if !node.facts.features.iter().any(|feature| feature == PROMOTE_FEATURE) {
        return Err(conflict("its agent is too old: upgrade it first"));
    }
    let (family, advertise) = match environments.common().members.identity().advertise {
        IpAddr::V4(_) => ("IPv4", node.facts.underlay_ip.parse().ok().map(IpAddr::V4)),
        IpAddr::V6(_) => ("IPv6", node.facts.address6().map(IpAddr::V6)),
    };
    let Some(advertise) = advertise else {
        return Err(conflict(&format!("the servers reach each other over {family}, and it has no {family} address")));
    };
    let states = environments.states();
    if advertise.is_ipv4() && states.iter().flat_map(|state| state.nodes.values()).any(|node| node.is_ipv6_only()) {
        return Err(conflict(
            "its server would not accept the hosts with only IPv6: start a server on it with --listen '[::]:8443' instead",
        ));
    }
    let secret = token::new_secret().0;
    let (digest, message) = (admit::token_digest(&secret), format!("to promote host {name}, by {caller}"));
    let created = environments.default.change(move |state, now_ms| {
        let expires_ms = now_ms + PROMOTE_LIMIT.as_millis() as u64;
        token::add(state, digest, Token { uses_left: 1, expires_ms }, now_ms);
        state.record(now_ms, EventKind::TokenCreated, "fleet", message);
        Ok::<_, Refusal>(())
    });
    created.await?;
    let order = OrderKind::Promote(PromoteOrder {
        join_address: fleet.address.clone(),
        token: ServerToken { ca_digest: fleet.ca.digest(), secret }.text(),
        name: node.name.clone(),
        advertise: advertise.to_string(),
    });
    let mut session = fleet.orders.open(node.id, order).await.map_err(|error| conflict(&error.to_string()))?;
    match tokio::time::timeout(PROMOTE_LIMIT, session.next()).await {
        Ok(Some(FrameKind::Exit(0))) => Ok(host()),
        Ok(Some(FrameKind::Error(why))) => Err(conflict(&why)),
        _ => Err(conflict("its agent did not report a result: check `remuda servers`, and try again")),
    }
}

/// Runs a change of the servers to its end, even if the client goes away.
pub(crate) async fn to_its_end<T: Send + 'static>(
    change: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    tokio::spawn(remuda_access::trail::carry(change)).await.map_err(anyhow::Error::from)?
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let refusal = |status| Refusal::new(status, self.to_string());
        match self {
            Error::Token(_) => refusal(StatusCode::FORBIDDEN).into_response(),
            Error::Conflict(_) => refusal(StatusCode::CONFLICT).into_response(),
            Error::Unknown(_) => refusal(StatusCode::NOT_FOUND).into_response(),
            Error::Unavailable(_) => {
                ([(header::RETRY_AFTER, "1")], refusal(StatusCode::SERVICE_UNAVAILABLE)).into_response()
            }
        }
    }
}
