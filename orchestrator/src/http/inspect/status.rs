//! `/v1/status`, `/v1/problems` and `/v1/hosts/{name}/why`: the health of the environment, and what a host's failure
//! would do.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::{Extension, Json};
use remuda_access::Caller;
use remuda_api::resource::Problem;
use remuda_api::resource::status::{FleetStatus, HostImpact, StatusProblem};
use remuda_status::{impact, overview};

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::problem::{Refusal, computed};
use crate::http::request::query::Query;
use crate::servers::health;
use crate::status::assess;

/// Summarise the environment and list its problems
///
/// A key that is limited to stacks gets only the problems of those stacks.
#[utoipa::path(get, path = "/v1/status", tag = "system", operation_id = "show_status",
    responses((status = 200, body = FleetStatus)))]
pub async fn show(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<FleetStatus>, Refusal> {
    computed(move || overview::shorten(assess(&environments, &fleet, caller.grant.stacks))).await.map(Json)
}

/// List all problems, worst first
///
/// This is the list of `/v1/status` without its limit. A key that is limited to stacks gets only the problems of those stacks.
#[utoipa::path(get, path = "/v1/problems", tag = "system", operation_id = "list_problems",
    params(("stack" = Option<String>, Query, description = "Only the problems of this stack's services."),
        ("object" = Option<String>, Query, description = "Only the problems of this object, such as a host or stack/service.")),
    responses((status = 200, body = [StatusProblem])))]
pub async fn problems(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Json<Vec<StatusProblem>>, Refusal> {
    let query = query.only(&["stack", "object"])?;
    let mut all = computed(move || assess(&environments, &fleet, caller.grant.stacks)).await?.problems;
    all.retain(|problem| {
        query.text("stack").is_none_or(|stack| problem.stack() == Some(stack))
            && query.text("object").is_none_or(|object| problem.object == object)
    });
    Ok(Json(all))
}

/// Show what would go down if a host failed
///
/// Runs the scheduler on a copy of the state in which the host is dead. Changes nothing.
#[utoipa::path(get, path = "/v1/hosts/{name}/why", tag = "hosts", operation_id = "predict_host_failure",
    params(("name" = String, Path,)), responses((status = 200, body = HostImpact), (status = 404, body = Problem)))]
pub async fn host_impact(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Json<HostImpact>, Refusal> {
    let state = fleet.observed_state();
    let node = state.node_by_name(&name).cloned().ok_or_else(|| Refusal::not_found("host", &name))?;
    let servers = health::recent(&environments, &state);
    computed(move || impact::of_host(&state, &node, &servers, fleet.now_ms())).await.map(Json)
}
