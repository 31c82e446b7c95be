//! `/v1/services` and `/v1/scale`.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::apply::StackApplied;
use remuda_api::event::EventKind;
use remuda_api::resource::PastContainer;
use remuda_api::resource::{Problem, Scale, Service, ServiceState};
use remuda_api::spec::ServiceSpec;
use remuda_decide::{accept, declare, revisions, state, view};

use super::stacks::applied;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::http::request::tag::{IfMatch, Known, Tag};

/// List services
///
/// Sorted by stack and name.
#[utoipa::path(get, path = "/v1/services", tag = "services", operation_id = "list_services",
    params(("stack" = Option<String>, Query,), ("state" = Option<Vec<ServiceState>>, Query, description = "Repeat to match any of several values."),
        ("kind" = Option<Vec<String>>, Query, description = "Repeat to match any of several values."), Paged),
    responses((status = 200, body = [Service]), (status = 422, body = Problem)))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["stack", "state", "kind", "limit", "after"])?;
    let (state, stack) = (fleet.state(), query.text("stack"));
    let (states, kinds) = (query.words::<ServiceState>("state")?, query.all("kind").collect::<Vec<_>>());
    let held = state.services.values().filter(|service| stack.is_none_or(|stack| service.stack == stack));
    let held = held.filter(|service| caller.may_see(&service.stack));
    let chosen = held.map(|service| view::service(&state, service)).filter(|service| {
        (states.is_empty() || states.contains(&service.state))
            && (kinds.is_empty() || kinds.contains(&service.kind.as_str()))
    });
    page(&query, chosen, |service| Place::named(&service.stack).then(&service.name), |service| service)
}

/// Show a service
#[utoipa::path(get, path = "/v1/services/{stack}/{service}", tag = "services", operation_id = "show_service",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = Service), (status = 404, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
) -> Result<Response, Refusal> {
    let state = fleet.state();
    let service = find(&state, &path)?;
    Ok(Tag::service(&state, &service).on(view::service(&state, &service)))
}

/// List a service's past containers
///
/// Returns up to four containers per replica that were replaced or removed, sorted by replica and then newest first.
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/history", tag = "services", operation_id = "list_past_containers",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = [PastContainer]), (status = 404, body = Problem)))]
pub async fn history(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
) -> Result<Json<Vec<PastContainer>>, Refusal> {
    let state = fleet.state();
    Ok(Json(view::history(&state, &*find(&state, &path)?)))
}

/// Show a service's spec
///
/// `replicas` contains the current scale.
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/spec", tag = "services", operation_id = "show_service_spec",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = ServiceSpec), (status = 404, body = Problem)))]
pub async fn spec(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
) -> Result<Response, Refusal> {
    let state = fleet.state();
    let service = find(&state, &path)?;
    Ok(Tag::service(&state, &service).on(view::spec(&service)))
}

/// Remove a service
///
/// Its state is `removing` until its containers have stopped.
#[utoipa::path(delete, path = "/v1/services/{stack}/{service}", tag = "services", operation_id = "remove_service",
    params(("stack" = String, Path,), ("service" = String, Path,), IfMatch),
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 412, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
    known: Known,
) -> Result<Json<StackApplied>, Refusal> {
    let outcome = fleet.change(move |state, now_ms| {
        let held = find(state, &path)?;
        known.check(&Tag::service(state, &held))?;
        let line = if held.removing { None } else { declare::remove(state, held.id) };
        if let Some(line) = &line {
            state.record(now_ms, EventKind::ServiceRemoved, held.path(), line.clone());
        }
        Ok::<_, Refusal>(declare::Declared { changes: line.into_iter().collect(), ..declare::Declared::default() })
    });
    let (declared, generation) = outcome.await?;
    Ok(Json(applied(generation, declared)))
}

pub(crate) fn find(state: &state::State, path: &(String, String)) -> Result<Arc<state::Service>, Refusal> {
    let found = state.service(&path.0, &path.1).cloned();
    found.ok_or_else(|| Refusal::not_found("service", &format!("{}/{}", path.0, path.1)))
}

/// Start a stopped service
#[utoipa::path(post, path = "/v1/services/{stack}/{service}/start", tag = "services", operation_id = "start_service",
    params(("stack" = String, Path,), ("service" = String, Path,), IfMatch),
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem)))]
pub async fn start(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
    once: Once,
    known: Known,
) -> Result<Answer<StackApplied>, Refusal> {
    rest(&fleet, path, (once, known), None, EventKind::ServiceStarted).await
}

