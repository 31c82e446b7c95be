//! `/v1/hosts`: the machines of the fleet.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::event::EventKind;
use remuda_api::link::{LeaveOrder, OrderKind};
use remuda_api::resource::{Availability, DrainPlan, FieldError, Host, HostPatch, HostState, MoveVolumes, Problem};
use remuda_decide::detector::tunnel;
use remuda_decide::volumes::operations::evacuate;
use remuda_decide::{drain, reconcile, state, view};

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::http::request::tag::{IfMatch, Known, Tag};
use crate::servers::health::with_status;

/// A removal does not wait longer for the removed host.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(1);
const LABELS_MAX: usize = 100;
const LABEL_MAX_BYTES: usize = 253;

/// List hosts
#[utoipa::path(get, path = "/v1/hosts", tag = "hosts", operation_id = "list_hosts",
    params(("state" = Option<Vec<HostState>>, Query, description = "Repeat to match any of several values."),
        ("availability" = Option<Vec<Availability>>, Query, description = "Repeat to match any of several values."),
        ("label" = Option<Vec<String>>, Query, description = "KEY or KEY=VALUE. Repeat to require several labels."), Paged),
    responses((status = 200, body = [Host]), (status = 422, body = Problem)))]
pub async fn list(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    query: Query,
) -> Result<Response, Refusal> {
    let state = fleet.state();
    let query = query.only(&["state", "availability", "label", "limit", "after"])?;
    let (states, availabilities) = (query.words::<HostState>("state")?, query.words::<Availability>("availability")?);
    let has_label = |host: &Host, label: &str| match label.split_once('=') {
        Some((key, value)) => host.labels.get(key).is_some_and(|held| held == value),
        None => host.labels.contains_key(label),
    };
    let chosen = view::hosts(&state).into_iter().filter(|host| {
        (states.is_empty() || states.contains(&host.state))
            && (availabilities.is_empty() || availabilities.contains(&host.availability))
            && query.all("label").all(|label| has_label(host, label))
    });
    page(&query, chosen, |host| Place::named(&host.name), |host| with_status(&environments, &state, host))
}

/// Show a host
#[utoipa::path(get, path = "/v1/hosts/{name}", tag = "hosts", operation_id = "show_host",
    params(("name" = String, Path,)),
    responses((status = 200, body = Host), (status = 404, body = Problem)))]
pub async fn show(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Response, Refusal> {
    let state = fleet.state();
    let node = find(&state, &name)?;
    let mut host = with_status(&environments, &state, view::host(&state, &node));
    if let Some((inspection, _)) = crate::status::inspections(&fleet).get(&state, node.id, fleet.now_ms()) {
        host.disks.clone_from(&inspection.disks);
    }
    Ok(Tag::host(&node).on(host))
}

/// Show what draining a host would do
///
/// Runs the scheduler on a copy of the state, and assumes that every replacement becomes healthy. Changes nothing.
#[utoipa::path(get, path = "/v1/hosts/{name}/drain-plan", tag = "hosts", operation_id = "plan_host_drain",
    params(("name" = String, Path,),
        ("move_volumes" = Option<bool>, Query, description = "Plan a drain that moves the host's volumes."),
        ("leave_other_data" = Option<bool>, Query, description = "With `move_volumes`: anonymous volumes and writable bind mounts may stay behind.")),
    responses((status = 200, body = DrainPlan), (status = 404, body = Problem)))]
pub async fn drain_plan(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    uri: http::Uri,
) -> Result<Json<DrainPlan>, Refusal> {
    // Clients may send any other parameters, because this route has always ignored them.
    let query = Query::lenient(&uri);
    let options = MoveVolumes { leave_other_data: query.flag("leave_other_data")?, ..MoveVolumes::default() };
    let moves = query.flag("move_volumes")?.then_some(options);
    if options.leave_other_data && moves.is_none() {
        return Err(Refusal::invalid_field("leave_other_data", "applies only with `move_volumes`".into()));
    }
    let (state, now_ms) = (fleet.observed_state(), fleet.now_ms());
    let node_id = find(&state, &name)?.id;
    let plan = move || drain::plan_with_volumes(&state, node_id, moves, now_ms, reconcile::reconcile);
    let planned = tokio::task::spawn_blocking(plan).await;
    planned.map(Json).map_err(|fault| {
        Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("internal error while planning the drain: {fault}"))
    })
}

