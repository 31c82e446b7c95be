//! `/v1/policy` and `/v1/connections`: network policy, and the connections that hosts observed.

use std::sync::Arc;

use axum::response::Response;
use axum::{Extension, Json};
use remuda_api::event::EventKind;
use remuda_api::policy::{Connections, EnvironmentPolicy, PolicyOverview};
use remuda_api::resource::Problem;
use remuda_decide::policy;
use remuda_decide::state::State;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;
use crate::http::request::tag::{IfMatch, Known, Tag};

/// Show the network policy
///
/// The response has the environment's policy, the rules of all services, and the hosts that cannot enforce them.
#[utoipa::path(get, path = "/v1/policy", tag = "networks", operation_id = "show_policy",
    responses((status = 200, body = PolicyOverview)))]
pub async fn show(Extension(fleet): Extension<Arc<Fleet>>) -> Response {
    let state = fleet.state();
    Tag::policy(&state).on(policy::overview(&state))
}

/// Replace the environment's network policy
///
/// Hosts apply it immediately, also to open connections. No container is restarted.
#[utoipa::path(put, path = "/v1/policy", tag = "networks", operation_id = "set_policy",
    params(IfMatch), request_body = EnvironmentPolicy,
    responses((status = 200, body = PolicyOverview), (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn set(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    known: Known,
    Body(wanted): Body<EnvironmentPolicy>,
) -> Result<Response, Refusal> {
    let outcome = fleet.change(move |state, now_ms| {
        known.check(&Tag::policy(state))?;
        store(state, wanted, &caller, now_ms)?;
        Ok::<_, Refusal>((Tag::policy(state), policy::overview(state)))
    });
    let (tag, overview) = outcome.await?.0;
    Ok(tag.on(overview))
}

pub(super) fn store(state: &mut State, wanted: EnvironmentPolicy, caller: &Caller, now_ms: u64) -> Result<(), Refusal> {
    let errors = remuda_policy::check::environment(&wanted);
    if !errors.is_empty() {
        return Err(Refusal::invalid(errors));
    }
    let (action, count) = (wanted.default_action.name(), wanted.rules.len());
    let next = (wanted != EnvironmentPolicy::default()).then(|| Arc::new(wanted));
    if state.fleet.policy != next {
        Arc::make_mut(&mut state.fleet).policy = next;
        let message = format!("network policy set by {caller}: default {action}, rules: {count}");
        let environment = state.fleet.environment.clone();
        state.record(now_ms, EventKind::EnvironmentChanged, environment, message);
    }
    Ok(())
}

/// List the connections between services
///
/// Hosts count new connections by client, server and port. An entry is dropped after a week without one.
#[utoipa::path(get, path = "/v1/connections", tag = "networks", operation_id = "list_connections",
    params(("stack" = Option<String>, Query, description = "Only connections from or to this stack."),
        ("denied" = Option<bool>, Query, description = "Only denied or audited connections that no rule allows by now.")),
    responses((status = 200, body = Connections), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn connections(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Connections>, Refusal> {
    let (query, state) = (query.only(&["stack", "denied"])?, fleet.state());
    let stack = query.text("stack");
    if let Some(unknown) = stack.filter(|stack| !state.stacks.contains_key(*stack)) {
        return Err(Refusal::not_found("stack", unknown));
    }
    let mut list = fleet.connections.list(&state, stack);
    if query.flag("denied")? {
        policy::rules::retain_denied(&state, &mut list.connections);
    }
    Ok(Json(list))
}
