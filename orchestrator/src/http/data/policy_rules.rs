//! Routes that derive policy rules from connections, and plan or apply them.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::Permission;
use remuda_api::apply::StackApplied;
use remuda_api::policy::{Connection, ListedRule, PolicyMode};
use remuda_api::resource::Problem;
use remuda_decide::policy::{overview, rules};
use remuda_decide::state::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::{Body, Refusal};
use crate::http::workloads::stacks::amend::deploy_draft;
use crate::pki::token;

/// Request body of `POST /v1/policy/allow`. It names a connection as `GET /v1/connections` does.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyAllow {
    pub client: Option<String>,
    pub server: Option<String>,
    pub address: Option<String>,
    /// If set, the rule allows this name instead of `address`.
    pub dns_name: Option<String>,
    pub protocol: String,
    pub port: u16,
    /// Report the changes without applying them.
    #[serde(default)]
    pub dry_run: bool,
    /// Apply only if a dry run would still return this `plan_digest`.
    pub check_plan: Option<String>,
}

/// Request body of `POST /v1/policy/suggestions/{name}`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyAdopt {
    pub mode: PolicyMode,
    /// Report the changes without applying them.
    #[serde(default)]
    pub dry_run: bool,
    /// Apply only if a dry run would still return this `plan_digest`.
    pub check_plan: Option<String>,
}

/// Allow a connection
///
/// Adds a rule for this client, server and port to each policy that denies it. A rule of the environment needs the role
/// `member`. The status is 409 if no rule can allow the connection.
#[utoipa::path(post, path = "/v1/policy/allow", tag = "networks", operation_id = "allow_connection",
    request_body = PolicyAllow,
    responses((status = 200, body = StackApplied), (status = 409, body = Problem), (status = 412, body = Problem),
        (status = 422, body = Problem)))]
pub async fn allow(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(request): Body<PolicyAllow>,
) -> Result<Answer<StackApplied>, Refusal> {
    let PolicyAllow { client, server, address, dns_name, protocol, port, dry_run, check_plan } = request;
    let connection = Connection { client, server, address, dns_name, protocol, port, ..Connection::default() };
    let edit = move |draft: &mut State| {
        rules::allow(draft, &connection).map_err(|why| Refusal::new(StatusCode::CONFLICT, why))
    };
    change(fleet, caller, once, dry_run, check_plan, edit).await
}

/// Suggest rules for a stack
///
/// Returns the smallest rules that allow the observed connections of its services.
#[utoipa::path(get, path = "/v1/policy/suggestions/{name}", tag = "networks", operation_id = "suggest_policy",
    params(("name" = String, Path, description = "The stack.")), responses((status = 200, body = [ListedRule]), (status = 404, body = Problem)))]
pub async fn suggest(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(stack): Path<String>,
) -> Result<Json<Vec<ListedRule>>, Refusal> {
    let mut draft = State::clone(&fleet.state());
    suggested(&fleet, &mut draft, &stack, PolicyMode::Enforce)?;
    let (mut listed, prefix) = (overview(&draft).rules, format!("{stack}/"));
    listed.retain(|rule| rule.service.as_ref().is_some_and(|service| service.starts_with(&prefix)));
    Ok(Json(listed))
}

/// Apply the suggested rules to a stack
///
/// They replace the rules that its services have.
#[utoipa::path(post, path = "/v1/policy/suggestions/{name}", tag = "networks", operation_id = "adopt_policy",
    params(("name" = String, Path, description = "The stack.")), request_body = PolicyAdopt,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 412, body = Problem),
        (status = 422, body = Problem)))]
pub async fn adopt(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(stack): Path<String>,
    once: Once,
    Body(request): Body<PolicyAdopt>,
) -> Result<Answer<StackApplied>, Refusal> {
    let (owner, PolicyAdopt { mode, dry_run, check_plan }) = (fleet.clone(), request);
    change(fleet, caller, once, dry_run, check_plan, move |draft| suggested(&owner, draft, &stack, mode)).await
}

fn suggested(fleet: &Fleet, draft: &mut State, stack: &str, mode: PolicyMode) -> Result<Vec<String>, Refusal> {
    draft.stacks.get(stack).ok_or_else(|| Refusal::not_found("stack", stack))?;
    let observed = fleet.connections.list(draft, Some(stack)).connections;
    Ok(rules::adopt_suggestion(draft, stack, &observed, mode))
}

/// Plans or applies the policies that `edit` writes into a draft. `edit` returns one line for each change.
async fn change(
    fleet: Arc<Fleet>,
    caller: Caller,
    once: Once,
    dry_run: bool,
    check_plan: Option<String>,
    edit: impl FnOnce(&mut State) -> Result<Vec<String>, Refusal> + Send + 'static,
) -> Result<Answer<StackApplied>, Refusal> {
    let owner = fleet.clone();
    let apply = move |state: &mut State, now_ms: u64| -> Result<StackApplied, Refusal> {
        let (before, mut draft) = (state.clone(), state.clone());
        let changes = edit(&mut draft)?;
        if draft.fleet.policy != state.fleet.policy {
            caller.require(Permission::Manage, "an exception to the environment's policy")?;
            super::policy::store(state, draft.fleet.policy.as_deref().cloned().unwrap_or_default(), &caller, now_ms)?;
        }
        let applied = deploy_draft(&owner, &caller, state, &draft, "network policy changed", now_ms)?;
        let digest = token::digest_of(&serde_json::json!([changes, applied.services]).to_string());
        if check_plan.is_some_and(|reviewed| reviewed != digest) {
            let why = "the rules have changed since the plan was made: review the plan again";
            return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, why));
        }
        let blocked_connections = owner.connections.blocked(&before, state);
        Ok(StackApplied { changes, blocked_connections, plan_digest: dry_run.then_some(digest), ..applied })
    };
    if !dry_run {
        return once.change(&fleet, |generation, applied| StackApplied { generation, ..applied }, apply).await;
    }
    remuda_access::trail::skip();
    let current = fleet.state();
    let plan = apply(&mut State { revision: current.revision + 1, ..(*current).clone() }, fleet.now_ms())?;
    Ok(Answer::First(StackApplied { generation: current.revision, ..plan }))
}
