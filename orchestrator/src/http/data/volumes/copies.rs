//! Deletes the copies of a volume that are not in use.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use futures::future::join_all;
use http::StatusCode;
use remuda_access::volumes as access;
use remuda_api::event::EventKind;
use remuda_api::resource::{HostState, Problem};
use remuda_api::volume::operation::VolumeCopy;
use remuda_api::volume::report::CopyKind;
use remuda_api::volume::task::Request;
use remuda_decide::state::State;
use remuda_decide::volumes::operations::Error;
use remuda_decide::volumes::operations::copies::{self, Found};

use super::agent;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;

/// The visible copy with the ID `only`, or else all that are not the working copy of an operation.
pub(super) fn choose(state: &State, caller: &Caller, name: &str, only: Option<&str>) -> Result<Vec<Found>, Refusal> {
    let mut chosen = access::visible_copies(caller, state, name);
    chosen.retain(|found| only.map_or(found.copy.kind != CopyKind::Staging, |id| found.copy.id == id));
    match only {
        Some(id) if chosen.is_empty() => Err(Refusal::not_found(&format!("copy `{id}` of volume"), name)),
        _ => Ok(chosen),
    }
}

#[derive(Default)]
pub(super) struct Removal {
    pub deleted: Vec<VolumeCopy>,
    pub left: Vec<VolumeCopy>,
    /// One for each host on which copies are left.
    errors: Vec<String>,
}

/// Deletes these copies on all hosts that can be reached, and records that.
pub(super) async fn delete(fleet: &Arc<Fleet>, name: &str, chosen: Vec<Found>) -> Result<Removal, Refusal> {
    let mut by_host: BTreeMap<u32, Vec<VolumeCopy>> = BTreeMap::new();
    chosen.into_iter().for_each(|found| by_host.entry(found.node_id).or_default().push(found.copy));
    let on_host = |(node_id, copies): (u32, Vec<VolumeCopy>)| async move {
        let ids = copies.iter().map(|copy| copy.id.clone()).collect();
        let result = match fleet.state().host_state(node_id) {
            HostState::Ready => {
                agent::ask(fleet, node_id, &Request::RemoveCopies { copies: ids, volume: name.into() }).await
            }
            _ => Err(format!("host {} is not ready", agent::host_name(fleet, node_id))),
        };
        (copies, result)
    };
    let mut removal = Removal::default();
    for (copies, result) in join_all(by_host.into_iter().map(on_host)).await {
        match result {
            Ok(_) => removal.deleted.extend(copies),
            Err(why) => {
                removal.left.extend(copies);
                removal.errors.push(why);
            }
        }
    }
    if !removal.deleted.is_empty() {
        let (name, message) = (name.to_owned(), format!("deleted {}", listed(&removal.deleted)));
        let recorded = fleet.change(move |state, now_ms| {
            state.record(now_ms, EventKind::VolumeCopyRemoved, name, message);
            Ok::<_, Refusal>(())
        });
        recorded.await?;
    }
    Ok(removal)
}

fn listed(copies: &[VolumeCopy]) -> String {
    copies.iter().map(|copy| format!("{} on {}", copy.id, copy.host)).collect::<Vec<_>>().join(", ")
}

/// Delete the old copies of a volume
///
/// Needs the rights of `exec`. Returns the deleted copies. The volume need not exist any more. A standby copy is deleted
/// too if no setting asks for it.
#[utoipa::path(delete, path = "/v1/volumes/{name}/copies", tag = "volumes", operation_id = "remove_volume_copies",
    params(("name" = String, Path,), ("copy" = Option<String>, Query, description = "Delete only the copy with this ID.")),
    responses((status = 200, body = [VolumeCopy]), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 503, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Json<Vec<VolumeCopy>>, Refusal> {
    let (state, query) = (fleet.observed_state(), query.only(&["copy"])?);
    let only = query.text("copy");
    let mut chosen = choose(&state, &caller, &name, only)?;
    access::require_copies(&caller, &state, &name, &chosen)?;
    if chosen.is_empty() && !state.volumes.contains_key(&name) {
        return Err(Refusal::not_found("volume", &name));
    }
    for found in std::mem::take(&mut chosen) {
        match copies::removable(&state, &name, Some(&found.copy.id), false) {
            // A host that is not ready is named below, after the copies on the others have been deleted.
            Ok(_) | Err(Error::Unavailable(_)) => chosen.push(found),
            Err(_) if only.is_none() && found.copy.kind == CopyKind::Standby => {}
            Err(error) => return Err(error.into()),
        }
    }
    let Removal { deleted, left, errors } = delete(&fleet, &name, chosen).await?;
    if left.is_empty() {
        return Ok(Json(deleted));
    }
    let others = if deleted.is_empty() { "" } else { "; the other copies were deleted" };
    let why = format!("cannot delete copy {} of volume {name}: {}{others}", listed(&left), errors.join("; "));
    Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why))
}
