//! `/v1/whoami`, `/v1/logout` and `/v1/sessions`.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{HeaderMap, StatusCode, header};
use remuda_access::{Caller, trail};
use remuda_api::login::{Session, Whoami};
use remuda_api::resource::Problem;
use remuda_login::{cookie, sessions};

use super::outcome::stored;
use crate::environments::Environments;
use crate::http::request::problem::Refusal;

type All = State<Arc<Environments>>;

/// Show the identity of the request, and its roles
#[utoipa::path(get, path = "/v1/whoami", tag = "login", operation_id = "whoami",
    responses((status = 200, body = Whoami)))]
pub async fn whoami(State(all): All, Extension(caller): Extension<Caller>, headers: HeaderMap) -> Response {
    let shown = sessions::whoami(&caller.identity, &all.states(), &headers);
    ([(header::CACHE_CONTROL, "no-store")], Json(shown)).into_response()
}

/// End the session of the request
#[utoipa::path(post, path = "/v1/logout", tag = "login", operation_id = "end_session",
    responses((status = 204), (status = 409, body = Problem)))]
pub async fn log_out(State(all): All, Extension(caller): Extension<Caller>) -> Result<Response, Refusal> {
    trail::set_object(&caller.actor.name);
    stored(all.default.change(move |state, _| sessions::log_out(state, &caller.identity)).await)?;
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie::set(cookie::SESSION, "", 0))]).into_response())
}

/// List sessions
///
/// An administrator sees all sessions, and a user their own.
#[utoipa::path(get, path = "/v1/sessions", tag = "login", operation_id = "list_sessions",
    responses((status = 200, body = [Session])))]
pub async fn list(State(all): All, Extension(caller): Extension<Caller>) -> Json<Vec<Session>> {
    Json(sessions::list(&all.default.state(), &caller.identity, all.default.now_ms()))
}

/// Revoke a session
///
/// Its open streams end too. An administrator can revoke any session, and a user their own.
#[utoipa::path(delete, path = "/v1/sessions/{id}", tag = "login", operation_id = "revoke_session",
    params(("id" = String, Path,)), responses((status = 204), (status = 404, body = Problem)))]
pub async fn revoke(
    State(all): All,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Result<StatusCode, Refusal> {
    let user = stored(all.default.change(move |state, _| sessions::revoke(state, &caller.identity, &id)).await)?;
    trail::set_detail(&format!("of user {user}"));
    Ok(StatusCode::NO_CONTENT)
}
