//! `/v1/volumes`: named volumes and the hosts that have their data.

pub(super) mod agent;
pub(crate) mod archive;
pub(crate) mod copies;
pub(crate) mod operations;
pub(crate) mod snapshots;
pub(crate) mod targets;

use std::sync::Arc;

use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::volumes as access;
use remuda_api::event::EventKind;
use remuda_api::link::{OrderKind, RemoveVolumeOrder};
use remuda_api::resource::{FieldError, HostState, Problem, Volume, VolumeAdopt, VolumeCreate, VolumeDetails};
use remuda_api::spec::{StackSpec, VolumeSpec};
use remuda_api::volume::operation::VolumeCopy;
use remuda_api::volume::report::CopyKind;
use remuda_decide::volumes::adopt::{self as decisions, Rejected};
use remuda_decide::volumes::operations::request;
use remuda_decide::{accept, state, volumes};

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;

/// Containers named in a refusal; the rest is counted.
const SHOWN_MAX: usize = 5;

/// List volumes
#[utoipa::path(get, path = "/v1/volumes", tag = "volumes", operation_id = "list_volumes",
    params(("stack" = Option<String>, Query,), Paged),
    responses((status = 200, body = [Volume])))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["stack", "limit", "after"])?;
    let (state, stack) = (fleet.observed_state(), query.text("stack"));
    let chosen = state.volumes.values().filter(|volume| stack.is_none_or(|stack| volume.stack == stack));
    let chosen = chosen.filter(|volume| caller.may_see(&volume.stack));
    page(&query, chosen, |volume| Place::named(&volume.name), |volume| access::view(&caller, &state, volume))
}

