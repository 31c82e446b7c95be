//! The data that a service has in bind mounts and anonymous volumes.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::resource::Problem;
use remuda_decide::volumes::unnamed;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Refusal;

/// Declare the data of a service on a host disposable
///
/// Applies to bind mounts and anonymous volumes, and deletes no files. If data has stayed behind on the host, the status
/// no longer reports it. Otherwise the service's replicas may start on other hosts without their data. The response
/// describes each part of the data.
#[utoipa::path(delete, path = "/v1/services/{stack}/{service}/data/{host}", tag = "services",
    operation_id = "abandon_service_data",
    params(("stack" = String, Path,), ("service" = String, Path,), ("host" = String, Path,)),
    responses((status = 200, body = [String]), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn abandon(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path((stack, name, host)): Path<(String, String, String)>,
) -> Result<Json<Vec<String>>, Refusal> {
    let change = fleet.change(move |state, now_ms| {
        let service = state.service(&stack, &name).cloned();
        let service = service.ok_or_else(|| Refusal::not_found("service", &format!("{stack}/{name}")))?;
        unnamed::abandon(state, &service, &host, &caller.to_string(), now_ms)
            .map_err(|why| Refusal::new(StatusCode::CONFLICT, why))
    });
    Ok(Json(change.await?.0))
}
