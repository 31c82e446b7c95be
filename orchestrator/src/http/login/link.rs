//! `/v1/ui/links` and `/v1/login/link`: one-time login links for the web UI.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{Method, StatusCode};
use remuda_access::{Caller, trail};
use remuda_api::resource::Problem;
use remuda_api::resource::ui::{LoginLink, LoginLinkCreate};
use remuda_login::{Source, cookie, link};

use super::entry::redirect;
use super::outcome::stored;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;

/// Create a one-time login link
///
/// The link is valid for five minutes. Its session has the rights of the request's key or session, and ends with it.
#[utoipa::path(post, path = "/v1/ui/links", tag = "login", operation_id = "create_login_link",
    request_body = LoginLinkCreate,
    responses((status = 200, body = LoginLink), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    State(all): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Body(request): Body<LoginLinkCreate>,
) -> Result<Json<LoginLink>, Refusal> {
    let record = fleet.state().fleet.clone();
    let overview = if record.is_default() { "/".to_owned() } else { format!("/?env={}", record.environment) };
    let return_to = request.return_to.unwrap_or(overview);
    let change = all.default.change(move |state, now_ms| link::create(state, &caller.identity, return_to, now_ms));
    let public_names = remuda_ingress::server_names::served(&all.default.state(), all.default.now_ms());
    Ok(Json(LoginLink { public_names, ..stored(change.await)? }))
}

/// Log in with a one-time link
///
/// The response sets the session cookie.
#[utoipa::path(get, path = "/v1/login/link", tag = "login", operation_id = "redeem_login_link",
    params(("code" = String, Query,)),
    responses((status = 303, description = "To the UI."), (status = 401, description = "A page that explains the error."),
        (status = "default", body = Problem)))]
pub async fn redeem(
    State(all): State<Arc<Environments>>,
    Extension(Source(address)): Extension<Source>,
    method: Method,
    query: Query,
) -> Result<Response, Refusal> {
    let code = query.required("code")?.to_owned();
    let Some(actor) = link::author(&all.default.state(), &all.states(), &code, all.default.now_ms()) else {
        trail::set_detail("the login link is not valid");
        return Ok(remuda_ui::pages::link_rejected().map(axum::body::Body::from));
    };
    // A link checker must not use up the link.
    if method == Method::HEAD {
        trail::skip();
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let change = all.default.change(move |state, now_ms| link::redeem(state, &code, address.to_string(), now_ms));
    let session = stored(change.await)?;
    trail::set_actor(&actor);
    Ok(redirect(&session.return_to, vec![cookie::set(cookie::SESSION, &session.token, session.lifetime_s)]))
}
