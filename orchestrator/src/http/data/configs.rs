//! `/v1/configs`: what containers find as files, and people may read.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use http::StatusCode;
use remuda_api::blob::{Blob, BlobCreate, BlobKind};
use remuda_api::resource::Problem;

use super::blobs;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::Paged;
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::http::request::tag::{IfMatch, Known};

/// List configs
///
/// Sorted by name, with the newest version first.
#[utoipa::path(get, path = "/v1/configs", tag = "configs", operation_id = "list_configs", params(Paged),
    responses((status = 200, body = [Blob])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    blobs::list(BlobKind::Config, &fleet, query)
}

/// Show a config and its content
///
/// Returns the newest version, or a specific one with `name@version`.
#[utoipa::path(get, path = "/v1/configs/{name}", tag = "configs", operation_id = "show_config", params(("name" = String, Path,)),
    responses((status = 200, body = Blob), (status = 404, body = Problem)))]
pub async fn show(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<Response, Refusal> {
    blobs::show(BlobKind::Config, &fleet, &name)
}

/// Create a config
///
/// The name must be unused.
#[utoipa::path(post, path = "/v1/configs", tag = "configs", operation_id = "create_config", request_body = BlobCreate,
    responses((status = 200, body = Blob), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(wish): Body<BlobCreate>,
) -> Result<Answer<Blob>, Refusal> {
    blobs::create(BlobKind::Config, &fleet, caller, once, wish).await
}

/// Remove a config
///
/// Removes all versions, or one with `name@version`. Fails while a service uses it.
#[utoipa::path(delete, path = "/v1/configs/{name}", tag = "configs", operation_id = "remove_config",
    params(("name" = String, Path,), IfMatch),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    known: Known,
) -> Result<StatusCode, Refusal> {
    blobs::remove(BlobKind::Config, &fleet, caller, name, known).await
}
