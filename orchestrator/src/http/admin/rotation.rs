//! `/v1/ca`: the fleet's CA, and the rotation of the servers' keys and of gossip keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::resource::Problem;
use remuda_api::rotation::{CaPhase, CaStatus, Rotate, ServerKey};

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::Once;
use crate::http::request::problem::{Body, Refusal};
use crate::rotation::{ca, keys};

/// An error names at most this many hosts.
const NAMES_MAX: usize = 20;

/// Show the CA and the progress of rotations
#[utoipa::path(get, path = "/v1/ca", tag = "system", operation_id = "show_ca",
    responses((status = 200, body = CaStatus)))]
pub async fn show(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
) -> Json<CaStatus> {
    Json(status(&environments, &fleet, &caller).await)
}

async fn status(environments: &Environments, fleet: &Fleet, caller: &Caller) -> CaStatus {
    // The last pending key hands over to the CA, so this order never shows both as finished in between.
    let keys = if caller.is_admin { Some(keys::status(environments).await) } else { None };
    CaStatus { keys, ..ca::status(environments, fleet, caller.is_admin).await }
}

/// Start a rotation of the CA, of the servers' other keys or of the gossip key
///
/// Rotating the servers' keys requires an administrator key, and changes nothing if their rotation is in progress.
/// Rotating the gossip key requires a key with host access.
#[utoipa::path(post, path = "/v1/ca/rotate", tag = "system", operation_id = "rotate_ca",
    request_body = Rotate,
    responses((status = 200, body = CaStatus), (status = 403, body = Problem), (status = 409, body = Problem)))]
pub async fn rotate(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(request): Body<Rotate>,
) -> Result<Json<CaStatus>, Refusal> {
    if !request.keys.is_empty() {
        caller.require_admin("rotating the servers' keys")?;
        if request.gossip_key {
            return Err(Refusal::new(StatusCode::BAD_REQUEST, "`gossip_key` and `keys` cannot be combined"));
        }
        start_keys(&environments, once, request.keys).await?;
    } else if request.gossip_key {
        caller.require_host_access("rotating the gossip key")?;
        let requested = once.change(
            &fleet,
            |_, ()| (),
            |state, _| {
                state.request_gossip_rotation();
                Ok(())
            },
        );
        requested.await?;
    } else {
        caller.require_admin("rotating the CA")?;
        start(&environments, once).await?;
    }
    Ok(Json(status(&environments, &fleet, &caller).await))
}

async fn start_keys(environments: &Environments, once: Once, keys: BTreeSet<ServerKey>) -> Result<(), Refusal> {
    let old_agents = ca::old_agents(environments);
    if keys.contains(&ServerKey::Ca) && !old_agents.is_empty() {
        return Err(too_old(&old_agents));
    }
    let request = keys::Request::new(environments, keys).await;
    let conflict = |why| Refusal::new(StatusCode::CONFLICT, format!("cannot rotate the keys: {why}"));
    let started =
        once.change(&environments.default, |_, ()| (), move |state, _| request.start(state).map_err(conflict));
    started.await.map(drop)
}

async fn start(environments: &Environments, once: Once) -> Result<(), Refusal> {
    let (owner, old_agents) = (environments.default.clone(), ca::old_agents(environments));
    let started = once.change(
        &environments.default,
        |_, ()| (),
        move |state, now_ms| {
            if state.authority.phase != CaPhase::Idle {
                return Ok(());
            }
            if !old_agents.is_empty() {
                return Err(too_old(&old_agents));
            }
            let keys = owner.ca.keys();
            if keys.step() != state.authority.step {
                return Err(Refusal::new(
                    StatusCode::CONFLICT,
                    "the server is still applying the last rotation; try again",
                ));
            }
            let next = keys.successor();
            let next = next.map_err(|error| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
            ca::store(&owner, state, &next, BTreeSet::new(), now_ms);
            Ok(())
        },
    );
    started.await.map(drop)
}

fn too_old(hosts: &[String]) -> Refusal {
    let mut names = hosts[..hosts.len().min(NAMES_MAX)].join(", ");
    if hosts.len() > NAMES_MAX {
        names += &format!(" and {} more", hosts.len() - NAMES_MAX);
    }
    let why = format!(
        "cannot rotate the CA, because these hosts run an agent that cannot change its CA and would be cut off: \
         {names}; upgrade their agents first"
    );
    Refusal::new(StatusCode::CONFLICT, why)
}
