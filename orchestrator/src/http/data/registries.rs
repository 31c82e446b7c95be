//! `/v1/registries`: credentials for pulling images.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::assignment;
use remuda_api::event::EventKind;
use remuda_api::image::{LoginCheck, Reference, RegistryLoggedIn};
use remuda_api::resource::{FieldError, Problem, Registry, RegistryLogin};
use remuda_api::spec::ServiceSpec;
use remuda_decide::accept::registry;
use remuda_decide::state;

use crate::fleet::Fleet;
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::images::resolve;
use crate::passwords;

/// Registries of one fleet: a bound on what every host is told.
const REGISTRIES_MAX: usize = 100;

/// List registries with stored credentials
#[utoipa::path(get, path = "/v1/registries", tag = "registries", operation_id = "list_registries",
    params(Paged),
    responses((status = 200, body = [Registry])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let (state, query) = (fleet.state(), query.only(&["limit", "after"])?);
    page(&query, state.registries.values(), |held| Place::named(&held.address), |held| shown(held))
}

/// Show a registry
///
/// The password is not returned.
#[utoipa::path(get, path = "/v1/registries/{address}", tag = "registries", operation_id = "show_registry",
    params(("address" = String, Path,)),
    responses((status = 200, body = Registry), (status = 404, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(address): Path<String>,
) -> Result<Json<Registry>, Refusal> {
    let address = known_as(&address)?;
    let state = fleet.state();
    let held = state.registries.get(&address).ok_or_else(|| Refusal::not_found("registry", &address))?;
    Ok(Json(shown(held)))
}

/// Store credentials for a registry
///
/// A host first checks them with the registry, and nothing is stored if it rejects them. They are sent to hosts with a
/// container engine. The password is stored encrypted and is never returned.
#[utoipa::path(put, path = "/v1/registries/{address}", tag = "registries", operation_id = "log_in",
    params(("address" = String, Path,), ("stack" = Option<String>, Query,
        description = "The credentials come with a deployment of this stack. They replace no others that another stack uses.")),
    request_body = RegistryLogin,
    responses((status = 200, body = RegistryLoggedIn), (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn login(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(address): Path<String>,
    uri: http::Uri,
    Body(login): Body<RegistryLogin>,
) -> Result<Json<RegistryLoggedIn>, Refusal> {
    let address = known_as(&address)?;
    let faults = registry::login(&login);
    if !faults.is_empty() {
        return Err(Refusal::invalid(faults));
    }
    let deployment = Query::lenient(&uri).text("stack").map(|stack| (stack.to_owned(), login.clone()));
    let RegistryLogin { username, password } = login;
    let given =
        assignment::Registry { address: address.clone(), username: username.clone(), password: password.clone() };
    let warning = match resolve::check_login(&fleet.orders, &fleet.state(), given).await {
        Ok(LoginCheck::Accepted) => None,
        Ok(LoginCheck::Rejected(why)) => {
            let message = format!("{address} rejected the credentials of {username}, so they were not stored: {why}");
            return Err(Refusal::invalid(vec![FieldError { field: "password".into(), message }]));
        }
        Err(why) => Some(format!("the credentials were stored without being checked: {why}")),
    };
    let answer = RegistryLoggedIn { address: address.clone(), username: username.clone(), warning };
    let plain = state::Registry { address: address.clone(), username, password, encrypted_password: None };
    let held = passwords::encrypted(&fleet.vault, plain);
    let owner = fleet.clone();
    let outcome = fleet.change(move |state, now_ms| {
        if let Some((stack, login)) = &deployment {
            require_unshared(&passwords::revealed(&owner.vault, Arc::new(state.clone())), &address, login, stack)?;
        }
        if !state.registries.contains_key(&address) && state.registries.len() >= REGISTRIES_MAX {
            let why = format!("the limit of {REGISTRIES_MAX} registries is reached: log out of one first");
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
        state.record(now_ms, EventKind::RegistryLogin, address.clone(), format!("logged in as {}", held.username));
        state.registries.insert(address, Arc::new(held));
        Ok(())
    });
    outcome.await?;
    Ok(Json(answer))
}

/// Rejects `login` if it would replace the one with which another stack pulls its images. The same user name is not
/// enough, because CI systems have one name for tokens with different rights and lifetimes.
fn require_unshared(state: &state::State, address: &str, login: &RegistryLogin, stack: &str) -> Result<(), Refusal> {
    let stored = state.registries.get(address);
    if stored.is_none_or(|stored| stored.username == login.username && stored.password == login.password) {
        return Ok(());
    }
    let is_from_it = |image: &String| Reference::is_same_registry(address, Reference::of(image).registry());
    let mut others = state.services.values().filter(|service| service.stack != stack && !service.removing);
    let uses_it = |spec: &ServiceSpec| {
        spec.image
            .iter()
            .chain(spec.engine.pre_start.iter().map(|hook| &hook.image).filter(|image| !image.is_empty()))
            .any(is_from_it)
    };
    let Some(other) = others.find(|service| uses_it(&service.spec)) else { return Ok(()) };
    let why = format!(
        "the login for {address} stays, because stack {} uses it too: replace it with `remuda registry login {address}`",
        other.stack
    );
    Err(Refusal::new(StatusCode::PRECONDITION_FAILED, why))
}

/// Remove a registry's credentials from the server and all hosts
#[utoipa::path(delete, path = "/v1/registries/{address}", tag = "registries", operation_id = "log_out",
    params(("address" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn logout(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(address): Path<String>,
) -> Result<StatusCode, Refusal> {
    let address = known_as(&address)?;
    let outcome = fleet.change(move |state, now_ms| {
        state.registries.remove(&address).ok_or_else(|| Refusal::not_found("registry", &address))?;
        state.record(now_ms, EventKind::RegistryLogout, address, "credentials removed");
        Ok::<_, Refusal>(())
    });
    outcome.await?;
    Ok(StatusCode::NO_CONTENT)
}

fn shown(held: &state::Registry) -> Registry {
    Registry { address: held.address.clone(), username: held.username.clone() }
}

fn known_as(typed: &str) -> Result<String, Refusal> {
    let fault =
        |why| Refusal::invalid(vec![FieldError { field: "address".into(), message: format!("`{typed}` {why}") }]);
    registry::address(typed).map_err(fault)
}
