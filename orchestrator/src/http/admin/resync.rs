//! `/v1/resync`: the state of a restored environment, and the operator's decisions about it.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::resource::{Problem, Resync, ResyncAction, ResyncApplied, ResyncOrder};
use remuda_decide::restore::{self, inventory, review};

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::problem::{Body, Refusal};

/// How long a change waits for a restored server to resume: longer than the usual wait, shorter than clients' timeouts.
const CHANGE_WAIT: Duration = Duration::from_secs(15);
/// Resources whose changes a merge does not overwrite.
const NOT_MERGED: [&str; 17] = [
    "resync",
    "tokens",
    "keys",
    "registries",
    "images",
    "image-blobs",
    "environments",
    "audit",
    "quotas",
    "notifiers",
    "members",
    "users",
    "providers",
    "sessions",
    "ui",
    "logout",
    "password",
];

/// Show the resync after a restore
///
/// Lists the hosts that the server is waiting for and the containers that are newer than the backup.
#[utoipa::path(get, path = "/v1/resync", tag = "system", operation_id = "show_resync",
    responses((status = 200, body = Resync)))]
pub async fn show(Extension(fleet): Extension<Arc<Fleet>>, Extension(caller): Extension<Caller>) -> Json<Resync> {
    let mut resync = restore::view(&fleet.state());
    // They name keys and users.
    if !caller.is_admin && !resync.lost_changes.is_empty() {
        let count = resync.lost_changes.len();
        resync.lost_changes =
            vec![format!("lost changes, which only a server administrator can list or accept: {count}")];
    }
    Json(resync)
}

/// Control the resync after a restore
///
/// The actions `accept`, `finish` and `release` require a key with host access.
#[utoipa::path(post, path = "/v1/resync", tag = "system", operation_id = "order_resync",
    request_body = ResyncOrder,
    responses((status = 200, body = ResyncApplied), (status = 403, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub async fn order(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(order): Body<ResyncOrder>,
) -> Result<Answer<ResyncApplied>, Refusal> {
    check(&order)?;
    if !matches!(order.action, ResyncAction::Keep | ResyncAction::Remove) {
        caller.require_host_access("controlling a resync")?;
    }
    let owner = fleet.clone();
    let answer = |_, changes| ResyncApplied { changes };
    let changed = once.change(&fleet, answer, move |state, now_ms| {
        let names = (!order.all).then_some(order.names.as_slice());
        let changes = match order.action {
            ResyncAction::Accept => {
                restore::accept(state, &owner.opened, &owner.unserved(), now_ms).map(|line| vec![line])
            }
            ResyncAction::Finish => restore::finish(state, now_ms)
                .map(|line| vec![line])
                .ok_or_else(|| "the server is not waiting for hosts".to_owned()),
            ResyncAction::Release => order.names.iter().map(|name| restore::release(state, name, now_ms)).collect(),
            ResyncAction::Keep | ResyncAction::Remove if state.restore.is_waiting => {
                Err(restore::waiting_message(state))
            }
            ResyncAction::Keep => review::keep(state, names, now_ms).map(|mut lines| {
                lines.extend((order.all && caller.is_admin).then(|| inventory::accept(state, now_ms)).flatten());
                lines
            }),
            ResyncAction::Remove => review::remove(state, names, now_ms),
        };
        changes.map_err(|why| Refusal::new(StatusCode::CONFLICT, why))
    });
    changed.await
}

fn check(order: &ResyncOrder) -> Result<(), Refusal> {
    let has_names = !order.names.is_empty();
    let why = match order.action {
        ResyncAction::Accept | ResyncAction::Finish if has_names || order.all => {
            "this action takes no `names` or `all`"
        }
        ResyncAction::Release if !has_names || order.all => "`release` requires the names of hosts, and takes no `all`",
        ResyncAction::Keep | ResyncAction::Remove if has_names == order.all => "give either `names` or `all`",
        _ => return Ok(()),
    };
    Err(Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, why))
}

/// Holds back changes while a restored server waits for its hosts, because they would be based on outdated records.
pub async fn hold_changes(request: Request, next: Next) -> Result<Response, Refusal> {
    let resource = request.uri().path().split('/').nth(2).unwrap_or_default();
    let is_host_removal = resource == "hosts" && request.method() == http::Method::DELETE;
    let is_held = !request.method().is_safe() && !NOT_MERGED.contains(&resource) && !is_host_removal;
    if let Some(fleet) = request.extensions().get::<Arc<Fleet>>().filter(|_| is_held).cloned()
        && !fleet.has_resumed_within(CHANGE_WAIT).await
    {
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, restore::waiting_message(&fleet.state())));
    }
    Ok(next.run(request).await)
}
