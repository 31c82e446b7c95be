//! `/v1/keys`: the API keys of an environment.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use remuda_access::Grant;
use remuda_access::keys::{self, KeyError};
use remuda_api::resource::{ApiKey, KeyCreate, KeyCreated, Problem};
use remuda_login::creators;

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;
use crate::pki::token;

/// List API keys
///
/// Their secrets are not returned.
#[utoipa::path(get, path = "/v1/keys", tag = "keys", operation_id = "list_keys",
    params(Paged), responses((status = 200, body = [ApiKey])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let (state, query) = (fleet.state(), query.only(&["limit", "after"])?);
    page(&query, keys::list(&state), |key| Place::named(&key.name), |key| key)
}

/// Create an API key
///
/// Its secret is returned only once.
#[utoipa::path(post, path = "/v1/keys", tag = "keys", operation_id = "create_key",
    request_body = KeyCreate,
    responses((status = 200, body = KeyCreated), (status = 403, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    State(all): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(request): Body<KeyCreate>,
) -> Result<Answer<KeyCreated>, Refusal> {
    let ((key, digest), name) = (token::new_key(), request.name.clone());
    let answer = |_, grant: Grant| KeyCreated { name, host_access: grant.host_access, key };
    let creator = creators::of(&all.default.state(), &all.states(), &caller.identity);
    let change = once.change(&fleet, answer, move |state, now_ms| {
        creators::record(state, &digest, creator);
        Ok(keys::create(state, &caller, request, digest, now_ms)?)
    });
    change.await
}

/// Revoke an API key
///
/// Takes effect immediately. The last administrator key that does not expire cannot be revoked.
#[utoipa::path(delete, path = "/v1/keys/{name}", tag = "keys", operation_id = "revoke_key",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 403, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn revoke(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    fleet.change(move |state, now_ms| keys::revoke(state, &caller, &name, now_ms).map_err(Refusal::from)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl From<KeyError> for Refusal {
    fn from(error: KeyError) -> Refusal {
        match error {
            KeyError::Invalid(error) => Refusal::invalid(vec![error]),
            KeyError::Denied(denied) => denied.into(),
            KeyError::Unknown(name) => Refusal::not_found("key", &name),
            KeyError::Conflict(why) => Refusal::new(StatusCode::CONFLICT, why),
        }
    }
}
