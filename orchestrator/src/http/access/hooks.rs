//! `/v1/hooks`, and the secret URLs that trigger deploy hooks.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::{Actor, ActorKind, Denied, hook, keys, notification, trail};
use remuda_api::access::{Hook, HookAction, HookCreate, HookCreated};
use remuda_api::apply::StackApplied;
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_api::spec::StackSpec;
use remuda_decide::declare::{self, Declared};
use remuda_decide::{accept, restore, revisions, state, view};
use remuda_login::creators;

use crate::clock::rfc3339;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::auth::{Caller, unauthorized};
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::{self, Body, Refusal};
use crate::http::request::query::{Query, wrong};
use crate::http::workloads::services::find;
use crate::http::workloads::stacks::{applied, pinning};
use crate::images::pin::Pinning;
use crate::pki::token;

const UNKNOWN: &str = "the hook is invalid or was removed";

/// List deploy hooks
///
/// Their secrets are not returned.
#[utoipa::path(get, path = "/v1/hooks", tag = "hooks", operation_id = "list_hooks",
    params(Paged), responses((status = 200, body = [Hook])))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let (state, query) = (fleet.state(), query.only(&["limit", "after"])?);
    let hooks = state.access.hooks.values().filter_map(|hook| {
        let service = state.services.get(&hook.service_id).filter(|service| caller.may_see(&service.stack))?;
        let (name, author, created) = (hook.name.clone(), hook.author.clone(), rfc3339(hook.created_ms));
        Some(Hook { name, service: service.path(), action: hook.action, created, author })
    });
    page(&query, hooks, |hook| Place::named(&hook.name), |hook| hook)
}

/// Create a deploy hook
///
/// Its secret path is returned only once. The hook is removed together with its service.
#[utoipa::path(post, path = "/v1/hooks", tag = "hooks", operation_id = "create_hook", request_body = HookCreate,
    responses((status = 200, body = HookCreated), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    State(all): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(request): Body<HookCreate>,
) -> Result<Answer<HookCreated>, Refusal> {
    let (stack, name) = request.service.split_once('/').ok_or_else(|| wrong("service", "must be STACK/SERVICE"))?;
    let path = (stack.to_owned(), name.to_owned());
    caller.require_stack(stack)?;
    keys::require_lifetime(&caller, "a hook, which does not expire", None)?;
    let secret = format!("{}{}", hook::SECRET_PREFIX, token::new_secret().0);
    let digest = token::digest_of(&secret);
    let answer = HookCreated { name: request.name.clone(), path: format!("/hooks/{secret}") };
    let creator = creators::of(&all.default.state(), &all.states(), &caller.identity);
    let edit = move |state: &mut state::State, now_ms| {
        let service = find(state, &path)?;
        caller.require_identity_of(state, service.id)?;
        let mut errors = hook::check(state, &request, &service);
        let HookCreate { name, action, .. } = request;
        if action == HookAction::Redeploy {
            errors.extend(accept::host_access(state, &alone(state, &service), false, caller.host_access));
        }
        if !errors.is_empty() {
            return Err(Refusal::invalid(errors));
        }
        state.record(now_ms, EventKind::HookCreated, name.clone(), format!("for {}, by {caller}", service.path()));
        let (author, grant) = (caller.actor.to_string(), caller.grant);
        let hook = state::Hook { name, service_id: service.id, action, created_ms: now_ms, author, grant };
        creators::record(state, &digest, creator);
        Arc::make_mut(&mut state.access).hooks.insert(digest, Arc::new(hook));
        Ok(())
    };
    once.change(&fleet, |_, ()| answer, edit).await
}

