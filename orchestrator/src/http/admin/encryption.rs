//! `/v1/encryption`: encryption of the traffic between hosts.

use std::sync::Arc;

use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::encryption::{Encryption, EncryptionStatus};
use remuda_api::environment::EnvironmentSettings;
use remuda_api::resource::{FieldError, Problem};
use remuda_api::tunnel::native::{ENCRYPTION_CONFLICT, Routing};
use remuda_decide::encryption;
use remuda_decide::state::State;

use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;

/// Show the state of encryption between hosts
///
/// `PATCH /v1/environment` switches it on or off.
#[utoipa::path(get, path = "/v1/encryption", tag = "environment", operation_id = "show_encryption",
    responses((status = 200, body = EncryptionStatus)))]
pub async fn show(Extension(fleet): Extension<Arc<Fleet>>) -> Json<EncryptionStatus> {
    Json(encryption::status(&fleet.state()))
}

/// Rotate the WireGuard keys of all hosts
///
/// The rotation continues in the background and loses no packets. It is complete when the phase is `on` again.
#[utoipa::path(post, path = "/v1/encryption/rotate", tag = "environment", operation_id = "rotate_encryption_keys",
    responses((status = 200, body = EncryptionStatus), (status = 409, body = Problem)))]
pub async fn rotate(Extension(fleet): Extension<Arc<Fleet>>) -> Result<Json<EncryptionStatus>, Refusal> {
    let started = fleet.change(|state, now_ms| {
        encryption::rotate(state, now_ms).map_err(|why| Refusal::new(StatusCode::CONFLICT, why))
    });
    started.await?;
    Ok(Json(encryption::status(&fleet.state())))
}

/// Rejects settings that combine encryption with native routing.
pub(super) fn check_routing(settings: &EnvironmentSettings, is_routing_changed: bool) -> Result<(), Refusal> {
    if settings.encryption == Encryption::Off || settings.routing != Routing::Native {
        return Ok(());
    }
    let field = if is_routing_changed { "routing" } else { "encryption" };
    Err(Refusal::invalid(vec![FieldError { field: field.into(), message: ENCRYPTION_CONFLICT.into() }]))
}

/// Rejects a request to switch encryption on that could not complete.
pub(super) fn check_switch(state: &State, wanted: Option<Encryption>) -> Result<(), Refusal> {
    if wanted != Some(Encryption::Wireguard) || state.fleet.encryption.active().is_some() {
        return Ok(());
    }
    let error = |message| FieldError { field: "encryption".into(), message };
    let errors: Vec<FieldError> = encryption::obstacles(state).into_iter().map(error).collect();
    if errors.is_empty() { Ok(()) } else { Err(Refusal::invalid(errors)) }
}