/// Show a volume
#[utoipa::path(get, path = "/v1/volumes/{name}", tag = "volumes", operation_id = "show_volume",
    params(("name" = String, Path,)),
    responses((status = 200, body = VolumeDetails), (status = 404, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<Json<VolumeDetails>, Refusal> {
    let state = fleet.observed_state();
    access::require_name(&caller, &state, &name)?;
    let mut details = details(&state, &name)?;
    access::limit_details(&caller, &state, &mut details);
    Ok(Json(details))
}

/// Use the data that a host has for a volume
///
/// Containers that mount the volume run on that host from then on. No data is copied or deleted. Fails if the host
/// reports no such volume, or while a container runs on the data of another host.
#[utoipa::path(post, path = "/v1/volumes/{name}/adopt", tag = "volumes", operation_id = "adopt_volume",
    params(("name" = String, Path,)), request_body = VolumeAdopt,
    responses((status = 200, body = VolumeDetails), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn adopt(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(request): Body<VolumeAdopt>,
) -> Result<Answer<VolumeDetails>, Refusal> {
    let change = once.change(
        &fleet,
        |_, adopted| adopted,
        move |state, now_ms| {
            decisions::adopt(state, &name, request.host.as_deref(), &caller.to_string(), now_ms)
                .map_err(|why| rejected(why, &name))?;
            let mut details = details(state, &name)?;
            access::limit_details(&caller, state, &mut details);
            Ok(details)
        },
    );
    change.await
}

fn details(state: &state::State, name: &str) -> Result<VolumeDetails, Refusal> {
    let volume = state.volumes.get(name).ok_or_else(|| Refusal::not_found("volume", name))?;
    Ok(decisions::details(state, volume))
}

fn rejected(why: Rejected, name: &str) -> Refusal {
    match why {
        Rejected::UnknownVolume => Refusal::not_found("volume", name),
        Rejected::UnknownHost(host) => Refusal::not_found("host", &host),
        Rejected::Conflict(why) => Refusal::new(StatusCode::CONFLICT, why),
    }
}

/// Create a volume that belongs to no stack
///
/// Its data is stored on the first host that mounts it.
#[utoipa::path(post, path = "/v1/volumes", tag = "volumes", operation_id = "create_volume",
    request_body = VolumeCreate,
    responses((status = 200, body = Volume), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(wish): Body<VolumeCreate>,
) -> Result<Answer<Volume>, Refusal> {
    let VolumeCreate { name, driver, driver_options } = wish;
    let fault = |message: String| Refusal::invalid(vec![FieldError { field: "name".into(), message }]);
    accept::volumes::check_name(&name).map_err(fault)?;
    let driver = driver.filter(|driver| driver != volumes::options::LOCAL);
    let spec = VolumeSpec { name: Some(name.clone()), driver, driver_options, ..VolumeSpec::default() };
    let change = once.change(
        &fleet,
        |_, made| made,
        move |state, now_ms| {
            if state.volumes.get(&name).is_some_and(|held| !held.is_external) {
                let why = format!("volume `{name}` already exists: choose another name, or remove it first");
                return Err(Refusal::new(StatusCode::CONFLICT, why));
            }
            let alone = StackSpec { volumes: [(name.clone(), spec.clone())].into(), ..StackSpec::default() };
            let faults = accept::host_access(state, &alone, false, caller.host_access);
            if !faults.is_empty() {
                return Err(Refusal::invalid(faults));
            }
            volumes::create(state, &name, spec);
            state.record(now_ms, EventKind::VolumeCreated, name.clone(), format!("by {caller}"));
            let made = state.volumes.get(&name).map(|volume| volumes::view(state, volume));
            made.ok_or_else(|| Refusal::not_found("volume", &name))
        },
    );
    change.await
}

/// Remove a volume and its data
///
/// Fails while a container mounts it or a host with its data is not ready. Data on hosts that left the fleet is not
/// deleted. Its old and standby copies are deleted too, which needs the rights of `exec`. If some of them remain, the
/// response lists them.
#[utoipa::path(delete, path = "/v1/volumes/{name}", tag = "volumes", operation_id = "remove_volume",
    params(("name" = String, Path,), ("force_move" = Option<bool>, Query,
    description = "Abandon the data if its host is lost or no longer has it, so that its containers start with an empty volume.")),
    responses((status = 200, body = [VolumeCopy]), (status = 204), (status = 404, body = Problem), (status = 409, body = Problem), (status = 503, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, Refusal> {
    if query.only(&["force_move"])?.flag("force_move")? {
        let abandon = move |state: &mut state::State, now_ms| {
            decisions::abandon(state, &name, now_ms).map_err(|why| rejected(why, &name))
        };
        fleet.change(abandon).await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let state = fleet.observed_state();
    let volume = state.volumes.get(&name).cloned().ok_or_else(|| Refusal::not_found("volume", &name))?;
    may_go(&state, &volume)?;
    // The standby copy of lost data is all that remains of it.
    let is_lost = volumes::identity::condition(&state, &volume).is_lost();
    let all = copies::choose(&state, &caller, &name, None)?.into_iter();
    let (kept, chosen): (Vec<_>, Vec<_>) = all.partition(|found| is_lost && found.copy.kind == CopyKind::Standby);
    if !chosen.is_empty() {
        access::require_copies(&caller, &state, &name, &chosen)?;
    }
    let released = name.clone();
    fleet.change(move |state, now_ms| request::release(state, &released, now_ms).map_err(Refusal::from)).await?;
    let hosts = decisions::stored_on(&state, &volume);
    for node_id in &hosts {
        remove_there(&fleet, &state, *node_id, &name).await?;
    }
    let outcome = fleet.change(move |state, now_ms| {
        // Somebody who mounts it since began with a new one, which stays.
        if state.volumes.get(&name).is_some_and(|volume| may_go(state, volume).is_ok()) {
            decisions::remove(state, &name, &hosts, now_ms);
        }
        Ok::<_, Refusal>(())
    });
    outcome.await?;
    let mut left = copies::delete(&fleet, &volume.name, chosen).await?.left;
    left.extend(kept.into_iter().map(|found| found.copy));
    Ok(if left.is_empty() { StatusCode::NO_CONTENT.into_response() } else { Json(left).into_response() })
}

/// Nobody mounts it and every host that has data of it is there; or its host left the fleet and took the data along.
fn may_go(state: &state::State, volume: &state::Volume) -> Result<(), Refusal> {
    let users = volumes::user_names(state, &volume.name);
    let is_given_up = volume.node_id != 0 && !state.nodes.contains_key(&volume.node_id);
    if !users.is_empty() && !is_given_up {
        let shown = &users[..users.len().min(SHOWN_MAX)];
        let more = users.len().saturating_sub(SHOWN_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let why = format!(
            "volume {} is mounted by {}{more}: stop or remove their service first (`remuda stop`, `remuda down`)",
            volume.name,
            shown.join(", ")
        );
        return Err(Refusal::new(StatusCode::CONFLICT, why));
    }
    let away = decisions::stored_on(state, volume).into_iter().find(|id| state.host_state(*id) != HostState::Ready);
    away.map_or(Ok(()), |id| Err(unreachable(state, id, &volume.name, "is not ready")))
}

fn unreachable(state: &state::State, node_id: u32, volume: &str, why: &str) -> Refusal {
    let host = state.nodes.get(&node_id).map(|node| node.name.clone()).unwrap_or_default();
    let next = format!(
        "try again when `remuda hosts` shows it as ready. If the host will not return, remove it with `remuda host \
         rm {host}` and repeat this command, which then abandons the data on that host"
    );
    let text = format!("volume {volume} is on {host}, which {why}; nothing was changed: {next}");
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, text)
}

async fn remove_there(fleet: &Fleet, state: &state::State, node_id: u32, name: &str) -> Result<(), Refusal> {
    let order = OrderKind::RemoveVolume(RemoveVolumeOrder { name: name.to_owned() });
    let opened = fleet.orders.open(node_id, order).await;
    let mut session =
        opened.map_err(|error| unreachable(state, node_id, name, &format!("is unreachable ({error})")))?;
    let host = state.nodes.get(&node_id).map(|node| node.name.clone()).unwrap_or_default();
    let failed = |why| Refusal::new(StatusCode::CONFLICT, format!("host {host} failed to remove volume {name}: {why}"));
    while agent::next(&mut session).await.map_err(failed)?.is_some() {}
    Ok(())
}
