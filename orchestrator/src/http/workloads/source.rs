//! `/v1/stacks/{stack}/source`: the Compose files that a stack was deployed from.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use http::StatusCode;
use remuda_access::{ActorKind, Caller};
use remuda_api::apply::StackApply;
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_api::source::StoredSource;
use remuda_decide::state::State;
use remuda_status::source::{self, Reader};

use crate::fleet::Fleet;
use crate::http::request::problem::{Refusal, computed};
use crate::http::request::tag::{IfMatch, Known, Tag};

/// Show the files that a stack was deployed from
///
/// The response also shows how the running stack has changed since. A key that is limited to stacks gets only the files
/// that it deployed itself, and otherwise a file that is generated from the running stack.
#[utoipa::path(get, path = "/v1/stacks/{stack}/source", tag = "stacks", operation_id = "show_stack_source",
    params(("stack" = String, Path,)), responses((status = 200, body = StoredSource), (status = 404, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<Response, Refusal> {
    let missing = Refusal::not_found("stack", &name);
    let state = fleet.state();
    let tag = Tag::stack(&state, &name);
    let stored = computed(move || source::show_to(&state, &name, &reader(&state, &caller), &fleet.vault)).await?;
    Ok(tag.on(stored.ok_or(missing)?))
}

/// Delete the stored files of a stack
///
/// The running stack does not change. It also succeeds if no files are stored.
#[utoipa::path(delete, path = "/v1/stacks/{stack}/source", tag = "stacks", operation_id = "remove_stack_source",
    params(("stack" = String, Path,), IfMatch),
    responses((status = 204), (status = 404, body = Problem), (status = 412, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    known: Known,
) -> Result<StatusCode, Refusal> {
    let removed = fleet.change(move |state, now_ms| {
        known.check(&Tag::stack(state, &name))?;
        if !state.stacks.contains_key(&name) {
            return Err(Refusal::not_found("stack", &name));
        }
        if source::delete(state, &name) {
            state.record(now_ms, EventKind::StackApplied, name, "stored files deleted");
        }
        Ok(())
    });
    removed.await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `caller` may deploy. Unless it is limited to stacks, it can therefore mount any secret.
///
/// Only a key can be limited. It is identified by its digest, also in a session that `remuda ui` created from it.
pub(super) fn reader(state: &State, caller: &Caller) -> Reader {
    let is_own = |name: &String| caller.actor.kind == ActorKind::Key && *name == caller.actor.name;
    let key = state.access.keys.iter().find(|(_, key)| key.service.is_none() && is_own(&key.name));
    Reader::new(key.map_or(&caller.identity.digest, |(digest, _)| digest).clone(), !caller.is_limited())
}

/// Drops the source of a request that edits the running stack, so that the stored files stay. Returns a warning if the
/// request replaces files that the caller cannot read.
pub(super) fn protect(
    fleet: &Fleet,
    caller: &Caller,
    stack: &str,
    request: &mut StackApply,
    is_edit: bool,
) -> Option<String> {
    let is_generated = source::is_generated(request.source.as_ref()?);
    let state = fleet.state();
    let is_withheld = source::is_withheld(&state, stack, &reader(&state, caller), &fleet.vault);
    if is_generated || (is_withheld && is_edit) {
        request.source = None;
        return None;
    }
    is_withheld.then(|| "this replaces the stored files of another author; `remuda up --no-source` keeps them".into())
}
