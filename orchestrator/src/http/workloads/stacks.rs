//! `/v1/stacks`: what is declared, whole stacks at a time.

pub(crate) mod amend;
pub(crate) mod undo;

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::apply::{ServiceChange, StackApplied, StackApply};
use remuda_api::event::EventKind;
use remuda_api::image::ResolveImage;
use remuda_api::resource::{Problem, ServiceState, Stack};
use remuda_api::spec::StackSpec;
use remuda_decide::blobs::{self, Offered};
use remuda_decide::stack::{edits, rotations};
use remuda_decide::{accept, declare, difference, revisions, state, view};

use crate::fleet::Fleet;
use crate::http::ingress;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::http::request::tag::{IfMatch, Known, Tag};
use crate::images::pin::Pinning;
use crate::images::resolve;

/// List stacks
#[utoipa::path(get, path = "/v1/stacks", tag = "stacks", operation_id = "list_stacks",
    params(("state" = Option<Vec<ServiceState>>, Query, description = "Repeat to match any of several values."), Paged),
    responses((status = 200, body = [Stack]), (status = 422, body = Problem)))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["state", "limit", "after"])?;
    let (state, states) = (fleet.state(), query.words::<ServiceState>("state")?);
    let all = state.stacks.values().filter(|stack| caller.may_see(&stack.name)).map(|stack| view::stack(&state, stack));
    let chosen = all.filter(|stack| states.is_empty() || states.contains(&stack.state));
    page(&query, chosen, |stack| Place::named(&stack.name), |stack| stack)
}

/// Show a stack
#[utoipa::path(get, path = "/v1/stacks/{stack}", tag = "stacks", operation_id = "show_stack",
    params(("stack" = String, Path,)),
    responses((status = 200, body = Stack), (status = 404, body = Problem)))]
pub async fn show(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<Response, Refusal> {
    let state = fleet.state();
    let stack = state.stacks.get(&name).ok_or_else(|| Refusal::not_found("stack", &name))?;
    Ok(Tag::stack(&state, &name).on(view::stack(&state, stack)))
}

/// Show a stack's spec
///
/// The result can be applied again. `replicas` contains the current scale of each service.
#[utoipa::path(get, path = "/v1/stacks/{stack}/spec", tag = "stacks", operation_id = "show_stack_spec",
    params(("stack" = String, Path,)),
    responses((status = 200, body = StackSpec), (status = 404, body = Problem)))]
