//! The limits of each identity.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use remuda_access::Caller;

use crate::environments::Environments;

pub async fn per_identity(
    State(all): State<Arc<Environments>>,
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> Response {
    all.limits.serve(&caller.identity, request, next).await
}