/// Remove a deploy hook
#[utoipa::path(delete, path = "/v1/hooks/{name}", tag = "hooks", operation_id = "remove_hook",
    params(("name" = String, Path,)), responses((status = 204), (status = 404, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let removed = fleet.change(move |state, now_ms| {
        let is_visible = |id: u32| state.services.get(&id).is_some_and(|service| caller.may_see(&service.stack));
        let found = state.access.hooks.iter().find(|(_, hook)| hook.name == name && is_visible(hook.service_id));
        let digest = found.ok_or_else(|| Refusal::not_found("hook", &name))?.0.clone();
        Arc::make_mut(&mut state.access).hooks.remove(&digest);
        state.record(now_ms, EventKind::HookRemoved, name, format!("by {caller}"));
        Ok::<_, Refusal>(())
    });
    removed.await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Trigger a deploy hook
///
/// The path is the only credential, and a body is optional. A ping changes nothing. A hook that redeploys also ignores
/// notifications about other images and failed pipelines.
#[utoipa::path(post, path = "/hooks/{secret}", tag = "hooks", operation_id = "trigger_hook",
    params(("secret" = String, Path,)),
    responses((status = 200, body = StackApplied), (status = 401, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub async fn trigger(
    State(environments): State<Arc<Environments>>,
    Path(secret): Path<String>,
    request: Request,
) -> Result<Json<StackApplied>, Refusal> {
    let digest = token::digest_of(&secret);
    let fleet = environments.find(|state| state.access.hooks.contains_key(&digest));
    let fleet = fleet.ok_or_else(|| unauthorized(UNKNOWN))?;
    let state = fleet.state();
    let (hook, service) = target(&state, &digest)?;
    trail::set_author(&Actor { kind: ActorKind::Hook, name: hook.name.clone() }, hook.grant.host_access);
    trail::set_stacks(&hook.grant);
    trail::set_environment(&state.fleet.environment);
    trail::set_object(&service.path());
    creators::require_active(&environments.default.state(), &state, &digest).map_err(|why| unauthorized(&why))?;
    if state.restore.is_waiting {
        return Err(Refusal::retryable(restore::waiting_message(&state)));
    }
    let (parts, body) = request.into_parts();
    let body = problem::read_in_time(body).await?;
    let is_redeploy = hook.action == HookAction::Redeploy;
    let ignored = notification::reason_to_ignore(
        &|name| parts.headers.get(name)?.to_str().ok(),
        &body,
        service.spec.image.as_deref(),
    );
    // A queued job or a push of another image can be a reason to scale.
    if let Some(reason) = ignored.filter(|reason| is_redeploy || *reason == notification::PING) {
        trail::skip();
        let warnings = vec![reason.to_owned()];
        return Ok(Json(applied(state.revision, Declared { warnings, ..Declared::default() })));
    }
    let _images_stay = futures::future::OptionFuture::from(fleet.images.get().map(|i| i.pause_collection())).await;
    let pins = match is_redeploy {
        true => pinning(&fleet, &alone(&state, &service), Default::default(), None).await,
        false => Pinning::default(),
    };
    let changed = fleet.change(move |state, now_ms| {
        let (hook, service) = target(state, &digest)?;
        match hook::scaled(hook.action, service.scale) {
            Some(replicas) => scale(state, &service, replicas, now_ms),
            None => redeploy(state, &hook, &service, &pins, now_ms),
        }
    });
    let (declared, generation) = changed.await?;
    if declared.changes.is_empty() {
        trail::skip();
    }
    Ok(Json(applied(generation, declared)))
}

fn target(state: &state::State, digest: &str) -> Result<(Arc<state::Hook>, Arc<state::Service>), Refusal> {
    let found = state.access.hooks.get(digest).and_then(|hook| {
        let service = state.services.get(&hook.service_id).filter(|service| !service.removing)?;
        Some((hook.clone(), service.clone()))
    });
    found.ok_or_else(|| unauthorized(UNKNOWN))
}

/// The service's stack without its other services.
fn alone(state: &state::State, service: &state::Service) -> StackSpec {
    let mut stack = view::stack_spec(state, &service.stack).unwrap_or_default();
    stack.services.retain(|name, _| *name == service.name);
    stack
}

fn scale(state: &mut state::State, service: &state::Service, replicas: u32, now_ms: u64) -> Result<Declared, Refusal> {
    let errors = accept::scale(state, &[(service.path(), replicas)].into());
    if !errors.is_empty() {
        return Err(Refusal::invalid(errors));
    }
    let changes: Vec<String> = declare::scale(state, service.id, replicas).into_iter().collect();
    changes.iter().for_each(|line| state.record(now_ms, EventKind::ServiceScaled, service.path(), line));
    Ok(Declared { changes, ..Declared::default() })
}

fn redeploy(
    state: &mut state::State,
    hook: &state::Hook,
    service: &state::Service,
    pins: &Pinning,
    now_ms: u64,
) -> Result<Declared, Refusal> {
    if !service.is_active() {
        return Err(Refusal::new(StatusCode::CONFLICT, format!("`{}` is stopped", service.path())));
    }
    if state.access.key_beyond(service.id, &hook.grant).is_some() {
        return Err(
            Denied(format!("`{}` has an API key with more rights than the hook's author", service.path())).into()
        );
    }
    let mut own = alone(state, service);
    let warnings = pins.apply(state, &mut own).map_err(Refusal::invalid)?;
    let mut errors = accept::host_access(state, &own, false, hook.grant.host_access);
    errors.extend(accept::unconfirmed(state, &own));
    if !errors.is_empty() {
        return Err(Refusal::invalid(errors));
    }
    let (before, mut whole) = (state.clone(), view::stack_spec(state, &service.stack).unwrap_or_default());
    whole.services.extend(own.services.clone());
    let mut changes = declare::stack(state, &whole, false).map_err(Refusal::invalid)?.changes;
    changes.extend(revisions::force(state, &own).map_err(Refusal::invalid)?);
    revisions::remember(&before, state, &service.stack, &format!("hook:{}", hook.name), &changes.join("; "), now_ms);
    state.record(now_ms, EventKind::ServiceRestarted, service.path(), changes.join("; "));
    Ok(Declared { changes, warnings, ..Declared::default() })
}
