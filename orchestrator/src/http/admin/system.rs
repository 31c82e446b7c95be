//! The server itself: version, health, join tokens.

use std::sync::Arc;

use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::event::EventKind;
use remuda_api::link::PROTOCOL_VERSION;
use remuda_api::resource::{FieldError, Problem, TokenCreate, TokenCreated, Version};
use remuda_api::units;
use remuda_decide::state::Token;

use crate::clock::rfc3339;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::pki::token;

/// The wire format and map layout this release's agents have (`abi/`).
const WIRE_FORMAT: u32 = 1;
const MAP_ABI: u32 = 19;

/// Show the server's versions
#[utoipa::path(get, path = "/v1/version", tag = "system", operation_id = "show_version",
    responses((status = 200, body = Version)))]
pub async fn version() -> Json<Version> {
    let (product, commit) = (env!("CARGO_PKG_VERSION").to_owned(), remuda_api::commit::get());
    Json(Version { product, commit, protocol: PROTOCOL_VERSION, wire_format: WIRE_FORMAT, map_abi: MAP_ABI })
}

/// Create a join token
///
/// The token is returned only once.
#[utoipa::path(post, path = "/v1/tokens", tag = "system", operation_id = "create_token",
    request_body = TokenCreate,
    responses((status = 200, body = TokenCreated), (status = 422, body = Problem)))]
pub async fn create_token(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(wish): Body<TokenCreate>,
) -> Result<Answer<TokenCreated>, Refusal> {
    if wish.server {
        caller.require_admin("creating a server token")?;
        if !fleet.state().fleet.is_default() {
            let why = "servers belong to all environments: create the token in the default environment";
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
    }
    check(&wish)?;
    let (digest, token, join_command) = new_token(&fleet, wish.server);
    let uses = wish.uses;
    let answer = move |_, expires_ms| TokenCreated { token, uses, expires: rfc3339(expires_ms), join_command };
    let change = once.change(&fleet, answer, move |state, now_ms| {
        let expires_ms = now_ms + wish.ttl_s * 1000;
        if wish.rotate {
            state.tokens.clear();
        }
        token::add(state, digest, Token { uses_left: uses, expires_ms }, now_ms);
        let message = format!("valid for {} until {}", units::counted(uses.into(), "use"), rfc3339(expires_ms));
        let message = if wish.server { format!("for servers, {message}") } else { message };
        state.record(now_ms, EventKind::TokenCreated, "fleet", message);
        Ok(expires_ms)
    });
    change.await
}

/// Returns the token's key in the state, its text, and the command that uses it.
fn new_token(fleet: &Fleet, is_for_servers: bool) -> (String, String, String) {
    let ((secret, digest), ca_digest) = (token::new_secret(), fleet.ca.digest());
    if is_for_servers {
        let digest = crate::servers::admit::token_digest(&secret);
        let text = remuda_cluster::member::token::Token { ca_digest, secret }.text();
        let address = remuda_api::authority::shell_word(&fleet.address);
        let command = format!("echo {text} | remuda server --join {address} --token-file -");
        return (digest, text, command);
    }
    let text = token::format(&ca_digest, &secret);
    let command = token::join_command(&text, &fleet.address);
    (digest, text, command)
}

fn check(wish: &TokenCreate) -> Result<(), Refusal> {
    let in_range = |field: &str, value: u64, max: u64| {
        let message = format!("{value} is out of range: use 1 to {max}");
        (!(1..=max).contains(&value)).then(|| FieldError { field: field.to_owned(), message })
    };
    let faults: Vec<_> =
        [in_range("uses", wish.uses.into(), token::USES_MAX.into()), in_range("ttl_s", wish.ttl_s, token::TTL_MAX_S)]
            .into_iter()
            .flatten()
            .collect();
    if faults.is_empty() { Ok(()) } else { Err(Refusal::invalid(faults)) }
}

/// Check that the server is running
#[utoipa::path(get, path = "/healthz", tag = "system", operation_id = "check_health",
    responses((status = 200, content_type = "text/plain")))]
pub async fn healthz() -> &'static str {
    "ok\n"
}

/// Check that the server is ready
///
/// The server accepts connections only after it has loaded its store, so any response means that it is ready.
#[utoipa::path(get, path = "/readyz", tag = "system", operation_id = "check_readiness",
    responses((status = 200, content_type = "text/plain")))]
pub async fn readyz() -> (StatusCode, &'static str) {
    (StatusCode::OK, "ok\n")
}
