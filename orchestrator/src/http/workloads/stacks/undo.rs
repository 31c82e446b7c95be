//! `/v1/stacks/{stack}/undo`: rolls back the last deployment of a stack.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use http::StatusCode;
use remuda_api::apply::{StackApplied, StackApply, StackUndo};
use remuda_api::resource::Problem;
use remuda_decide::stack::undo::StackRollback;
use remuda_decide::state::State;
use remuda_decide::{accept, view};

use super::{applied, prepare, service_changes};
use crate::fleet::Fleet;
use crate::http::ingress;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::tag::{IfMatch, Known, Tag};

/// Roll back the last deployment of a stack
///
/// All services change together, or none does. No volume is deleted. The first line of `changes` names the deployment.
#[utoipa::path(post, path = "/v1/stacks/{stack}/undo", tag = "stacks", operation_id = "undo_stack",
    params(("stack" = String, Path,), IfMatch), request_body = StackUndo,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn undo(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    known: Known,
    Body(request): Body<StackUndo>,
) -> Result<Answer<StackApplied>, Refusal> {
    ingress::require_user_stack(&name)?;
    if request.dry_run {
        remuda_access::trail::skip();
        let before = fleet.state();
        let mut draft = State { revision: before.revision + 1, ..(*before).clone() };
        let plan = roll_back(&fleet, &caller, &mut draft, &name, (&request, &known), fleet.now_ms())?;
        fleet.admit::<Refusal>(caller.grant.stacks.as_ref(), &before, &draft)?;
        let index = Some(view::stack_index(&before, &name));
        return Ok(Answer::First(StackApplied { generation: before.revision, index, ..plan }));
    }
    let owner = fleet.clone();
    let edit = move |state: &mut State, now_ms| roll_back(&owner, &caller, state, &name, (&request, &known), now_ms);
    once.change(&fleet, |generation, applied| StackApplied { generation, ..applied }, edit).await
}

fn roll_back(
    fleet: &Fleet,
    caller: &Caller,
    state: &mut State,
    name: &str,
    (request, known): (&StackUndo, &Known),
    now_ms: u64,
) -> Result<StackApplied, Refusal> {
    if state.services_of(name).all(|service| service.removing) {
        return Err(Refusal::not_found("stack", name));
    }
    known.check(&Tag::stack(state, name))?;
    prepare(state, name, &StackApply { check_index: request.check_index, ..StackApply::default() }, now_ms)?;
    let rollback = StackRollback::plan(state, name).map_err(|why| Refusal::new(StatusCode::CONFLICT, why))?;
    let part = rollback.changed_part(state);
    let mut errors = accept::host_access(state, &part, false, caller.host_access);
    errors.extend(remuda_login::identity::exceeding(caller, &part));
    if !errors.is_empty() {
        return Err(Refusal::invalid(errors));
    }
    let (before, why) = (state.clone(), format!("requested by {caller}"));
    let mut declared = rollback.apply(state, &caller.key, &why, now_ms).map_err(Refusal::invalid)?;
    declared.warnings.extend(ingress::admit(fleet, &before, state, name, caller, true)?);
    let services = service_changes(fleet, &before, state, &view::stack_spec(state, name).unwrap_or_default());
    let blocked_connections = fleet.connections.blocked(&before, state);
    let index = Some(view::stack_index(state, name));
    Ok(StackApplied { services, index, blocked_connections, ..applied(0, declared) })
}
