//! `/v1/quotas`: the resource limits of an environment and its stacks.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use remuda_access::{quota, trail};
use remuda_api::access::{Quota, QuotaLimits};
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_api::{ingress, names};
use remuda_decide::state::ENVIRONMENT_QUOTA;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::wrong;

/// Stacks with a quota, per environment.
const QUOTAS_MAX: usize = 1_000;

/// List quotas and their use
///
/// The first item is the environment, even if it has no limits. The stacks that have a quota follow.
#[utoipa::path(get, path = "/v1/quotas", tag = "quotas", operation_id = "list_quotas",
    responses((status = 200, body = [Quota])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, Extension(caller): Extension<Caller>) -> Json<Vec<Quota>> {
    let state = fleet.state();
    let stacks = state.access.quotas.keys().map(String::as_str);
    let stacks = stacks.filter(|key| *key != ENVIRONMENT_QUOTA && caller.may_see(key));
    Json(std::iter::once(ENVIRONMENT_QUOTA).chain(stacks).map(|key| quota::view(&state, key)).collect())
}

/// Set the environment's quota
///
/// The request replaces all limits, so an empty object removes the quota. Running services are not affected.
#[utoipa::path(put, path = "/v1/quotas", tag = "quotas", operation_id = "set_environment_quota",
    request_body = QuotaLimits, responses((status = 200, body = Quota), (status = 422, body = Problem)))]
pub async fn set_environment(
    Extension(fleet): Extension<Arc<Fleet>>,
    Body(limits): Body<QuotaLimits>,
) -> Result<Json<Quota>, Refusal> {
    trail::set_environment(&fleet.state().fleet.environment);
    set(&fleet, ENVIRONMENT_QUOTA.to_owned(), limits).await
}

/// Set a stack's quota
///
/// The stack need not exist, and its quota outlives it. An empty object removes the quota.
#[utoipa::path(put, path = "/v1/quotas/{stack}", tag = "quotas", operation_id = "set_stack_quota",
    params(("stack" = String, Path,)),
    request_body = QuotaLimits, responses((status = 200, body = Quota), (status = 422, body = Problem)))]
pub async fn set_stack(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(stack): Path<String>,
    Body(limits): Body<QuotaLimits>,
) -> Result<Json<Quota>, Refusal> {
    names::check_label(&stack).map_err(|why| wrong("stack", &why.to_string()))?;
    if stack == ingress::STACK {
        return Err(wrong("stack", "is the built-in ingress, to which no quota applies"));
    }
    set(&fleet, stack, limits).await
}

async fn set(fleet: &Arc<Fleet>, key: String, limits: QuotaLimits) -> Result<Json<Quota>, Refusal> {
    let changed = fleet.change(move |state, now_ms| {
        let quotas = &mut Arc::make_mut(&mut state.access).quotas;
        let previous = match limits == QuotaLimits::default() {
            true => quotas.remove(&key),
            false => quotas.insert(key.clone(), Arc::new(limits)),
        };
        if quotas.len() > QUOTAS_MAX {
            return Err(wrong("stack", &format!("the limit of {QUOTAS_MAX} quotas is reached: remove one first")));
        }
        let shown = quota::view(state, &key);
        if previous.map(|previous| *previous).unwrap_or_default() != limits {
            let object = shown.stack.clone().unwrap_or_else(|| state.fleet.environment.clone());
            state.record(now_ms, EventKind::QuotaChanged, object, quota::describe(&limits));
        }
        Ok(shown)
    });
    Ok(Json(changed.await?.0))
}
