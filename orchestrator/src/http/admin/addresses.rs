//! `/v1/addresses`: external addresses of the environment.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use http::StatusCode;
use remuda_api::event::EventKind;
use remuda_api::resource::{Address, AddressAdd, FieldError, Problem};
use remuda_decide::accept::address;
use remuda_decide::floating;
use remuda_decide::state::State;

use crate::fleet::Fleet;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;

/// List external addresses
#[utoipa::path(get, path = "/v1/addresses", tag = "addresses", operation_id = "list_addresses",
    params(Paged),
    responses((status = 200, body = [Address])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let (state, query) = (fleet.state(), query.only(&["limit", "after"])?);
    page(&query, &state.fleet.external_ips, |ip| Place::address(**ip), |ip| shown(&state, *ip))
}

/// Add external addresses
///
/// Every host serves published ports on them. With `announce`, one host also answers ARP or neighbour discovery for each.
/// If one address is rejected, none is added.
#[utoipa::path(post, path = "/v1/addresses", tag = "addresses", operation_id = "add_addresses",
    request_body = AddressAdd,
    responses((status = 200, body = [Address]), (status = 422, body = Problem)))]
pub async fn add(
    Extension(fleet): Extension<Arc<Fleet>>,
    once: Once,
    Body(wish): Body<AddressAdd>,
) -> Result<Answer<Vec<Address>>, Refusal> {
    let change = once.change(
        &fleet,
        |_, added| added,
        move |state, now_ms| {
            let accept = if wish.announce { address::announce } else { address::add };
            let added = accept(state, &wish.addresses).map_err(Refusal::invalid)?;
            let suffix = if wish.announce { ", and one host announces it" } else { "" };
            for ip in &added {
                let message = format!("every host now serves published ports on this address{suffix}");
                state.record(now_ms, EventKind::AddressAdded, ip.to_string(), message);
            }
            let record = Arc::make_mut(&mut state.fleet);
            record.external_ips.extend(&added);
            record.floating_ips.extend(added.iter().filter(|_| wish.announce));
            Ok(added.into_iter().map(|ip| shown(state, ip)).collect::<Vec<_>>())
        },
    );
    change.await
}

/// Remove an external address
#[utoipa::path(delete, path = "/v1/addresses/{address}", tag = "addresses", operation_id = "remove_address",
    params(("address" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn remove(Extension(fleet): Extension<Arc<Fleet>>, Path(typed): Path<String>) -> Result<StatusCode, Refusal> {
    let fault = |message| Refusal::invalid(vec![FieldError { field: "address".into(), message }]);
    let ip = address::parse(&typed).map_err(fault)?;
    let outcome = fleet.change(move |state, now_ms| {
        if !Arc::make_mut(&mut state.fleet).external_ips.remove(&ip) {
            return Err(Refusal::not_found("external address", &ip.to_string()));
        }
        Arc::make_mut(&mut state.fleet).floating_ips.remove(&ip);
        state.record(
            now_ms,
            EventKind::AddressRemoved,
            ip.to_string(),
            "published ports are no longer served on this address",
        );
        Ok(())
    });
    outcome.await?;
    Ok(StatusCode::NO_CONTENT)
}

fn shown(state: &State, ip: IpAddr) -> Address {
    Address { address: ip.to_string(), announce: floating::status(state, ip) }
}
