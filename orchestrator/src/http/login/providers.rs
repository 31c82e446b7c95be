//! `/v1/providers`: the settings of login providers.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use http::StatusCode;
use remuda_access::trail;
use remuda_api::login::{LOCAL, Provider, ProviderSet};
use remuda_api::resource::Problem;
use remuda_login::members::Leaving;
use remuda_login::provider::{self, Connector};

use super::members::remove_everywhere;
use super::outcome::stored;
use crate::environments::Environments;
use crate::http::request::problem::{Body, Refusal};

type All = State<Arc<Environments>>;

/// List login providers
///
/// Their secrets are never returned.
#[utoipa::path(get, path = "/v1/providers", tag = "users", operation_id = "list_providers",
    responses((status = 200, body = [Provider])))]
pub async fn list(State(all): All) -> Json<Vec<Provider>> {
    Json(provider::list(&all.default.state()))
}

/// Show a login provider
#[utoipa::path(get, path = "/v1/providers/{name}", tag = "users", operation_id = "show_provider",
    params(("name" = String, Path,)), responses((status = 200, body = Provider), (status = 404, body = Problem)))]
pub async fn show(State(all): All, Path(name): Path<String>) -> Result<Json<Provider>, Refusal> {
    let record = provider::find(&all.default.state(), &name)?;
    Ok(Json(provider::view(&name, &record)))
}

/// Add or replace a login provider
///
/// The server first contacts an LDAP or OpenID Connect provider, unless `skip_check` is set.
#[utoipa::path(put, path = "/v1/providers/{name}", tag = "users", operation_id = "set_provider",
    params(("name" = String, Path,)), request_body = ProviderSet,
    responses((status = 200, body = Provider), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn set(
    State(all): All,
    Path(name): Path<String>,
    Body(new): Body<ProviderSet>,
) -> Result<Json<Provider>, Refusal> {
    let skips_check = new.skip_check;
    let record = provider::prepare(&name, new, &all.default.vault)?;
    let (backend, admins) = (&record.settings.backend, record.settings.admin_groups.join(","));
    trail::set_detail(&format!(
        "{} {}, administrator groups [{admins}]",
        backend.kind(),
        backend.url().unwrap_or("accounts")
    ));
    if !skips_check {
        Connector::of(&name, record.clone(), &all.default.vault, &all.limits)?.check().await?;
    }
    let shown = provider::view(&name, &record);
    stored(all.default.change(move |state, _| provider::store(state, &name, record)).await)?;
    Ok(Json(shown))
}

/// Remove a login provider
///
/// Also removes its users, their sessions, and the memberships of its users and groups in all environments.
#[utoipa::path(delete, path = "/v1/providers/{name}", tag = "users", operation_id = "remove_provider",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn remove(State(all): All, Path(name): Path<String>) -> Result<StatusCode, Refusal> {
    provider::find(&all.default.state(), &name)?;
    if name == LOCAL {
        return Err(Refusal::new(StatusCode::CONFLICT, "provider `local` is built in: remove its users instead"));
    }
    remove_everywhere(&all, Leaving::Provider(name)).await
}
