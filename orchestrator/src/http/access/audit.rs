//! `/v1/audit`: the audit log and its retention.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use axum::{Extension, Json};
use remuda_access::audit::{Filter, check_retention};
use remuda_access::trail;
use remuda_api::access::{AuditEntry, AuditResult, AuditRetention};
use remuda_api::resource::Problem;
use remuda_api::units;

use crate::clock::now_ms;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;

/// List audit entries, oldest first
///
/// In the default environment, an administrator gets the entries of all environments and those about the server.
#[utoipa::path(get, path = "/v1/audit", tag = "audit", operation_id = "list_audit_entries",
    params(("actor" = Option<String>, Query, description = "`KIND:NAME`, or only the name."),
        ("object" = Option<String>, Query, description = "A name. A stack also matches its services."),
        ("action" = Option<String>, Query, description = "An action such as `stack.apply`, or its first part."),
        ("result" = Option<Vec<AuditResult>>, Query, description = "Repeat to match any of several values."),
        ("since" = Option<String>, Query, description = "An RFC 3339 time."),
        ("until" = Option<String>, Query, description = "An RFC 3339 time."),
        ("last" = Option<usize>, Query, description = "Return only this many of the newest entries that match."), Paged),
    responses((status = 200, body = [AuditEntry]), (status = 422, body = Problem)))]
pub async fn list(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["actor", "object", "action", "result", "since", "until", "last", "limit", "after"])?;
    let filter = Filter {
        actor: query.text("actor"),
        object: query.text("object"),
        action: query.text("action"),
        results: query.words("result")?,
        since: query.time("since")?,
        until: query.time("until")?,
    };
    let (mut entries, record) = (environments.audit.entries().await?, fleet.state().fleet.clone());
    if !(caller.is_admin && record.is_default()) {
        // Earlier entries belong to a removed environment of the same name.
        let created = entries.iter().rposition(|entry| {
            entry.action == "environment.create"
                && entry.result == AuditResult::Ok
                && entry.object == record.environment
        });
        entries.drain(..created.unwrap_or(0));
        entries.retain(|entry| entry.environment == record.environment);
    }
    entries.retain(|entry| filter.matches(entry));
    if query.text("last").is_some() {
        entries.drain(..entries.len().saturating_sub(query.number("last")?));
    }
    page(&query, entries, |entry| Place::number(entry.id), |entry| entry)
}

/// Show the retention of the audit log
#[utoipa::path(get, path = "/v1/audit/retention", tag = "audit", operation_id = "show_audit_retention",
    responses((status = 200, body = AuditRetention)))]
pub async fn retention(State(environments): State<Arc<Environments>>) -> Json<AuditRetention> {
    Json(*environments.default.state().access.audit_retention)
}

/// Set the retention of the audit log
///
/// It applies to all environments. Entries beyond the new limits are deleted immediately.
#[utoipa::path(put, path = "/v1/audit/retention", tag = "audit", operation_id = "set_audit_retention",
    request_body = AuditRetention, responses((status = 200, body = AuditRetention), (status = 422, body = Problem)))]
pub async fn set_retention(
    State(environments): State<Arc<Environments>>,
    Body(retention): Body<AuditRetention>,
) -> Result<Json<AuditRetention>, Refusal> {
    let errors = check_retention(retention);
    if !errors.is_empty() {
        return Err(Refusal::invalid(errors));
    }
    let changed = environments.default.change(move |state, _| {
        Arc::make_mut(&mut state.access).audit_retention = Arc::new(retention);
        Ok::<_, Refusal>(())
    });
    changed.await?;
    environments.audit.log().expire(now_ms(), retention);
    let age = units::duration_ms(retention.max_age_s.saturating_mul(1000));
    trail::set_detail(&format!("keep {} entries for {age}", retention.max_entries));
    Ok(Json(retention))
}
