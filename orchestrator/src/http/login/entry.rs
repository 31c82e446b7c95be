//! `/v1/login`: the routes that begin a session. They need no credentials.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::{Extension, Json};
use http::header::{CACHE_CONTROL, SET_COOKIE};
use http::{HeaderMap, StatusCode};
use remuda_access::{Actor, ActorKind, trail};
use remuda_api::login::{
    DeviceLogin, DevicePoll, DeviceStart, DeviceStatus, LOCAL, LoggedIn, LoginMethod, PasswordLogin,
};
use remuda_api::resource::Problem;
use remuda_login::provider::flow::{BROWSER_LOGIN_S, Callback, Flow, Poll, Ticket};
use remuda_login::provider::{self, Connector};
use remuda_login::sessions::{self, Verified};
use remuda_login::{Source, cookie};

use super::outcome::stored;
use crate::environments::Environments;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;

type All = State<Arc<Environments>>;

/// List the ways to log in
#[utoipa::path(get, path = "/v1/login/providers", tag = "login", operation_id = "list_login_methods",
    responses((status = 200, body = [LoginMethod])))]
pub async fn methods(State(all): All) -> Json<Vec<LoginMethod>> {
    Json(provider::methods(&all.default.state()))
}

/// Log in with a password
///
/// For local accounts and LDAP.
#[utoipa::path(post, path = "/v1/login", tag = "login", operation_id = "begin_session", request_body = PasswordLogin,
    responses((status = 200, body = LoggedIn), (status = 401, body = Problem), (status = 403, body = Problem),
        (status = 429, body = Problem), (status = 502, body = Problem), (status = "default", body = Problem)))]
pub async fn with_password(
    State(all): All,
    Extension(source): Extension<Source>,
    Body(login): Body<PasswordLogin>,
) -> Result<Response, Refusal> {
    let (state, wants_cookie) = (all.default.state(), login.cookie);
    let name = login.provider.clone().unwrap_or_else(|| LOCAL.to_owned());
    let connector = connector(&all, &name)?;
    // People type their password into the wrong field, so an unknown local name is not recorded.
    if name != LOCAL {
        trail::set_object(&format!("{}@{name}", login.user));
    } else if state.logins.users.contains_key(&login.user) {
        trail::set_object(&login.user);
    }
    let verified = connector.verify_password(&state, login).await?;
    let lifetime_s = verified.lifetime_s();
    let mut session = begin(&all, verified, source).await?;
    let cookie = session.token.take_if(|_| wants_cookie).map(|token| cookie::set(cookie::SESSION, &token, lifetime_s));
    let cookie = AppendHeaders(cookie.map(|cookie| (SET_COOKIE, cookie)));
    Ok(([(CACHE_CONTROL, "no-store")], cookie, Json(session)).into_response())
}

/// Begin a device login
///
/// For OpenID Connect and GitHub. The user enters the code at the returned URL, while the client polls for the session.
#[utoipa::path(post, path = "/v1/login/device", tag = "login", operation_id = "begin_device_login",
    request_body = DeviceStart,
    responses((status = 200, body = DeviceLogin), (status = 502, body = Problem), (status = "default", body = Problem)))]
pub async fn begin_on_device(State(all): All, Body(start): Body<DeviceStart>) -> Result<Json<DeviceLogin>, Refusal> {
    let login = connector(&all, &start.provider)?.begin_on_device(all.default.now_ms()).await?;
    trail::skip();
    Ok(Json(login))
}

/// Poll a device login
#[utoipa::path(post, path = "/v1/login/device/token", tag = "login", operation_id = "poll_device_login",
    request_body = DevicePoll,
    responses((status = 200, body = DeviceStatus), (status = 401, body = Problem), (status = "default", body = Problem)))]
pub async fn poll_device(
    State(all): All,
    Extension(source): Extension<Source>,
    Body(poll): Body<DevicePoll>,
) -> Result<Json<DeviceStatus>, Refusal> {
    let ticket = Ticket::decrypt(&poll.handle, Flow::Device, &all.default.vault, all.default.now_ms())?;
    let status = match connector(&all, &ticket.provider)?.poll_device(&ticket).await? {
        Poll::Approved(user) => DeviceStatus { session: Some(begin(&all, user, source).await?), slow_down: false },
        waiting => {
            trail::skip();
            DeviceStatus { session: None, slow_down: matches!(waiting, Poll::SlowDown) }
        }
    };
    Ok(Json(status))
}

