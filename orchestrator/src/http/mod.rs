//! The REST API. [`routes`] lists every route with its permission, and `docs/reference/api.md` shows how to use them.
//!
//! - [`request::guard`] authenticates and authorises each request, and writes the audit log.
//! - A request is about the environment of its key, or the one that `Remuda-Environment` names ([`request::auth`]).
//! - Bodies are JSON, and unknown fields are rejected. Every 4xx and 5xx is a [`remuda_api::resource::Problem`].
//! - Lists are sorted by name. `limit` splits them into pages, and `Link` leads to the next one ([`request::page`]).
//! - A POST with an `Idempotency-Key` takes effect once, however often it is sent ([`once`]).
//! - A change with an `ETag` in `If-Match` is rejected (412) if another change came first ([`request::tag`]).

mod access;
mod admin;
mod blocks;
mod data;
mod docker;
mod fallback;
mod ingress;
mod inspect;
mod login;
mod openapi;
mod request;
mod route;
mod routes;
mod workloads;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use remuda_access::Permission;

pub use data::blob_value::BlobValue;
pub use data::policy_rules::{PolicyAdopt, PolicyAllow};
pub use openapi::document;
pub use request::problem::{BODY_MAX_BYTES, Refusal};
pub use workloads::service_patch::ServicePatch;

use crate::environments::Environments;
use request::{guard, once};
use route::Route;

pub fn router(environments: Arc<Environments>) -> Router {
    let mut router = Router::new();
    for Route { method, path, rule, mut handler } in routes::all() {
        if !matches!(method, "get" | "*") && rule.permission != Permission::Public {
            handler = handler.route_layer(from_fn(once::note));
            handler = handler.route_layer(from_fn(admin::resync::hold_changes));
        }
        if rule.permission != Permission::Public {
            handler = handler.route_layer(from_fn_with_state(environments.clone(), login::limits::per_identity));
        }
        let guard = from_fn_with_state((environments.clone(), rule), guard::guard);
        router = router.route(path, handler.route_layer(guard));
    }
    let router = router
        .merge(admin::peers::router())
        .fallback(fallback::unknown_path)
        .method_not_allowed_fallback(fallback::wrong_method)
        .with_state(environments);
    docker::attach(router)
}

/// All paths, as the router matches them.
pub fn paths() -> Vec<&'static str> {
    routes::all().map(|route| route.path).collect::<BTreeSet<_>>().into_iter().collect()
}