pub async fn spec(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<Response, Refusal> {
    let state = fleet.state();
    let mut spec = view::stack_spec(&state, &name).ok_or_else(|| Refusal::not_found("stack", &name))?;
    blobs::name_again(&mut spec);
    Ok(Tag::stack(&state, &name).on(spec))
}

/// Create or update a stack
///
/// Responds once the change is stored on disk. A rejected request lists all validation errors.
#[utoipa::path(put, path = "/v1/stacks/{stack}", tag = "stacks", operation_id = "apply_stack",
    params(("stack" = String, Path,), IfMatch, ("resolve" = Option<Vec<String>>, Query,
        description = "Resolve image tags only for these services, and for those whose image has changed."),
        ("edit" = Option<bool>, Query, description = "The spec is an edit of the running stack, not of its file, so a \
            later deployment reports what it reverts. `resolve` implies this. With `source`, it is an edit of the stored \
            file, which can also be undone like any deployment.")),
    request_body = StackApply,
    responses((status = 200, body = StackApplied), (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn apply(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    known: Known,
    uri: http::Uri,
    sent: Option<Extension<remuda_docker_api::Sent>>,
    Body(mut wish): Body<StackApply>,
) -> Result<Answer<StackApplied>, Refusal> {
    // Clients may send any other parameters, even malformed ones.
    let query = Query::lenient(&uri);
    let only = query.text("resolve").map(|_| query.all("resolve").map(str::to_owned).collect());
    let is_edit = query.text("resolve").is_some() || query.text("edit") == Some("true");
    let warnings = Vec::from_iter(super::source::protect(&fleet, &caller, &name, &mut wish, is_edit));
    let is_from_source = is_edit && wish.source.is_some();
    let (is_edit, sent) = (is_edit && !is_from_source, sent.map(|sent| sent.0));
    let deployment = Deployment { known, only, is_edit, is_from_source, warnings, sent, ..Deployment::default() };
    deploy(fleet, caller, name, wish, deployment).await
}

/// What a route adds to a [`StackApply`].
#[derive(Default)]
pub(super) struct Deployment {
    pub known: Known,
    /// The services whose image tags are resolved. None means all.
    pub only: Option<Vec<String>>,
    /// The spec is the running one with some changes, and does not come from the stack's file.
    pub is_edit: bool,
    /// The spec comes from an edit of the stored file.
    pub is_from_source: bool,
    /// A stack whose networks do not isolate yet stays so.
    pub keeps_isolation: bool,
    pub once: Once,
    pub warnings: Vec<String>,
    /// The catalog version that the spec was made from.
    pub origin: Option<state::CatalogOrigin>,
    /// The request of the Docker API that the spec was made from.
    pub sent: Option<remuda_docker_api::Sent>,
}

/// Creates or updates a stack, or reports what that would change.
pub(super) async fn deploy(
    fleet: Arc<Fleet>,
    caller: Caller,
    name: String,
    mut wish: StackApply,
    Deployment { known, only, is_edit, is_from_source, keeps_isolation, once, warnings, origin, sent }: Deployment,
) -> Result<Answer<StackApplied>, Refusal> {
    ingress::require_user_stack(&name)?;
    wish.source.iter().try_for_each(|source| source.check()).map_err(|why| Refusal::invalid_field("source", why))?;
    let offered = fleet.vault.take(&mut wish.spec, fleet.now_ms()).map_err(Refusal::invalid)?;
    let _images_stay = futures::future::OptionFuture::from(fleet.images.get().map(|i| i.pause_collection())).await;
    let deployed = only.clone();
    let pinning =
        Pinning { drops_digests: sent.is_some(), ..pinning(&fleet, &wish.spec, wish.resolve_image, only).await };
    let plan_digest = super::plan::check(&fleet, &name, &mut wish, &offered, &pinning)?;
    let api_address = fleet.address.clone();
    let inputs = Inputs { offered, pinning, api_address, warnings, keeps_isolation, is_edit, is_from_source };
    if wish.dry_run {
        remuda_access::trail::skip();
        let plan = dry_run(&fleet, &caller, &name, wish, &known, &inputs)?;
        return Ok(Answer::First(StackApplied { plan_digest, ..plan }));
    }
    let owner = fleet.clone();
    let edit = move |state: &mut state::State, now_ms| {
        known.check(&Tag::stack(state, &name))?;
        let confirmed = prepare(state, &name, &wish, now_ms)?;
        let before = state.clone();
        let mut declared = admit(&owner, &caller, &before, state, &name, &mut wish, &inputs)?;
        declared.changes.splice(..0, confirmed);
        revisions::forget_results(state, &wish.spec, deployed.as_deref());
        record(&caller, &before, state, &wish, &declared, now_ms);
        if !is_edit {
            remuda_decide::stack::undo::record(&before, state, &name, &caller.to_string(), now_ms);
            edits::settle(state, &wish.spec, is_from_source);
        }
        if is_from_source {
            edits::record_in_source(&before, state, &caller.to_string(), now_ms);
        }
        if let Some(origin) = origin {
            remuda_catalog::origin::record(state, &name, origin, &wish.spec.services);
        }
        if let Some(source) = wish.source.take() {
            remuda_status::source::store_as(
                state,
                &wish.spec,
                *source,
                &super::source::reader(&before, &caller),
                &owner.vault,
            );
        }
        if let Some(sent) = &sent {
            sent.store(&before, state, now_ms);
            declared.changes.extend(remuda_decide::jobs::imported::rerun_updated_jobs(&before, state, now_ms));
        }
        let services = service_changes(&owner, &before, state, &wish.spec);
        let blocked_connections = owner.connections.blocked(&before, state);
        let index = Some(view::stack_index(state, &name));
        Ok(StackApplied { services, index, blocked_connections, ..applied(0, declared) })
    };
    once.change(&fleet, |generation, applied| StackApplied { generation, ..applied }, edit).await
}

/// Applies the request to a copy of the state.
fn dry_run(
    fleet: &Fleet,
    caller: &Caller,
    name: &str,
    mut request: StackApply,
    known: &Known,
    inputs: &Inputs,
) -> Result<StackApplied, Refusal> {
    let before = fleet.state();
    known.check(&Tag::stack(&before, name))?;
    // A real change gets the next revision, which distinguishes its effects from the current state.
    let mut draft = state::State { revision: before.revision + 1, ..(*before).clone() };
    let confirmed = prepare(&mut draft, name, &request, fleet.now_ms())?;
    let mut declared = admit(fleet, caller, &before, &mut draft, name, &mut request, inputs)?;
    declared.changes.splice(..0, confirmed);
    fleet.admit::<Refusal>(caller.grant.stacks.as_ref(), &before, &draft)?;
    let services = service_changes(fleet, &before, &draft, &request.spec);
    let index = Some(view::stack_index(&before, name));
    let blocked_connections = fleet.connections.blocked(&before, &draft);
    Ok(StackApplied { services, index, blocked_connections, ..applied(before.revision, declared) })
}

/// Declares the stack in `state`, and checks its volume settings and routes.
fn admit(
    fleet: &Fleet,
    caller: &Caller,
    before: &state::State,
    state: &mut state::State,
    name: &str,
    request: &mut StackApply,
    inputs: &Inputs,
) -> Result<declare::Declared, Refusal> {
    let mut declared = declare_stack(state, name, request, inputs, caller)?;
    remuda_access::volumes::require_settings(caller, before, state, name)?;
    declared.warnings.extend(remuda_access::admission::warnings(caller.grant.stacks.as_ref(), before, state, name));
    declared.warnings.extend(ingress::admit(fleet, before, state, name, caller, false)?);
    if !inputs.is_edit {
        declared.warnings.splice(..0, edits::reverted(before, state, name, inputs.is_from_source));
    }
    Ok(declared)
}

/// Adds the revisions and events of an admitted deployment.
fn record(
    caller: &Caller,
    before: &state::State,
    state: &mut state::State,
    request: &StackApply,
    declared: &declare::Declared,
    now_ms: u64,
) {
    let (name, changes) = (&request.spec.name, declared.changes.join("; "));
    let cause = if request.cause.is_empty() { &changes } else { &request.cause };
    revisions::remember(before, state, name, &caller.key, cause, now_ms);
    revisions::keep_old(before, state, name, request.upgrade);
    if !declared.changes.is_empty() {
        for (service, power) in accept::powers(state, &request.spec) {
            let message = format!("{}; deployed by {caller}", power.words);
            state.record(now_ms, EventKind::HostAccess, format!("{name}/{service}"), message);
        }
        state.record(now_ms, EventKind::StackApplied, name, changes);
    }
}

fn service_changes(fleet: &Fleet, before: &state::State, after: &state::State, spec: &StackSpec) -> Vec<ServiceChange> {
    let mut changes = difference::stack(before, after, &spec.name, spec);
    remuda_ingress::plan::add_routes(&fleet.memory.routes, before, after, &spec.name, &mut changes);
    changes
}

/// Remove a stack
///
/// Its services are `removing` until their containers have stopped.
#[utoipa::path(delete, path = "/v1/stacks/{stack}", tag = "stacks", operation_id = "remove_stack",
    params(("stack" = String, Path,), IfMatch),
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 412, body = Problem)))]
pub async fn remove(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    known: Known,
) -> Result<Json<StackApplied>, Refusal> {
    let outcome = fleet.change(move |state, now_ms| {
        known.check(&Tag::stack(state, &name))?;
        ingress::require_user_stack(&name)?;
        let declared = declare::remove_stack(state, &name).ok_or_else(|| Refusal::not_found("stack", &name))?;
        state.record(now_ms, EventKind::StackRemoved, name, declared.changes.join("; "));
        Ok::<_, Refusal>(declared)
    });
    let (declared, generation) = outcome.await?;
    Ok(Json(applied(generation, declared)))
}

