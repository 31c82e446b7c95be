//! `/v1/environment`: what holds for every service that does not say otherwise.

use std::sync::Arc;

use axum::Extension;
use axum::response::Response;
use remuda_api::environment::{EnvironmentChange, EnvironmentSettings};
use remuda_api::event::EventKind;
use remuda_api::policy::{PUBLISHED_IDENTITY_FEATURE, PublishedPolicy};
use remuda_api::resource::Problem;
use remuda_api::traffic::{ADAPTIVE_FEATURE, Balance};
use remuda_decide::network::routed;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::tag::{IfMatch, Known, Tag};

/// Show the environment's settings
#[utoipa::path(get, path = "/v1/environment", tag = "environment", operation_id = "show_environment",
    responses((status = 200, body = EnvironmentSettings)))]
pub async fn show(Extension(fleet): Extension<Arc<Fleet>>) -> Response {
    let settings = fleet.state().fleet.settings.clone();
    Tag::environment(&settings).on(settings)
}

/// Change the environment's settings
///
/// Omitted fields are unchanged. Hosts apply the change immediately.
#[utoipa::path(patch, path = "/v1/environment", tag = "environment", operation_id = "change_environment",
    request_body = EnvironmentChange,
    params(IfMatch),
    responses((status = 200, body = EnvironmentSettings), (status = 403, body = Problem), (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn change(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    known: Known,
    Body(wish): Body<EnvironmentChange>,
) -> Result<Response, Refusal> {
    if wish.host_access.is_some() {
        caller.require_admin("setting host_access")?;
    }
    if wish.encryption == Some(remuda_api::encryption::Encryption::Off) {
        caller.require_admin("turning encryption off")?;
    }
    if wish.routed_clients.as_ref().is_some_and(|ranges| !ranges.is_empty()) {
        caller.require_admin("setting routed-clients")?;
    }
    let outcome = fleet.change(move |state, now_ms| {
        let held = state.fleet.settings.clone();
        known.check(&Tag::environment(&held))?;
        super::encryption::check_switch(state, wish.encryption)?;
        if wish.published_policy == Some(PublishedPolicy::Identity)
            && let Some(host) = state.host_without(PUBLISHED_IDENTITY_FEATURE)
        {
            let message = format!("the agent on host {host} would not enforce it: upgrade it first");
            return Err(Refusal::invalid_field("published_policy", message));
        }
        if wish.balance == Some(Balance::Adaptive)
            && let Some(host) = state.host_without(ADAPTIVE_FEATURE)
        {
            let message = format!("the agent on host {host} would not apply it: upgrade it first");
            return Err(Refusal::invalid_field("balance", message));
        }
        if !matches!(wish.balance, None | Some(Balance::Default | Balance::Adaptive)) {
            return Err(Refusal::invalid_field(
                "balance",
                "must be `adaptive` or `default`: set other values per service".into(),
            ));
        }
        let routed_clients = match &wish.routed_clients {
            Some(ranges) => {
                routed::accept(state, ranges).map_err(|message| Refusal::invalid_field("routed_clients", message))?
            }
            None => held.routed_clients.clone(),
        };
        let next = EnvironmentSettings {
            routed_clients,
            encryption: wish.encryption.unwrap_or(held.encryption),
            routing: wish.routing.unwrap_or(held.routing),
            docker_socket: wish.docker_socket.unwrap_or(held.docker_socket),
            metadata: wish.metadata.unwrap_or(held.metadata),
            balance: wish.balance.unwrap_or(held.balance),
            dsr: wish.dsr.unwrap_or(held.dsr),
            placement: wish.placement.unwrap_or(held.placement),
            host_access: wish.host_access.unwrap_or(held.host_access),
            isolation: wish.isolation.unwrap_or(held.isolation),
            policy_mode: wish.policy_mode.unwrap_or(held.policy_mode),
            published_policy: wish.published_policy.unwrap_or(held.published_policy),
        };
        super::encryption::check_routing(&next, wish.routing.is_some())?;
        if next != held {
            Arc::make_mut(&mut state.fleet).settings = next.clone();
            let environment = state.fleet.environment.clone();
            state.record(now_ms, EventKind::EnvironmentChanged, environment, next.to_string());
        }
        Ok::<_, Refusal>(next)
    });
    let (settings, _) = outcome.await?;
    Ok(Tag::environment(&settings).on(settings))
}
