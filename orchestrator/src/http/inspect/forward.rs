//! A TCP connection to a port of a container, over a WebSocket.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::response::Response;
use http::StatusCode;
use remuda_api::link::{ForwardOrder, OrderKind};

use super::exec::pump;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::lease::Lease;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::http::workloads::containers::ask;

/// Forward a TCP connection to a container
///
/// Opens a WebSocket to `port` on the container's loopback address. Messages have the format of exec: type 0 to the
/// container, 1 from the container, and 3 when the connection closes.
#[utoipa::path(get, path = "/v1/containers/{name}/forward", tag = "containers", operation_id = "forward_port",
    params(("name" = String, Path,), ("port" = u16, Query,)),
    responses((status = 101, description = "WebSocket"), (status = 404, body = remuda_api::resource::Problem)))]
pub async fn open(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Extension(lease): Extension<Lease>,
    Path(name): Path<String>,
    query: Query,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Refusal> {
    let query = query.only(&["port"])?;
    query.required("port")?;
    let port = query.number::<u16>("port")?.into();
    let upgrade = upgrade.map_err(|why| Refusal::new(StatusCode::UPGRADE_REQUIRED, why.body_text()))?;
    remuda_access::trail::set_detail(&format!("port {port}"));
    // The loopback address of such a container can be that of its host.
    let state = fleet.state();
    if state.container_named(&name).is_some_and(|container| remuda_access::exec::has_host_access(&state, container)) {
        caller.require(remuda_access::Permission::Manage, &format!("forwarding a port of {name}"))?;
    }
    let order = |container| OrderKind::Forward(ForwardOrder { container, port });
    let session = ask(&fleet, &name, order).await?;
    Ok(upgrade.on_upgrade(|socket| pump(socket, session, lease)))
}
