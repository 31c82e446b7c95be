//! The routes that start, show and cancel operations on volumes.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::{trail, volumes as access};
use remuda_api::resource::Problem;
use remuda_api::volume::operation::{
    VolumeBackup, VolumeCopy, VolumeExport, VolumeFailover, VolumeImport, VolumeMove, VolumeOperation, VolumeRestore,
    VolumeRevert, VolumeVerify,
};
use remuda_api::volume::report::CopyKind;
use remuda_api::volume::target::SnapshotOrigin;
use remuda_decide::state::{Operation, State};
use remuda_decide::volumes::operations::{request, view};

use super::snapshots;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;

pub(super) type Started = Result<(StatusCode, Answer<VolumeOperation>), Refusal>;

/// Plans an operation, checks the caller's rights on everything that it includes, and starts it, all in one change.
pub(super) async fn start(
    fleet: &Arc<Fleet>,
    caller: Caller,
    once: Once,
    plan: impl FnOnce(&State, &Caller) -> Result<Operation, Refusal> + Send + 'static,
) -> Started {
    let edit = move |state: &mut State, now_ms| {
        let operation = plan(state, &caller)?;
        access::require_operation(&caller, state, &operation)?;
        let id = request::start(state, operation, &caller.to_string(), now_ms)?;
        let started = view::operation(state, find(state, &caller, &id)?);
        trail::set_detail(&describe(&started));
        Ok(started)
    };
    Ok((StatusCode::ACCEPTED, once.change(fleet, |_, started| started, edit).await?))
}

/// The detail of an audit entry.
pub(super) fn describe(operation: &VolumeOperation) -> String {
    let VolumeOperation { id, volumes, from, to, target, snapshot, .. } = operation;
    let parts = [("from", from), ("to", to), ("target", target), ("snapshot", snapshot)];
    let parts = parts.into_iter().filter_map(|(label, value)| Some(format!("; {label} {}", value.as_ref()?)));
    let on = if volumes.is_empty() { String::new() } else { format!(" on {}", volumes.join(", ")) };
    format!("operation {id}{on}{}", parts.collect::<String>())
}

/// An operation of another stack looks like one that does not exist.
pub(super) fn find<'a>(state: &'a State, caller: &Caller, id: &str) -> Result<&'a Operation, Refusal> {
    let found = state.volume_operations.get(id).filter(|operation| access::may_see_operation(caller, operation));
    found.map(|operation| &**operation).ok_or_else(|| Refusal::not_found("operation", id))
}

/// Move a volume to another host
///
/// The volumes that the same containers mount move with it. The data stays on the old host as an old copy.
#[utoipa::path(post, path = "/v1/volumes/{name}/move", tag = "volumes", operation_id = "move_volume",
    params(("name" = String, Path,)), request_body = VolumeMove,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn relocate(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeMove>,
) -> Started {
    let plan = move |state: &State, caller: &Caller| {
        access::require_name(caller, state, &name)?;
        Ok(request::plan_move(state, &name, &body)?)
    };
    start(&fleet, caller, once, plan).await
}

/// Back up a volume
#[utoipa::path(post, path = "/v1/volumes/{name}/backup", tag = "volumes", operation_id = "back_up_volume",
    params(("name" = String, Path,)), request_body = VolumeBackup,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn backup(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeBackup>,
) -> Started {
    let plan = move |state: &State, caller: &Caller| {
        access::require_name(caller, state, &name)?;
        Ok(request::plan_backup(state, &name, &body)?)
    };
    start(&fleet, caller, once, plan).await
}