/// Change a host's labels or availability
///
/// A null value removes a label. A drain with `move_volumes` moves the host's volumes with their containers.
#[utoipa::path(patch, path = "/v1/hosts/{name}", tag = "hosts", operation_id = "change_host",
    params(("name" = String, Path,), IfMatch),
    request_body = HostPatch, responses((status = 200, body = Host), (status = 404, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn change(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    known: Known,
    Body(patch): Body<HostPatch>,
) -> Result<Response, Refusal> {
    let outcome = fleet.change(move |state, now_ms| {
        let held = find(state, &name)?;
        known.check(&Tag::host(&held))?;
        let next = patched(&held, &patch)?;
        for volume in state.volumes.values().filter(|volume| patch.move_volumes.is_some() && volume.node_id == held.id)
        {
            remuda_access::scope::require_manager(&caller, &volume.stack, "moving a volume")?;
        }
        if *held != next {
            state.record(now_ms, EventKind::HostChanged, held.name.clone(), changes(&held, &next));
            state.nodes.insert(next.id, Arc::new(next));
        }
        Ok::<_, Refusal>(held.id)
    });
    let (node_id, _) = outcome.await?;
    let state = fleet.state();
    let node = state
        .nodes
        .get(&node_id)
        .ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, "the host was removed during the request"))?;
    Ok(Tag::host(node).on(view::host(&state, node)))
}

