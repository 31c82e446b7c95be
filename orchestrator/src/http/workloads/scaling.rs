//! Automatic scaling and scheduled jobs.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::resource::Problem;
use remuda_api::scaling::{JobRun, ScalingDetails};

use super::services;
use crate::fleet::Fleet;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::Refusal;

/// Explain a service's replica count
///
/// Returns the current evaluation of `idle`, `autoscale` and `schedule`, the latest decisions and a scheduled job's runs.
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/scaling", tag = "services", operation_id = "explain_scaling",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = ScalingDetails), (status = 404, body = Problem)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
) -> Result<Json<ScalingDetails>, Refusal> {
    let service = services::find(&fleet.state(), &path)?;
    Ok(Json(remuda_decide::scaling::view::details(&service, &fleet.memory.scaler())))
}

/// Run a scheduled job now
///
/// The overlap policy applies. If it would skip the run, the response is 409.
#[utoipa::path(post, path = "/v1/services/{stack}/{service}/run", tag = "services", operation_id = "run_job",
    params(("stack" = String, Path,), ("service" = String, Path,)),
    responses((status = 200, body = JobRun), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn run(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
    once: Once,
) -> Result<Answer<JobRun>, Refusal> {
    let start = move |state: &mut remuda_decide::state::State, now_ms| {
        let service = services::find(state, &path)?;
        remuda_decide::jobs::cron::request(state, &service, now_ms)
            .map_err(|why| Refusal::new(StatusCode::CONFLICT, why))
    };
    once.change(&fleet, |_, run| run, start).await
}