/// Stop a service
///
/// Drains and stops its containers. Its spec and scale are kept.
#[utoipa::path(post, path = "/v1/services/{stack}/{service}/stop", tag = "services", operation_id = "stop_service",
    params(("stack" = String, Path,), ("service" = String, Path,), IfMatch),
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem)))]
pub async fn stop(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
    once: Once,
    known: Known,
) -> Result<Answer<StackApplied>, Refusal> {
    rest(&fleet, path, (once, known), Some(state::Rest::Stopped), EventKind::ServiceStopped).await
}

/// Restart a service
///
/// Replaces its containers in a rolling update, with the same spec. A job runs again.
#[utoipa::path(post, path = "/v1/services/{stack}/{service}/restart", tag = "services", operation_id = "restart_service",
    params(("stack" = String, Path,), ("service" = String, Path,), IfMatch),
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem)))]
pub async fn restart(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
    once: Once,
    known: Known,
) -> Result<Answer<StackApplied>, Refusal> {
    let change = once.change(&fleet, applied, move |state, now_ms| {
        let service = find(state, &path)?;
        known.check(&Tag::service(state, &service))?;
        let line = revisions::restart(state, &service).map_err(|why| Refusal::new(StatusCode::CONFLICT, why))?;
        state.record(now_ms, EventKind::ServiceRestarted, service.path(), line.clone());
        Ok::<_, Refusal>(declare::Declared { changes: vec![line], ..declare::Declared::default() })
    });
    change.await
}

async fn rest(
    fleet: &Arc<Fleet>,
    path: (String, String),
    (once, known): (Once, Known),
    rest: Option<state::Rest>,
    kind: EventKind,
) -> Result<Answer<StackApplied>, Refusal> {
    let change = once.change(fleet, applied, move |state, now_ms| {
        let service = find(state, &path)?;
        known.check(&Tag::service(state, &service))?;
        if service.removing {
            return Err(Refusal::new(StatusCode::CONFLICT, format!("service `{}` is being removed", service.path())));
        }
        let mut line = declare::rest(state, service.id, rest);
        if rest.is_none() {
            line = remuda_decide::jobs::imported::start_job(state, service.id).or(line);
        }
        if let Some(line) = &line {
            state.record(now_ms, kind, service.path(), line.clone());
        }
        Ok(declare::Declared { changes: line.into_iter().collect(), ..declare::Declared::default() })
    });
    change.await
}

/// Scale services
///
/// All changes are applied or none is. For `If-Match`, use the ETag of the most recently changed service.
#[utoipa::path(post, path = "/v1/scale", tag = "services", operation_id = "scale_services",
    request_body = Scale, params(IfMatch),
    responses((status = 200, body = StackApplied), (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn scale(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    known: Known,
    sent: Option<Extension<remuda_docker_api::Sent>>,
    Body(wish): Body<Scale>,
) -> Result<Answer<StackApplied>, Refusal> {
    remuda_access::trail::set_object(&wish.services.keys().cloned().collect::<Vec<_>>().join(","));
    wish.services.keys().try_for_each(|path| caller.require_stack(path.split('/').next().unwrap_or_default()))?;
    let change = once.change(&fleet, applied, move |state, now_ms| {
        let faults = accept::scale(state, &wish.services);
        if !faults.is_empty() {
            return Err(Refusal::invalid(faults));
        }
        let named = wish.services.keys().filter_map(|path| path.split_once('/'));
        let named = named.filter_map(|(stack, name)| state.service(stack, name)).map(|service| &**service);
        known.check(&Tag::services(state, named))?;
        let (before, mut changes) = (state.clone(), Vec::new());
        for (path, replicas) in &wish.services {
            let id =
                path.split_once('/').and_then(|(stack, name)| state.service(stack, name)).map(|service| service.id);
            if let Some(line) = id.and_then(|id| declare::scale(state, id, *replicas)) {
                state.record(now_ms, EventKind::ServiceScaled, path.clone(), line.clone());
                changes.push(line);
            }
        }
        if let Some(sent) = &sent {
            sent.store(&before, state, now_ms);
            changes.extend(remuda_decide::jobs::imported::rerun_updated_jobs(&before, state, now_ms));
        }
        Ok(declare::Declared { changes, ..declare::Declared::default() })
    });
    change.await
}
