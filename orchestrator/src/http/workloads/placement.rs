//! Why containers are where they are.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use remuda_api::placement::Why;
use remuda_api::resource::Problem;
use remuda_decide::state::State;
use remuda_decide::{traffic, why};

use super::{containers, services};
use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;

/// Explain a container's placement
///
/// Returns the filters and scores of the scheduling decision or, for a pending container, the cause and a remediation.
#[utoipa::path(get, path = "/v1/containers/{name}/why", tag = "containers", operation_id = "explain_container",
    params(("name" = String, Path,)),
    responses((status = 200, body = Why), (status = 404, body = Problem)))]
pub async fn container(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Json<Why>, Refusal> {
    let state = fleet.state();
    Ok(Json(with_traffic(&fleet, &state, why::container(&state, &*containers::find(&state, &name)?))))
}

fn with_traffic(fleet: &Fleet, state: &State, why: Why) -> Why {
    let container = containers::find(state, &why.container).ok();
    let traffic = container.and_then(|one| traffic::view::of(state, &fleet.memory.traffic(), &one, fleet.now_ms()));
    Why { traffic, ..why }
}

/// Explain the placement of a service's containers
///
/// Sorted by number. Empty for a service without containers.
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/why", tag = "services", operation_id = "explain_service",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = [Why]), (status = 404, body = Problem)))]
pub async fn service(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
) -> Result<Json<Vec<Why>>, Refusal> {
    let state = fleet.state();
    let all = why::service(&state, &*services::find(&state, &path)?);
    Ok(Json(all.into_iter().map(|why| with_traffic(&fleet, &state, why)).collect()))
}
