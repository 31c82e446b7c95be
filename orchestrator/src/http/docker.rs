//! `/v1/docker`: the Docker Engine API. It changes nothing itself, and calls the other routes with the caller's headers.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::{Extension, Router};
use futures::future::BoxFuture;
use http::{HeaderMap, header};
use remuda_api::resource::Problem;
use remuda_decide::state::State;
use remuda_docker_api::{Backend, ExecTable};
use remuda_login::Source;
use tower::ServiceExt;

use super::request::auth::Caller;
use super::request::problem::{Refusal, read_in_time};
use crate::fleet::Fleet;

const PREFIX: &str = "/v1/docker";

/// The REST API without this extension, so a call cannot come back here.
#[derive(Clone)]
pub struct Rest(Router);

/// Lets [`serve`] call the routes of `router`.
pub(super) fn attach(router: Router) -> Router {
    router.clone().layer(Extension(Rest(router))).layer(Extension(ExecTable::default()))
}

/// An error in the form of the Docker Engine API.
#[derive(utoipa::ToSchema)]
#[expect(dead_code, reason = "only described here; `remuda_docker_api` writes it")]
pub struct DockerError {
    message: String,
}

/// Call the Docker Engine API
///
/// Serves the Swarm part of the Docker Engine API, with Docker's methods and bodies. A change needs the same permission
/// as the corresponding route of this API. `remuda docker-api` relays a Unix socket to this path.
#[utoipa::path(get, path = "/v1/docker/{path}", tag = "system", operation_id = "call_docker_api",
    params(("path" = String, Path, description = "Docker's path, such as `v1.47/services`.")),
    responses((status = 200, description = "Docker's response."), (status = 413, body = Problem),
        (status = 501, description = "Remuda does not implement this part of Docker's API.", body = DockerError)))]
pub async fn serve(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Extension(Rest(router)): Extension<Rest>,
    Extension(execs): Extension<ExecTable>,
    request: Request,
) -> Result<Response, Refusal> {
    let (mut parts, body) = request.into_parts();
    let mut headers = parts.headers.clone();
    for name in [header::CONTENT_TYPE, header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::IF_MATCH] {
        headers.remove(name);
    }
    // One Docker request can cause several calls.
    headers.remove("idempotency-key");
    headers.remove(header::UPGRADE);
    parts.extensions.insert(execs.of(format!("{} {}", caller.identity.digest, fleet.state().fleet.environment)));
    let server = Server { fleet, caller, router, headers, source: parts.extensions.get::<Source>().copied() };
    let path = parts.uri.path().strip_prefix(PREFIX).unwrap_or_default().to_owned();
    let request = http::Request::from_parts(parts, read_in_time(body).await?);
    Ok(remuda_docker_api::serve(Arc::new(server), &path, request).await)
}

struct Server {
    fleet: Arc<Fleet>,
    caller: Caller,
    router: Router,
    headers: HeaderMap,
    source: Option<Source>,
}

impl Backend for Server {
    fn state(&self) -> Arc<State> {
        self.fleet.state()
    }

    fn now_ms(&self) -> u64 {
        self.fleet.now_ms()
    }

    fn may_see(&self, stack: &str) -> bool {
        self.caller.may_see(stack)
    }

    fn call(&self, mut request: http::Request<Body>) -> BoxFuture<'static, Response> {
        request.headers_mut().extend(self.headers.clone());
        if let Some(source) = self.source {
            request.extensions_mut().insert(source);
        }
        let router = self.router.clone();
        Box::pin(async move { router.oneshot(request).await.unwrap_or_else(|never| match never {}) })
    }
}
