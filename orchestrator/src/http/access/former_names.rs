//! `/v1/former-names`: the names of removed stacks, services and hosts.

use std::sync::Arc;

use axum::{Extension, Json};
use remuda_api::former_names::FormerNames;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;

/// List the names of removed stacks, services and hosts
///
/// The server keeps the latest 2,000 of each kind. A limited key gets only its own stacks and their services.
#[utoipa::path(get, path = "/v1/former-names", tag = "stacks", operation_id = "list_former_names",
    responses((status = 200, body = FormerNames)))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, Extension(caller): Extension<Caller>) -> Json<FormerNames> {
    let mut names = fleet.state().unused_names(|stack| caller.may_see(stack));
    if caller.is_limited() {
        names.hosts.clear();
    }
    Json(names)
}
