//! `/v1/containers`: what runs where, and what a container's resolver answers.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::apply::StackApplied;
use remuda_api::dns::DnsMember;
use remuda_api::event::EventKind;
use remuda_api::link::{DnsOrder, FrameKind, OrderKind};
use remuda_api::resource::{Container, ContainerState, DnsAnswer, Health, Problem};
use remuda_decide::{declare, reconcile, revisions, state, view};

use super::stacks::applied;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::orders::Session;

/// More than any answer is.
const ANSWER_MAX_BYTES: usize = 1 << 20;

/// List containers
///
/// Sorted by stack, service and number.
#[utoipa::path(get, path = "/v1/containers", tag = "containers", operation_id = "list_containers",
    params(("stack" = Option<String>, Query,), ("service" = Option<String>, Query,), ("host" = Option<String>, Query,),
        ("state" = Option<Vec<ContainerState>>, Query, description = "Repeat to match any of several values."),
        ("health" = Option<Vec<Health>>, Query, description = "Repeat to match any of several values."), Paged),
    responses((status = 200, body = [Container]), (status = 422, body = Problem)))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["stack", "service", "host", "state", "health", "limit", "after"])?;
    let (states, healths) = (query.words::<ContainerState>("state")?, query.words::<Health>("health")?);
    let state = fleet.state();
    let host_id = |name: &str| state.node_by_name(name).map_or(u32::MAX, |node| node.id);
    let host = query.text("host").map(host_id);
    let is_wanted = |container: &&Arc<state::Container>| {
        caller.may_see(&container.stack)
            && query.text("stack").is_none_or(|stack| container.stack == stack)
            && query.text("service").is_none_or(|service| container.service == service)
            && host.is_none_or(|host| container.node_id == host)
            && (states.is_empty() || states.contains(&view::shown_state(&state, container)))
            && (healths.is_empty() || healths.contains(&view::shown_health(&state, container)))
    };
    let place = |container: &&Arc<state::Container>| {
        // The second container of a replica is listed after all first ones, so that every row has its own cursor.
        let name = state.public_name(container);
        let service = match &name[state::replica_name(&name).len()..] {
            "" => container.service.clone(),
            letters => format!("{}+{letters}", container.service),
        };
        Place::named(&container.stack).then(&service).numbered(reconcile::number(container).into())
    };
    page(&query, state.containers.values().filter(is_wanted), place, |container| view::container(&state, container))
}

/// Show a container
#[utoipa::path(get, path = "/v1/containers/{name}", tag = "containers", operation_id = "show_container",
    params(("name" = String, Path,)),
    responses((status = 200, body = Container), (status = 404, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Json<Container>, Refusal> {
    let state = fleet.state();
    Ok(Json(view::container(&state, &*find(&state, &name)?)))
}

/// Replace a container
///
/// The replacement has the same spec.
#[utoipa::path(post, path = "/v1/containers/{name}/restart", tag = "containers", operation_id = "restart_container",
    params(("name" = String, Path,)),
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn restart(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    once: Once,
) -> Result<Answer<StackApplied>, Refusal> {
    let change = once.change(&fleet, applied, move |state, now_ms| {
        let container = find(state, &name)?;
        let line = revisions::restart_one(state, &container, now_ms);
        let line = line.map_err(|why| Refusal::new(StatusCode::CONFLICT, why))?;
        state.record(now_ms, EventKind::ContainerReplaced, name, "replaced at a user's request");
        Ok::<_, Refusal>(declare::Declared { changes: vec![line], ..declare::Declared::default() })
    });
    change.await
}

/// Resolve a name as a container would
#[utoipa::path(get, path = "/v1/containers/{name}/dns", tag = "containers", operation_id = "look_up_name",
    params(("name" = String, Path, description = "The container that sends the query."), ("name" = String, Query, description = "The name to look up."),
        ("type" = Option<String>, Query, description = "Record type. The default is A."),
        ("trace" = Option<bool>, Query, description = "Also return the source of the answer and why each container is included or omitted.")),
    responses((status = 200, body = DnsAnswer), (status = 404, body = Problem), (status = 503, body = Problem)))]
pub async fn dns(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(container): Path<String>,
    query: Query,
) -> Result<Json<DnsAnswer>, Refusal> {
    let query = query.only(&["name", "type", "trace"])?;
    let trace = query.flag("trace")?;
    let name = query.required("name")?.to_owned();
    let kind = query.text("type").filter(|kind| !kind.is_empty()).unwrap_or("A").to_ascii_uppercase();
    let order = |container| OrderKind::Dns(DnsOrder { container, name, kind, trace });
    let answer = collect(&mut ask(&fleet, &container, order).await?).await?;
    let fault = |error| Refusal::new(StatusCode::BAD_GATEWAY, format!("the host sent an invalid response: {error}"));
    let mut answer: DnsAnswer = serde_json::from_slice(&answer).map_err(fault)?;
    answer.trace.iter_mut().flat_map(|trace| &mut trace.members).for_each(|member| complete(&fleet.state(), member));
    Ok(Json(answer))
}

/// Hosts are told who serves, and not what keeps the others from it.
fn complete(state: &state::State, member: &mut DnsMember) {
    let Some(container) = state.container_named(&member.name) else { return };
    let known = view::container(state, container);
    (member.state, member.health, member.reason) = (Some(known.state), Some(known.health), known.reason);
}

pub(crate) fn find(state: &state::State, name: &str) -> Result<Arc<state::Container>, Refusal> {
    state.container_named(name).cloned().ok_or_else(|| Refusal::not_found("container", name))
}

/// Opens a session with the host that runs this container.
pub(crate) async fn ask(
    fleet: &Fleet,
    name: &str,
    order: impl FnOnce(String) -> OrderKind,
) -> Result<Session, Refusal> {
    let container = find(&fleet.state(), name)?;
    if container.node_id == 0 {
        let why = format!("container `{name}` is not scheduled yet: {}", container.pending_reason);
        return Err(Refusal::new(StatusCode::CONFLICT, why));
    }
    let opened = fleet.orders.open(container.node_id, order(container.name.clone())).await;
    opened.map_err(|error| Refusal::from(error).context(&unreachable_host(fleet, container.node_id)))
}

/// The start of an error about a host that did not respond.
pub(crate) fn unreachable_host(fleet: &Fleet, node_id: u32) -> String {
    match fleet.state().nodes.get(&node_id) {
        Some(node) => format!("cannot reach host {}", node.name),
        None => "cannot reach a host that was removed".to_owned(),
    }
}

async fn collect(session: &mut Session) -> Result<Vec<u8>, Refusal> {
    let mut answer = Vec::new();
    loop {
        match session.next().await {
            Some(FrameKind::Stdout(bytes)) if answer.len() + bytes.len() <= ANSWER_MAX_BYTES => answer.extend(bytes),
            Some(FrameKind::Stdout(_)) => {
                return Err(Refusal::new(StatusCode::BAD_GATEWAY, "the response is too large"));
            }
            Some(FrameKind::Error(why)) => return Err(Refusal::new(StatusCode::CONFLICT, why)),
            Some(FrameKind::Exit(_)) | None => return Ok(answer),
            Some(_) => {}
        }
    }
}
