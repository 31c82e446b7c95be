//! `/v1/volume-targets`: the restic repositories that backups go to.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::{trail, volumes as access};
use remuda_api::resource::Problem;
use remuda_api::volume::operation::VolumeOperation;
use remuda_api::volume::target::{Target, TargetAdd, TargetCheck, TargetForget};
use remuda_api::volume::task::Request;
use remuda_decide::state::State;
use remuda_decide::volumes::operations::checks;
use remuda_decide::volumes::operations::{request, targets};

use super::operations::{Started, start};
use super::{agent, snapshots};
use crate::backup::pruning;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::{Body, Refusal};

/// List backup targets
///
/// `repository` is empty unless the caller is an administrator. Passwords and credentials are never returned.
#[utoipa::path(get, path = "/v1/volume-targets", tag = "volumes", operation_id = "list_volume_targets",
    responses((status = 200, body = [Target])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, Extension(caller): Extension<Caller>) -> Json<Vec<Target>> {
    let state = fleet.state();
    let mut all: Vec<Target> = state.volume_targets.values().map(|target| targets::view(&state, target)).collect();
    for target in all.iter_mut().filter(|_| !caller.is_admin) {
        target.repository.clear();
        target.used_by.retain(|name| access::require_name(&caller, &state, name).is_ok());
    }
    Json(all)
}

/// Add a backup target
///
/// A host opens the repository first, and creates it if it does not exist. Nothing is stored if that fails.
#[utoipa::path(post, path = "/v1/volume-targets", tag = "volumes", operation_id = "add_volume_target",
    request_body = TargetAdd,
    responses((status = 200, body = Target), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn add(
    Extension(fleet): Extension<Arc<Fleet>>,
    once: Once,
    Body(request): Body<TargetAdd>,
) -> Result<Answer<Target>, Refusal> {
    let state = fleet.observed_state();
    trail::set_environment(&state.fleet.environment);
    if let Some(answer) = once.before(&fleet)? {
        return Ok(answer);
    }
    let errors = targets::check(&request);
    if !errors.is_empty() {
        return Err(Refusal::invalid(errors));
    }
    trail::set_object(&request.name);
    // A target that cannot be stored must not leave a new repository behind.
    targets::add(&mut (*state).clone(), &request, &fleet.vault, fleet.now_ms())?;
    let node_id = targets::host(&state, &request.name, request.host.as_deref(), None)?;
    let open = Request::OpenRepository { repository: request.repository.clone() };
    agent::ask(&fleet, node_id, &open).await.map_err(|why| {
        Refusal::new(StatusCode::CONFLICT, format!("cannot open the repository of target {}: {why}", request.name))
    })?;
    if let Some(servers) = targets::requested_pruning(&request) {
        pruning::check_access(request.repository.clone(), servers).await.map_err(|why| {
            Refusal::new(StatusCode::CONFLICT, format!("the server cannot prune target {}: {why:#}", request.name))
        })?;
    }
    let is_shared = is_shared(&fleet, &state, &request.repository.location, node_id).await;
    let owner = fleet.clone();
    let edit = move |state: &mut State, now_ms| {
        targets::add(state, &request, &owner.vault, now_ms)?;
        if let Some(is_shared) = is_shared {
            checks::note_only_host(state, &request.name, if is_shared { 0 } else { node_id });
        }
        Ok(targets::view(state, &state.volume_targets[&request.name]))
    };
    once.change(&fleet, |_, added| added, edit).await
}

/// Whether a second host has the directory in which `first` has opened a repository. None if none can tell.
async fn is_shared(fleet: &Fleet, state: &State, location: &str, first: u32) -> Option<bool> {
    let second = targets::second_host(state, first).filter(|_| location.starts_with('/'))?;
    let response = agent::ask(fleet, second, &Request::HasRepository { directory: location.to_owned() }).await;
    serde_json::from_slice(&response.ok()?).ok()
}

/// Check a backup target
///
/// A host looks for the snapshots that the server has ordered, checks the repository's structure and reads a part of its
/// data. The operation fails if something is missing or damaged.
#[utoipa::path(post, path = "/v1/volume-targets/{name}/check", tag = "volumes", operation_id = "check_volume_target",
    params(("name" = String, Path,)), request_body = TargetCheck,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn check(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<TargetCheck>,
) -> Started {
    trail::set_environment(&fleet.state().fleet.environment);
    start(&fleet, caller, once, move |state, _| Ok(request::plan_check(state, &name, &body)?)).await
}

/// Delete snapshots
///
/// They can be of any fleet and environment. Their data is removed from the repository, unless other snapshots use it.
#[utoipa::path(post, path = "/v1/volume-targets/{name}/forget", tag = "volumes", operation_id = "forget_snapshots",
    params(("name" = String, Path,)), request_body = TargetForget,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn forget(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<TargetForget>,
) -> Started {
    trail::set_environment(&fleet.state().fleet.environment);
    if let Some(answer) = once.before(&fleet)? {
        return Ok((StatusCode::ACCEPTED, answer));
    }
    let chosen = snapshots::named(&fleet, &caller, &name, &body.snapshots).await?;
    start(&fleet, caller, once, move |state, _| Ok(request::plan_forget(state, &name, &chosen)?)).await
}

/// Remove a backup target
///
/// Its repository is not changed.
#[utoipa::path(delete, path = "/v1/volume-targets/{name}", tag = "volumes", operation_id = "remove_volume_target",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn remove(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<StatusCode, Refusal> {
    trail::set_environment(&fleet.state().fleet.environment);
    fleet.change(move |state, now_ms| targets::remove(state, &name, now_ms).map_err(Refusal::from)).await?;
    Ok(StatusCode::NO_CONTENT)
}