/// What comes before a declaration, if the stack is still what its plan was made for; what that did.
fn prepare(state: &mut state::State, name: &str, wish: &StackApply, now_ms: u64) -> Result<Vec<String>, Refusal> {
    let index = view::stack_index(state, name);
    if let Some(expected) = wish.check_index.filter(|expected| *expected != index) {
        let detail = format!(
            "stack `{name}` has changed since the plan was made: its index is {index}, not {expected}; review \
                 the plan again"
        );
        return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, detail));
    }
    Ok(if wish.confirm { revisions::give_up_old(state, &wish.spec, now_ms) } else { Vec::new() })
}

/// What a declaration needs besides the state and the request.
struct Inputs {
    offered: Offered,
    pinning: Pinning,
    api_address: String,
    warnings: Vec<String>,
    keeps_isolation: bool,
    is_edit: bool,
    is_from_source: bool,
}

/// Looks up the stack's images among the pushed ones, and then in their registries.
pub(crate) async fn pinning(fleet: &Fleet, spec: &StackSpec, mode: ResolveImage, only: Option<Vec<String>>) -> Pinning {
    let images = spec.services.values().filter_map(|service| service.image.as_ref());
    let pushed = images.filter_map(|image| Some((image.clone(), fleet.images.get()?.find(image)?))).collect();
    let pinning = Pinning { mode, only, pushed, ..Pinning::default() };
    let state = crate::passwords::revealed(&fleet.vault, fleet.state());
    let resolved = resolve::all(&fleet.orders, &state, pinning.orders(&state, spec)).await;
    Pinning { resolved, ..pinning }
}

