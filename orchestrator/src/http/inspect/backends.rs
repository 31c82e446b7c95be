//! The connections and requests of each container.

use std::sync::Arc;

use axum::{Extension, Json};
use remuda_api::resource::Problem;
use remuda_api::traffic::BackendTraffic;
use remuda_decide::traffic::view;

use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;

/// List connections, failures and latency by container
///
/// Lists the containers that have had TCP connections or ingress requests since the server started.
#[utoipa::path(get, path = "/v1/backends", tag = "packets", operation_id = "list_backends",
    params(("stack" = Option<String>, Query, description = "Return only this stack's containers.")),
    responses((status = 200, body = [BackendTraffic]), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Vec<BackendTraffic>>, Refusal> {
    let (query, state) = (query.only(&["stack"])?, fleet.state());
    let stack = query.text("stack");
    if let Some(unknown) = stack.filter(|stack| !state.stacks.contains_key(*stack)) {
        return Err(Refusal::not_found("stack", unknown));
    }
    Ok(Json(view::list(&state, &fleet.memory.traffic(), stack, fleet.now_ms())))
}
