//! The handover of published ports between services and another program of the hosts.

use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::apply::StackApply;
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_api::traffic::{PortHandover, PortHandoverSet};
use remuda_decide::state::State;
use remuda_decide::traffic::port_handover;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::{Body, Refusal};

/// How long a request waits for the hosts. It is shorter than the timeout of the CLI.
const APPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// Hosts that an error names.
const NAMED_MAX: usize = 5;

/// Switch published ports
///
/// Moves the new connections of the services' published ports to or from another program of the hosts, such as Docker
/// Swarm. Open TCP connections stay where they are. The response is sent when all ready hosts have applied the change.
/// After a 504, the change is stored, and repeating the request waits again.
#[utoipa::path(put, path = "/v1/port-handover", tag = "services", operation_id = "set_port_handover",
    request_body = PortHandoverSet,
    responses((status = 200, body = PortHandoverSet), (status = 422, body = Problem), (status = 504, body = Problem)))]
pub async fn set(
    Extension(fleet): Extension<Arc<Fleet>>,
    Body(request): Body<PortHandoverSet>,
) -> Result<Json<PortHandoverSet>, Refusal> {
    remuda_access::trail::set_object(&request.services.join(","));
    let PortHandoverSet { services, state: step } = request.clone();
    let change = fleet.change(move |state, now_ms| {
        for path in port_handover::set(state, &services, step).map_err(Refusal::invalid)? {
            let message = step.map_or("it serves its published ports alone", port_handover::describe);
            state.record(now_ms, EventKind::PortHandover, path, message.to_owned());
        }
        Ok::<_, Refusal>(())
    });
    change.await?;
    let is_applied = |state: &Arc<State>| port_handover::lagging_hosts(state, &request.services).is_empty();
    let _ = tokio::time::timeout(APPLY_TIMEOUT, fleet.watch().wait_for(is_applied)).await;
    let state = fleet.state();
    let lagging = port_handover::lagging_hosts(&state, &request.services);
    if lagging.is_empty() {
        return Ok(Json(request));
    }
    let hosts = lagging[..lagging.len().min(NAMED_MAX)].join(", ");
    let detail = format!("the switch of the ports is stored, but not yet applied on {hosts}: see `remuda status`");
    Err(Refusal::new(StatusCode::GATEWAY_TIMEOUT, detail))
}

/// The services that a deployment starts as [`PortHandover::Held`].
pub(super) fn held_services(state: &State, request: &StackApply, caller: &Caller) -> Result<Vec<String>, Refusal> {
    match (request.hold_ports, caller.host_access) {
        (false, _) => Ok(Vec::new()),
        (true, true) => Ok(port_handover::created(state, &request.spec)),
        (true, false) => Err(Refusal::new(StatusCode::FORBIDDEN, "`hold_ports` requires a key with host access")),
    }
}

/// Applies the result of [`held_services`] after the deployment has created them.
pub(super) fn hold(state: &mut State, services: &[String]) -> Result<(), Refusal> {
    port_handover::set(state, services, Some(PortHandover::Held)).map(drop).map_err(Refusal::invalid)
}