fn declare_stack(
    state: &mut state::State,
    name: &str,
    wish: &mut StackApply,
    inputs: &Inputs,
    caller: &Caller,
) -> Result<declare::Declared, Refusal> {
    let sockets = remuda_decide::docker_socket::resolve(state, &mut wish.spec);
    remuda_access::scope::require_own_data(caller, state, &wish.spec)?;
    let ports = declare::ports::prepare(state, &mut wish.spec, wish.publish_private_ports, &inputs.api_address);
    let mut contents = rotations::Contents::choose(state, name, &inputs.offered, wish.overwrite_rotated);
    let mut faults = blobs::resolve(state, &contents.offered, &mut wish.spec);
    faults.extend(ports.faults);
    let unpinned = inputs.pinning.apply(state, &mut wish.spec).unwrap_or_else(|rejected| {
        faults.extend(rejected);
        Vec::new()
    });
    let sharing = super::port_handover::held_services(state, wish, caller)?;
    faults.extend(accept::stack_sharing_ports(state, name, &wish.spec, wish.prune, &sharing));
    faults.extend(accept::unconfirmed(state, &wish.spec));
    faults.extend(remuda_login::identity::exceeding(caller, &wish.spec));
    faults.extend(remuda_decide::volumes::changed_options(state, &wish.spec));
    faults.extend(accept::host_access(state, &wish.spec, wish.prune, caller.host_access));
    if !faults.is_empty() {
        return Err(Refusal::invalid(faults));
    }
    let mut warnings = std::mem::take(&mut contents.warnings);
    warnings.extend(accept::warnings(state, &wish.spec));
    let mut declared = declare::stack(state, &wish.spec, wish.prune).map_err(Refusal::invalid)?;
    contents.record(state, name);
    super::port_handover::hold(state, &sharing)?;
    if wish.force {
        declared.changes.extend(revisions::force(state, &wish.spec).map_err(Refusal::invalid)?);
    }
    if inputs.keeps_isolation {
        remuda_decide::policy::warn_if_unenforced(state, &wish.spec, &mut declared);
    } else {
        remuda_decide::policy::deployed(state, &wish.spec, &mut declared);
    }
    warnings.extend(inputs.warnings.iter().cloned());
    warnings.extend(sockets);
    warnings.extend(ports.warnings);
    warnings.append(&mut declared.warnings);
    warnings.extend(unpinned);
    warnings.extend(view::resting(state, name));
    Ok(declare::Declared { warnings, ..declared })
}

pub(crate) fn applied(generation: u64, declared: declare::Declared) -> StackApplied {
    StackApplied {
        generation,
        index: None,
        plan_digest: None,
        changes: declared.changes,
        surplus: declared.surplus,
        warnings: declared.warnings,
        services: Vec::new(),
        blocked_connections: Vec::new(),
    }
}