/// Restore a volume from a snapshot
///
/// Needs the rights of `exec` on the volumes in the snapshot and on those that it replaces. An administrator can name a
/// snapshot of another environment.
#[utoipa::path(post, path = "/v1/volumes/{name}/restore", tag = "volumes", operation_id = "restore_volume",
    params(("name" = String, Path,)), request_body = VolumeRestore,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn restore(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeRestore>,
) -> Started {
    if let Some(answer) = once.before(&fleet)? {
        return Ok((StatusCode::ACCEPTED, answer));
    }
    let destination = body.name.clone().unwrap_or_else(|| name.clone());
    access::require_name(&caller, &fleet.state(), &destination)?;
    let snapshot = snapshots::choose(&fleet, &caller, &name, [&body.target, &body.host, &body.snapshot]).await?;
    let plan = move |state: &State, caller: &Caller| {
        access::require_snapshot(caller, state, &snapshot)?;
        let has_data = state.volumes.get(&destination).is_some_and(|volume| volume.node_id != 0);
        if has_data && body.snapshot.is_none() && snapshot.origin == SnapshotOrigin::OtherFleet {
            let why =
                format!("only another fleet has snapshots of volume {name}: name one to replace the data with it");
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
        let stack = snapshot.stack.as_deref().filter(|_| destination == name || caller.is_limited());
        let owner = access::owner_of_new(caller, state, &destination, stack)?;
        Ok(request::plan_restore(state, &name, &body, &snapshot, owner.as_deref())?)
    };
    start(&fleet, caller, once, plan).await
}

/// Run a restore drill
///
/// A host restores a snapshot to scratch space, and starts the service's image on it without a network. The operation
/// succeeds if the command or the health check does. Needs the rights of `exec`.
#[utoipa::path(post, path = "/v1/volumes/{name}/verify", tag = "volumes", operation_id = "verify_volume",
    params(("name" = String, Path,)), request_body = VolumeVerify,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn verify(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeVerify>,
) -> Started {
    if let Some(answer) = once.before(&fleet)? {
        return Ok((StatusCode::ACCEPTED, answer));
    }
    access::require_name(&caller, &fleet.state(), &name)?;
    let snapshot = snapshots::choose(&fleet, &caller, &name, [&body.target, &body.host, &body.snapshot]).await?;
    let plan = move |state: &State, caller: &Caller| {
        access::require_snapshot(caller, state, &snapshot)?;
        Ok(request::plan_verify(state, &name, &body, &snapshot)?)
    };
    start(&fleet, caller, once, plan).await
}

/// Return a volume to an old copy
///
/// The operation is a restore without a snapshot. The data that it replaces becomes an old copy. Needs the rights of `exec`.
#[utoipa::path(post, path = "/v1/volumes/{name}/revert", tag = "volumes", operation_id = "revert_volume",
    params(("name" = String, Path,)), request_body = VolumeRevert,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn revert(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeRevert>,
) -> Started {
    let plan = move |state: &State, caller: &Caller| {
        access::require_name(caller, state, &name)?;
        let is_chosen =
            |copy: &VolumeCopy| copy.kind == CopyKind::Old && body.copy.as_ref().is_none_or(|id| *id == copy.id);
        let found = access::visible_copies(caller, state, &name).into_iter().find(|found| is_chosen(&found.copy));
        let found = found.ok_or_else(|| match &body.copy {
            Some(id) => Refusal::not_found(&format!("old copy `{id}` of volume"), &name),
            None => Refusal::not_found("old copy of volume", &name),
        })?;
        access::require_copies(caller, state, &name, std::slice::from_ref(&found))?;
        Ok(request::plan_revert(state, &name, &found, &body)?)
    };
    start(&fleet, caller, once, plan).await
}

/// Prepare the export of a volume
///
/// Needs the rights of `exec`. At the step `ready`, download the operation's archive.
#[utoipa::path(post, path = "/v1/volumes/{name}/export", tag = "volumes", operation_id = "export_volume",
    params(("name" = String, Path,)), request_body = VolumeExport,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn export(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeExport>,
) -> Started {
    let plan = move |state: &State, caller: &Caller| {
        access::require_name(caller, state, &name)?;
        if let Some(id) = &body.copy {
            let chosen = super::copies::choose(state, caller, &name, Some(id))?;
            access::require_copies(caller, state, &name, &chosen)?;
        }
        Ok(request::plan_export(state, &name, &body)?)
    };
    start(&fleet, caller, once, plan).await
}

/// Prepare an import into a volume
///
/// Needs the rights of `exec`. At the step `receiving`, upload the operation's archive. It replaces all files.
#[utoipa::path(post, path = "/v1/volumes/{name}/import", tag = "volumes", operation_id = "import_volume",
    params(("name" = String, Path,)), request_body = VolumeImport,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn import(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeImport>,
) -> Started {
    let plan = move |state: &State, caller: &Caller| {
        let owner = access::owner_of_new(caller, state, &name, None)?;
        Ok(request::plan_import(state, &name, &body, owner.as_deref())?)
    };
    start(&fleet, caller, once, plan).await
}

/// Fail over to the standby copy of a volume
///
/// Needs the rights of `exec`. Later writes are missing afterwards, and a partitioned host may still accept writes.
#[utoipa::path(post, path = "/v1/volumes/{name}/failover", tag = "volumes", operation_id = "fail_over_volume",
    params(("name" = String, Path,)), request_body = VolumeFailover,
    responses((status = 202, body = VolumeOperation), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn failover(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(body): Body<VolumeFailover>,
) -> Started {
    let plan = move |state: &State, caller: &Caller| {
        access::require_name(caller, state, &name)?;
        Ok(request::plan_failover(state, &name, &body)?)
    };
    start(&fleet, caller, once, plan).await
}

/// List running and recent volume operations
///
/// The newest comes first.
#[utoipa::path(get, path = "/v1/volume-operations", tag = "volumes", operation_id = "list_volume_operations",
    params(("volume" = Option<String>, Query, description = "Only the operations that include this volume."),
        ("all_kinds" = Option<bool>, Query, description = "Include the kinds `verify`, `check` and `forget`.")),
    responses((status = 200, body = [VolumeOperation])))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Json<Vec<VolumeOperation>>, Refusal> {
    let (state, query) = (fleet.observed_state(), query.only(&["volume", "all_kinds"])?);
    // Released clients reject a list with a kind that they do not know.
    let has_all_kinds = query.flag("all_kinds")?;
    let all =
        view::operations(&state, query.text("volume")).into_iter().filter(|one| has_all_kinds || !one.has_new_kind());
    let visible = all.filter(|operation| access::may_see_operation(&caller, operation));
    Ok(Json(visible.map(|operation| view::operation(&state, operation)).collect()))
}

/// Show a volume operation
#[utoipa::path(get, path = "/v1/volume-operations/{id}", tag = "volumes", operation_id = "show_volume_operation",
    params(("id" = String, Path,)),
    responses((status = 200, body = VolumeOperation), (status = 404, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Result<Json<VolumeOperation>, Refusal> {
    let state = fleet.observed_state();
    Ok(Json(view::operation(&state, find(&state, &caller, &id)?)))
}

/// Cancel a volume operation
///
/// Needs the rights to start it. It keeps the state `running` until it is rolled back.
#[utoipa::path(delete, path = "/v1/volume-operations/{id}", tag = "volumes", operation_id = "cancel_volume_operation",
    params(("id" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn cancel(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Result<StatusCode, Refusal> {
    let cancelled = fleet.change(move |state, now_ms| {
        let operation = find(state, &caller, &id)?;
        access::require_operation(&caller, state, operation)?;
        trail::set_detail(&describe(&view::operation(state, operation)));
        request::cancel(state, &id, &caller.to_string(), now_ms)?;
        Ok::<_, Refusal>(StatusCode::NO_CONTENT)
    });
    Ok(cancelled.await?.0)
}
