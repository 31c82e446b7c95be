//! `/v1/stats` and `/v1/map`: resource usage and the service map. `remuda_stats` builds the responses.

use std::sync::Arc;

use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::resource::Problem;
use remuda_api::stats::Stats;
use remuda_decide::state::{Container, State};
use remuda_decide::traffic;
use remuda_policy::record::Edge;
use remuda_stats::history::{Subject, UsageHistory};
use remuda_stats::map::{self, ServiceMap, Sources};
use remuda_stats::rows::{self, Selection};

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Refusal;
use crate::http::request::query::{Query, wrong};
use crate::http::workloads::containers;

/// The IDs of the services that `stack` and `service` name, or `None` if the query has neither.
fn services(state: &State, caller: &Caller, query: &Query) -> Result<Option<Vec<u32>>, Refusal> {
    let (stack, name) = match (query.text("stack"), query.text("service")) {
        (None, None) => return Ok(None),
        (Some(stack), None) => (stack, None),
        (stack, Some(service)) => match (stack, service.split_once('/')) {
            (Some(stack), None) => (stack, Some(service)),
            (_, Some((own, name))) if stack.is_none_or(|stack| stack == own) => (own, Some(name)),
            _ => return Err(wrong("service", "must be `stack/service`, and match `stack` if that is given")),
        },
    };
    caller.require_stack(stack)?;
    match name {
        Some(name) => {
            let found = state.service(stack, name).map(|service| Some(vec![service.id]));
            found.ok_or_else(|| Refusal::not_found("service", &format!("{stack}/{name}")))
        }
        None if state.stacks.contains_key(stack) => Ok(Some(state.services_of(stack).map(|one| one.id).collect())),
        None => Err(Refusal::not_found("stack", stack)),
    }
}

fn host(state: &State, query: &Query) -> Result<Option<u32>, Refusal> {
    let id = |name| state.node_by_name(name).map(|node| node.id).ok_or_else(|| Refusal::not_found("host", name));
    query.text("host").map(id).transpose()
}

/// With 30,000 containers, a response takes too long for a thread that serves connections.
pub(super) fn without_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> impl Future<Output = Result<T, Refusal>> {
    let task = tokio::task::spawn_blocking(work);
    async { task.await.map_err(|_| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "internal error"))? }
}

/// Show the current resource usage
///
/// Agents measure every 5 seconds. The row of a host describes the whole machine.
#[utoipa::path(get, path = "/v1/stats", tag = "statistics", operation_id = "show_stats",
    params(("by" = Option<String>, Query, description = "container (the default), service or host."),
        ("stack" = Option<String>, Query,), ("service" = Option<String>, Query, description = "A service, as stack/service."),
        ("host" = Option<String>, Query,), ("container" = Option<String>, Query,),
        ("sort" = Option<String>, Query, description = "name (the default), cpu, memory, network or oom."),
        ("limit" = Option<u32>, Query, description = "Return at most this many rows.")),
    responses((status = 200, body = Stats), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Json<Stats>, Refusal> {
    let (query, state) =
        (query.only(&["by", "stack", "service", "host", "container", "sort", "limit"])?, fleet.state());
    let (by, sort) = (query.words("by")?.pop().unwrap_or_default(), query.words("sort")?.pop().unwrap_or_default());
    let (ids, node_id, limit) = (services(&state, &caller, &query)?, host(&state, &query)?, query.number("limit")?);
    let named = query.text("container").map(|name| containers::find(&state, name)).transpose()?;
    if let Some(container) = &named {
        caller.require_stack(&container.stack)?;
    }
    let response = without_blocking(move || {
        let has = |one: &Container| {
            let is_named = named.as_ref().is_none_or(|named| named.name == one.name);
            is_named && caller.may_see(&one.stack) && ids.as_ref().is_none_or(|ids| ids.contains(&one.service_id))
        };
        let is_filtered = caller.is_limited() || ids.is_some() || named.is_some();
        let containers = is_filtered.then_some(&has as &dyn Fn(&Container) -> bool);
        Ok(Json(rows::list(&state, &fleet.stats, &Selection { by, sort, limit, node_id, containers }, fleet.now_ms())))
    });
    response.await
}

/// Show the resource usage of the last ten minutes
///
/// Without a parameter, it is the sum of all hosts. The history starts again when the server or the leader changes.
#[utoipa::path(get, path = "/v1/stats/history", tag = "statistics", operation_id = "show_stats_history",
    params(("stack" = Option<String>, Query,), ("host" = Option<String>, Query,),
        ("service" = Option<String>, Query, description = "A service, as stack/service.")),
    responses((status = 200, body = UsageHistory), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn history(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Json<UsageHistory>, Refusal> {
    let (query, state) = (query.only(&["stack", "service", "host"])?, fleet.state());
    let subjects = match (services(&state, &caller, &query)?, host(&state, &query)?) {
        (Some(_), Some(_)) => return Err(wrong("host", "cannot be combined with `stack` or `service`")),
        (Some(ids), None) => ids.into_iter().map(Subject::Service).collect(),
        (None, Some(id)) => vec![Subject::Host(id)],
        (None, None) => vec![Subject::Fleet],
    };
    Ok(Json(fleet.stats.history(&subjects, fleet.now_ms())))
}

/// Show the service map
///
/// It has the connections between services with their current rates, and the traffic of each revision of a service.
#[utoipa::path(get, path = "/v1/map", tag = "statistics", operation_id = "show_map",
    params(("stack" = Option<String>, Query, description = "Only this stack and its direct neighbours.")),
    responses((status = 200, body = ServiceMap), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn service_map(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<ServiceMap>, Refusal> {
    let query = query.only(&["stack"])?;
    let response = without_blocking(move || {
        let (state, stack, now_ms) = (fleet.state(), query.text("stack"), fleet.now_ms());
        if let Some(unknown) = stack.filter(|stack| !state.stacks.contains_key(*stack)) {
            return Err(Refusal::not_found("stack", unknown));
        }
        let is_own = |id| stack.is_none_or(|stack| state.services.get(&id).is_some_and(|one| one.stack == stack));
        let is_wanted = |edge: &Edge| is_own(edge.client) || is_own(edge.server);
        let (totals, rates, has_overflowed) = {
            let record = fleet.connections.lock();
            (record.edges(&is_wanted), record.rates(&is_wanted, now_ms), record.has_overflowed())
        };
        let backends = traffic::view::list(&state, &fleet.memory.traffic(), None, now_ms);
        let (state, statistics, backends, view) = (&*state, &fleet.stats, &backends[..], remuda_decide::view::service);
        Ok(Json(map::build(
            &Sources { state, statistics, totals, rates, has_overflowed, backends, view, now_ms },
            stack,
        )))
    });
    response.await
}