/// Begin a login in a browser
///
/// For OpenID Connect and GitHub. It uses the authorization code flow with PKCE.
#[utoipa::path(get, path = "/v1/login/browser/{provider}", tag = "login", operation_id = "begin_browser_login",
    params(("provider" = String, Path,),
        ("return_to" = Option<String>, Query, description = "The path to open afterwards. The default is `/v1/whoami`.")),
    responses((status = 303, description = "To the provider's login page."), (status = "default", body = Problem)))]
pub async fn begin_in_browser(State(all): All, Path(name): Path<String>, headers: HeaderMap, query: Query) -> Response {
    to_provider(&all, &name, &headers, query).await.unwrap_or_else(|error| failure(error, &headers))
}

async fn to_provider(all: &Environments, name: &str, headers: &HeaderMap, query: Query) -> Result<Response, Refusal> {
    let query = query.only(&["return_to"])?;
    let origin = cookie::own_origin(headers);
    let origin =
        origin.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "the `Host` header is missing or invalid"))?;
    let (return_to, now_ms) = (query.text("return_to").unwrap_or("/v1/whoami"), all.default.now_ms());
    let (page, ticket) = connector(all, name)?.begin_in_browser(&origin, return_to, now_ms).await?;
    Ok(redirect(&page, vec![cookie::set(cookie::FLOW, &ticket, BROWSER_LOGIN_S)]))
}

/// Complete a login in a browser
///
/// Register this URL with the provider. The response sets the session cookie.
#[utoipa::path(get, path = "/v1/login/callback/{provider}", tag = "login", operation_id = "finish_browser_login",
    params(("provider" = String, Path,), ("state" = Option<String>, Query,), ("code" = Option<String>, Query,),
        ("error" = Option<String>, Query,), ("error_description" = Option<String>, Query,)),
    responses((status = 303, description = "To the path in `return_to`."), (status = 401, body = Problem),
        (status = "default", body = Problem)))]
pub async fn finish_in_browser(
    State(all): All,
    Extension(source): Extension<Source>,
    Path(name): Path<String>,
    headers: HeaderMap,
    query: Query,
) -> Response {
    from_provider(&all, source, &name, &headers, &query).await.unwrap_or_else(|error| failure(error, &headers))
}

async fn from_provider(
    all: &Environments,
    source: Source,
    name: &str,
    headers: &HeaderMap,
    query: &Query,
) -> Result<Response, Refusal> {
    let ticket = cookie::read(headers, cookie::FLOW).unwrap_or_default();
    let ticket = Ticket::decrypt(ticket, Flow::Browser, &all.default.vault, all.default.now_ms())?;
    let callback = Callback {
        state: query.text("state"),
        code: query.text("code"),
        error: query.text("error"),
        error_description: query.text("error_description"),
    };
    let verified = connector(all, name)?.finish_in_browser(&ticket, callback).await?;
    let lifetime_s = verified.lifetime_s();
    let token = begin(all, verified, source).await?.token.unwrap_or_default();
    Ok(redirect(
        &ticket.return_to,
        vec![cookie::set(cookie::SESSION, &token, lifetime_s), cookie::set(cookie::FLOW, "", 0)],
    ))
}

/// A page for a browser, and the usual JSON for other clients.
fn failure(error: Refusal, headers: &HeaderMap) -> Response {
    let (status, message) = error.summary();
    let page = remuda_ui::pages::login_failed(headers, status, message);
    page.map_or_else(|| error.into_response(), |page| page.map(axum::body::Body::from))
}

pub(super) fn redirect(target: &str, cookies: Vec<String>) -> Response {
    let cookies = AppendHeaders(cookies.into_iter().map(|cookie| (SET_COOKIE, cookie)));
    ([(CACHE_CONTROL, "no-store")], cookies, Redirect::to(target)).into_response()
}

fn connector<'a>(all: &'a Environments, name: &str) -> Result<Connector<'a>, remuda_login::Error> {
    Connector::open(&all.default.state(), name, &all.default.vault, &all.limits)
}

async fn begin(all: &Environments, verified: Verified, Source(address): Source) -> Result<LoggedIn, Refusal> {
    let (name, states) = (verified.full_name(), all.states());
    trail::set_object(&name);
    let change = all
        .default
        .change(move |state, now_ms| sessions::begin(state, &states, &verified, address.to_string(), now_ms));
    let session = stored(change.await)?;
    trail::set_actor(&Actor { kind: ActorKind::User, name });
    if let Some(warning) = &session.warning {
        trail::set_detail(warning);
    }
    Ok(session)
}
