//! Why containers are where they are.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use remuda_api::placement::Why;
use remuda_api::resource::Problem;
use remuda_decide::why;

use super::{Refusal, containers, services};
use crate::fleet::Fleet;

/// Why a container is on its host: filters and scores of that decision; or why it waits, and what would place it.
#[utoipa::path(get, path = "/v1/containers/{name}/why", tag = "containers", operation_id = "explain_container",
    params(("name" = String, Path,)),
    responses((status = 200, body = Why), (status = 404, body = Problem)))]
pub async fn container(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Json<Why>, Refusal> {
    let state = fleet.state();
    Ok(Json(why::container(&state, &*containers::find(&state, &name)?)))
}

/// The same of every container of a service, by number; none where others do its work.
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/why", tag = "services", operation_id = "explain_service",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = [Why]), (status = 404, body = Problem)))]
pub async fn service(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
) -> Result<Json<Vec<Why>>, Refusal> {
    let state = fleet.state();
    Ok(Json(why::service(&state, &*services::find(&state, &path)?)))
}