/// What differs, in words: `availability active -> drain`.
fn changes(held: &state::Node, next: &state::Node) -> String {
    let labels: Vec<String> = next.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let labels = if labels.is_empty() { "none".to_owned() } else { labels.join(" ") };
    let availability = format!("availability {:?} -> {:?}", held.availability, next.availability).to_lowercase();
    let parts = [
        (held.availability != next.availability).then_some(availability),
        (held.evacuation != next.evacuation).then(|| match next.evacuation {
            Some(_) => "its volumes move to other hosts".to_owned(),
            None => "its volumes no longer move".to_owned(),
        }),
        (held.labels != next.labels).then(|| format!("labels set to {labels}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn patched(held: &state::Node, patch: &HostPatch) -> Result<state::Node, Refusal> {
    let mut next = held.clone();
    let mut faults = Vec::new();
    for (key, value) in &patch.labels {
        let is_bad = key.is_empty() || key.contains(['=', '\0']) || key.len() > LABEL_MAX_BYTES;
        if is_bad || value.as_ref().is_some_and(|value| value.len() > LABEL_MAX_BYTES) {
            let message = format!(
                "a label needs a key without `=`, and its key and value are each limited to {LABEL_MAX_BYTES} bytes"
            );
            faults.push(FieldError { field: format!("labels.{key}"), message });
        }
        match value {
            Some(value) => next.labels.insert(key.clone(), value.clone()),
            None => next.labels.remove(key),
        };
    }
    if next.labels.len() > LABELS_MAX {
        faults.push(FieldError {
            field: "labels".into(),
            message: format!("a host can have at most {LABELS_MAX} labels"),
        });
    }
    next.availability = patch.availability.unwrap_or(next.availability);
    if let Err(message) = evacuate::apply_patch(&mut next, patch) {
        faults.push(FieldError { field: "move_volumes".into(), message });
    }
    if faults.is_empty() { Ok(next) } else { Err(Refusal::invalid(faults)) }
}

/// Remove a host
///
/// Revokes its certificate, reschedules its containers and instructs its agent to leave. Use `dead=true` to confirm
/// that a failed host will not come back. Containers with a local volume on it are pending until a host with that
/// volume joins.
#[utoipa::path(delete, path = "/v1/hosts/{name}", tag = "hosts", operation_id = "remove_host",
    params(("name" = String, Path,), ("dead" = Option<bool>, Query, description = "Reject the request unless the host is dead."), IfMatch),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem), (status = 412, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    query: Query,
    known: Known,
) -> Result<StatusCode, Refusal> {
    let state = fleet.state();
    let node = find(&state, &name)?;
    let node_id = node.id;
    let is_dead = query.only(&["dead"])?.flag("dead")?;
    // Before its agent hears of it, and again when it is done.
    known.check(&Tag::host(&node))?;
    if !is_dead {
        is_replaceable(&state, node_id, &name, fleet.now_ms())?;
        say_goodbye(&fleet, node_id).await;
    }
    let typed = name.clone();
    let may = move |state: &state::State| {
        state.nodes.get(&node_id).map_or(Ok(()), |node| known.check(&Tag::host(node)))?;
        if is_dead { confirm_dead(state, node_id, &typed) } else { Ok(()) }
    };
    match fleet.remove_host(node_id, "removed from the fleet", may).await? {
        true => Ok(StatusCode::NO_CONTENT),
        false => Err(Refusal::not_found("host", &name)),
    }
}

/// Discard the discovered path MTU
///
/// Containers get the MTU of the hosts' interfaces again. If a path is still narrow, the MTU is lowered again within
/// seconds. Dual-stack hosts that have changed to IPv6 try IPv4 again.
#[utoipa::path(delete, path = "/v1/path-mtu", tag = "hosts", operation_id = "reset_path_mtu", responses((status = 204)))]
pub async fn reset_path_mtu(Extension(fleet): Extension<Arc<Fleet>>) -> Result<StatusCode, Refusal> {
    let reset = fleet.change(|state, now_ms| {
        tunnel::reset_families(state, now_ms);
        tunnel::reset_path_mtu(state, now_ms);
        Ok::<_, Refusal>(StatusCode::NO_CONTENT)
    });
    Ok(reset.await?.0)
}

/// What runs there and must not run twice would begin elsewhere while it still ends here.
fn is_replaceable(state: &state::State, node_id: u32, name: &str, now_ms: u64) -> Result<(), Refusal> {
    let Some(held) = reconcile::single::on_host(state, node_id, now_ms) else { return Ok(()) };
    let cure = match state.is_lost(node_id) {
        true => format!("if the host is down, run `remuda host rm --dead {name}`"),
        false => format!("stop it first with `remuda host drain {name}`"),
    };
    let why = format!(
        "host {name} may be running {}, which must not run twice (on_partition: stop_after): {cure}",
        held.name
    );
    Err(Refusal::new(StatusCode::CONFLICT, why))
}

/// A host that answers, or was heard of moments ago, is not dead.
fn confirm_dead(state: &state::State, node_id: u32, name: &str) -> Result<(), Refusal> {
    let held = match state.host_state(node_id) {
        HostState::Dead => return Ok(()),
        HostState::ControlLost if state.is_lost(node_id) => return Ok(()),
        HostState::Suspect => {
            let why = "is suspect, not dead yet: try again in a few seconds";
            return Err(Refusal::new(StatusCode::CONFLICT, format!("host {name} {why}")));
        }
        HostState::Ready => "ready",
        HostState::Joining => "joining",
        HostState::ControlLost => "control-lost",
    };
    Err(Refusal::new(
        StatusCode::CONFLICT,
        format!(
            "host {name} is {held}, not dead: move its containers with `remuda host drain {name}`, and its volumes \
             too with `--move-volumes`, or remove it anyway with `remuda host rm {name}`, which moves no data"
        ),
    ))
}

/// Tells the agent to leave, if it is there; what it does then is its own affair. One that is not there learns it
/// from its next call being refused.
async fn say_goodbye(fleet: &Fleet, node_id: u32) {
    let order = fleet.orders.open(node_id, OrderKind::Leave(LeaveOrder { force: false }));
    if let Ok(Ok(mut session)) = tokio::time::timeout(GOODBYE_TIMEOUT, order).await {
        // Held open until the agent has left: it takes the end of the session for a user who changed their mind.
        tokio::spawn(async move { while session.next().await.is_some() {} });
    }
}

fn find(state: &state::State, name: &str) -> Result<Arc<state::Node>, Refusal> {
    state.node_by_name(name).cloned().ok_or_else(|| Refusal::not_found("host", name))
}
