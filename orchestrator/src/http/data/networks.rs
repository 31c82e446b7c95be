//! `/v1/networks`: named networks, which stacks share.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::event::EventKind;
use remuda_api::network::{Network, NetworkCreate};
use remuda_api::resource::Problem;
use remuda_decide::declare::networks;
use remuda_decide::ownership::{Kind, Owners};

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;

/// List networks
///
/// The list has the networks that were created directly and those that a service is attached to.
#[utoipa::path(get, path = "/v1/networks", tag = "networks", operation_id = "list_networks",
    params(Paged),
    responses((status = 200, body = [Network])))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let (state, query) = (fleet.state(), query.only(&["limit", "after"])?);
    let (owners, mut all) = (Owners::of(&state), networks::all(&state));
    all.retain(|name, network| {
        network.used_by.retain(|path| caller.may_see(path.split('/').next().unwrap_or_default()));
        owners.is_visible(Kind::Network, name, &|stack| caller.may_see(stack))
    });
    page(&query, all.into_values(), |network| Place::named(&network.name), |network| network)
}

/// Show a network
#[utoipa::path(get, path = "/v1/networks/{name}", tag = "networks", operation_id = "show_network",
    params(("name" = String, Path,)),
    responses((status = 200, body = Network), (status = 404, body = Problem)))]
pub async fn show(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<Json<Network>, Refusal> {
    networks::all(&fleet.state()).remove(&name).map(Json).ok_or_else(|| Refusal::not_found("network", &name))
}

/// Create a network that belongs to no stack
#[utoipa::path(post, path = "/v1/networks", tag = "networks", operation_id = "create_network",
    request_body = NetworkCreate,
    responses((status = 200, body = Network), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    sent: Option<Extension<remuda_docker_api::Sent>>,
    Body(wanted): Body<NetworkCreate>,
) -> Result<Answer<Network>, Refusal> {
    let faults = networks::check(&wanted);
    if !faults.is_empty() {
        return Err(Refusal::invalid(faults));
    }
    let change = once.change(
        &fleet,
        |_, network| network,
        move |state, now_ms| {
            let before = state.clone();
            let network = networks::create(state, wanted, now_ms).map_err(conflict)?;
            sent.iter().for_each(|sent| sent.store(&before, state, now_ms));
            state.record(now_ms, EventKind::NetworkCreated, network.name.clone(), format!("by {caller}"));
            Ok(network)
        },
    );
    change.await
}

/// Remove a network
///
/// Fails while a service is attached to it.
#[utoipa::path(delete, path = "/v1/networks/{name}", tag = "networks", operation_id = "remove_network",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let change = fleet.change(move |state, now_ms| {
        if !networks::remove(state, &name).map_err(conflict)? {
            return Err(Refusal::not_found("network", &name));
        }
        state.record(now_ms, EventKind::NetworkRemoved, name, format!("by {caller}"));
        Ok(())
    });
    change.await?;
    Ok(StatusCode::NO_CONTENT)
}

fn conflict(why: String) -> Refusal {
    Refusal::new(StatusCode::CONFLICT, why)
}
