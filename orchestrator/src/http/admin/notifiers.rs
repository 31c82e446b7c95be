//! `/v1/notifiers`: the URLs to which the server posts problems.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::event::EventKind;
use remuda_api::names;
use remuda_api::notify::{Format, Notifier, NotifierSet};
use remuda_api::resource::{FieldError, Problem};
use remuda_decide::state;

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::problem::{Body, Refusal};
use crate::status::{notify, post};

/// Each one gets a request for every batch of problems.
const NOTIFIERS_MAX: usize = 20;

/// List notifiers
///
/// Their URLs are not returned.
#[utoipa::path(get, path = "/v1/notifiers", tag = "system", operation_id = "list_notifiers",
    responses((status = 200, body = [Notifier])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>) -> Json<Vec<Notifier>> {
    Json(fleet.deliveries.list(&fleet.state()))
}

/// Add or replace a notifier
///
/// The server posts to its URL when a problem of the environment starts or ends, beginning with those that are open.
#[utoipa::path(put, path = "/v1/notifiers/{name}", tag = "system", operation_id = "set_notifier",
    params(("name" = String, Path,)), request_body = NotifierSet,
    responses((status = 200, body = Notifier), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn set(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    Body(NotifierSet { url, format, critical_only }): Body<NotifierSet>,
) -> Result<Json<Notifier>, Refusal> {
    let invalid = |field: &str, message| Refusal::invalid(vec![FieldError { field: field.into(), message }]);
    names::check_label(&name).map_err(|error| invalid("name", error.to_string()))?;
    let parsed = post::parse_url(&url).map_err(|message| invalid("url", message))?;
    let format =
        format.unwrap_or(if parsed.host_str() == Some("hooks.slack.com") { Format::Slack } else { Format::Json });
    let origin = parsed.origin().ascii_serialization();
    let encrypted_url = fleet.vault.seal_bytes(&state::Notifier::label(&name), url.as_bytes());
    let record = state::Notifier { encrypted_url, origin: origin.clone(), format, critical_only };
    let shown = Notifier { name: name.clone(), origin, format, critical_only, ..Notifier::default() };
    let change = fleet.change(move |state, now_ms| {
        if !state.notifiers.contains_key(&name) && state.notifiers.len() >= NOTIFIERS_MAX {
            let why = format!("the limit of {NOTIFIERS_MAX} notifiers is reached: remove one first");
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
        state.record(now_ms, EventKind::NotifierAdded, name.clone(), format!("sends to {}", record.origin));
        state.notified.remove(&name);
        state.notifiers.insert(name, Arc::new(record));
        Ok(())
    });
    change.await?;
    Ok(Json(shown))
}

/// Send a test message to a notifier
#[utoipa::path(post, path = "/v1/notifiers/{name}/test", tag = "system", operation_id = "test_notifier",
    params(("name" = String, Path,)),
    responses((status = 200, body = Notifier), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn test(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Json<Notifier>, Refusal> {
    let state = fleet.state();
    let notifier = state.notifiers.get(&name).ok_or_else(|| Refusal::not_found("notifier", &name))?;
    let sent = post::post(&fleet.vault, &name, notifier, &notify::message(&environments, &fleet, Vec::new())).await;
    let failed = |error| Refusal::new(StatusCode::CONFLICT, format!("cannot send to {}: {error:#}", notifier.origin));
    sent.map_err(failed)?;
    fleet.deliveries.note_test(&state, &name, fleet.now_ms());
    Ok(Json(fleet.deliveries.list(&state).into_iter().find(|one| one.name == name).unwrap_or_default()))
}

/// Remove a notifier
#[utoipa::path(delete, path = "/v1/notifiers/{name}", tag = "system", operation_id = "remove_notifier",
    params(("name" = String, Path,)), responses((status = 204), (status = 404, body = Problem)))]
pub async fn remove(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<StatusCode, Refusal> {
    let change = fleet.change(move |state, now_ms| {
        state.notifiers.remove(&name).ok_or_else(|| Refusal::not_found("notifier", &name))?;
        state.notified.remove(&name);
        state.record(now_ms, EventKind::NotifierRemoved, name, "removed");
        Ok::<_, Refusal>(())
    });
    change.await?;
    Ok(StatusCode::NO_CONTENT)
}
