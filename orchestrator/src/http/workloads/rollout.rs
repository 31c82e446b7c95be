//! `/v1/services/{stack}/{service}/revisions` and `…/rollout`: the specs a service had, and what becomes of a change.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::apply::StackApplied;
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_api::spec::ServiceSpec;
use remuda_api::update::{Revision, RolloutOrder};
use remuda_decide::declare::Declared;
use remuda_decide::state::{self, Service};
use remuda_decide::{accept, reconcile, revisions, view};

use super::services::find;
use super::stacks::applied;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::tag::{IfMatch, Known, Tag};

/// List a service's revisions, newest first
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/revisions", tag = "services", operation_id = "list_revisions",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = [Revision]), (status = 404, body = Problem)))]
pub async fn revisions(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
) -> Result<Json<Vec<Revision>>, Refusal> {
    Ok(Json(view::revisions(&*find(&fleet.state(), &path)?)))
}

/// Roll back, pause, resume or confirm a rolling update
#[utoipa::path(post, path = "/v1/services/{stack}/{service}/rollout", tag = "services", operation_id = "order_rollout",
    params(("stack" = String, Path,), ("service" = String, Path,), IfMatch), request_body = RolloutOrder,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn order(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<(String, String)>,
    once: Once,
    known: Known,
    Body(order): Body<RolloutOrder>,
) -> Result<Answer<StackApplied>, Refusal> {
    let change = once.change(&fleet, applied, move |state, now_ms| {
        let service = find(state, &path)?;
        known.check(&Tag::service(state, &service))?;
        if service.removing {
            return Err(conflict(format!("service `{}` is being removed", service.path())));
        }
        match order {
            RolloutOrder::Undo { to } => undo(state, &service, to, &caller, now_ms),
            RolloutOrder::Pause => turn(state, &service, true, &caller, now_ms),
            RolloutOrder::Resume => turn(state, &service, false, &caller, now_ms),
            RolloutOrder::Confirm => {
                let line = reconcile::confirm(state, service.id, now_ms);
                let open = || revisions::open_upgrade(&service);
                let none = || "has no upgrade to confirm".to_owned();
                let why = || conflict(format!("`{}` {}", service.path(), open().unwrap_or_else(none)));
                Ok(Declared { changes: vec![line.ok_or_else(why)?], ..Declared::default() })
            }
        }
    });
    change.await
}

fn conflict(why: String) -> Refusal {
    Refusal::new(StatusCode::CONFLICT, why)
}

fn undo(
    state: &mut state::State,
    service: &Service,
    to: Option<u32>,
    caller: &Caller,
    now_ms: u64,
) -> Result<Declared, Refusal> {
    let service = &if to.is_none() { revisions::leader(state, service) } else { service }.clone();
    let revision = revisions::wanted(service, to).map_err(conflict)?.clone();
    let mut wish = revisions::wish(state, service, &revision);
    // Others stay what they are.
    let is_restored =
        |name: &str, spec: &ServiceSpec| state.service(&service.stack, name).is_some_and(|s| view::spec(s) != *spec);
    wish.services.retain(|name, spec| *name == service.name || is_restored(name, spec));
    let mut faults = accept::host_access(state, &wish, false, caller.host_access);
    faults.extend(remuda_login::identity::exceeding(caller, &wish));
    if !faults.is_empty() {
        return Err(Refusal::invalid(faults));
    }
    let why = format!("requested by {caller}");
    reconcile::go_back(state, service, &revision, &caller.key, &why, now_ms).map_err(Refusal::invalid)
}

/// Holds a change, or lets it go on: what failed until now counts no more.
fn turn(
    state: &mut state::State,
    service: &Service,
    is_pause: bool,
    caller: &Caller,
    now_ms: u64,
) -> Result<Declared, Refusal> {
    let (is_done, word, why_not) = match is_pause {
        true => {
            let why = format!("paused by {caller}");
            (reconcile::pause(state, service.id, why), "paused", "no update is in progress")
        }
        false => (reconcile::resume(state, service.id), "resumed", "no update is paused"),
    };
    if !is_done {
        return Err(conflict(format!("`{}`: {why_not}", service.path())));
    }
    state.record(now_ms, EventKind::ServiceUpdate, service.path(), format!("{word} by {caller}"));
    Ok(Declared { changes: vec![format!("{}: {word}", service.name)], ..Declared::default() })
}
