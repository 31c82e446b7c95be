//! Stacks and revisions as Compose text, and plans for such text. These routes change nothing.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use axum::{Extension, Json};
use remuda_access::Caller;
use remuda_api::apply::StackApply;
use remuda_api::resource::Problem;
use remuda_api::resource::ui::{ComposeDraft, ComposePlan, ComposeText};
use remuda_decide::view;
use remuda_status::compose;

use super::{services, stacks};
use crate::fleet::Fleet;
use crate::http::request::once::Answer;
use crate::http::request::problem::{Body, Refusal, computed};
use crate::http::request::tag::Tag;

/// Show a stack as a Compose file
#[utoipa::path(get, path = "/v1/stacks/{stack}/compose", tag = "stacks", operation_id = "show_stack_compose",
    params(("stack" = String, Path,)), responses((status = 200, body = ComposeText), (status = 404, body = Problem)))]
pub async fn stack(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<Response, Refusal> {
    let state = fleet.state();
    let (index, missing) = (view::stack_index(&state, &name), Refusal::not_found("stack", &name));
    let tag = Tag::stack(&state, &name);
    let text = computed(move || compose::of_stack(&state, &name)).await?.ok_or(missing)?;
    Ok(tag.on(ComposeText { text, index }))
}

/// Show a revision of a service as a Compose file
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/revisions/{revision}/compose", tag = "services",
    operation_id = "show_revision_compose",
    params(("stack" = String, Path,), ("service" = String, Path,), ("revision" = u32, Path,)),
    responses((status = 200, body = ComposeText), (status = 404, body = Problem)))]
pub async fn revision(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path((stack, name, number)): Path<(String, String, String)>,
) -> Result<Json<ComposeText>, Refusal> {
    let state = fleet.state();
    let service = services::find(&state, &(stack, name))?;
    let text = number.parse().ok().and_then(|number| compose::of_revision(&service, number));
    let text = text.ok_or_else(|| Refusal::not_found("revision", &number))?;
    Ok(Json(ComposeText { text, index: view::stack_index(&state, &service.stack) }))
}

/// Check a Compose file and plan its deployment
///
/// The status is 200 also if the file has errors. To deploy it, send `spec` and `source` to `PUT /v1/stacks/{stack}`, with the
/// plan's `index` as `check_index` and its `plan_digest` as `check_plan`.
#[utoipa::path(post, path = "/v1/stacks/{stack}/plan", tag = "stacks", operation_id = "plan_stack",
    params(("stack" = String, Path,)), request_body = ComposeDraft, responses((status = 200, body = ComposePlan)))]
pub async fn plan(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Body(draft): Body<ComposeDraft>,
) -> Result<Json<ComposePlan>, Refusal> {
    remuda_access::trail::skip();
    let (state, stack, copy) = (fleet.state(), name.clone(), draft.clone());
    let mut result = computed(move || compose::load_over(&state, &stack, &copy)).await?;
    if let Some(spec) = result.spec.clone() {
        let (prune, upgrade) = (draft.prune, draft.upgrade);
        let request = StackApply { spec: spec.clone(), prune, upgrade, dry_run: true, ..StackApply::default() };
        let deployment = stacks::Deployment { is_from_source: true, ..stacks::Deployment::default() };
        match Box::pin(stacks::deploy(fleet, caller, name.clone(), request, deployment)).await {
            Ok(Answer::First(plan)) => result.plan = Some(plan),
            // Only a request with an idempotency key is answered again.
            Ok(Answer::Again(_)) => {}
            Err(refusal) => {
                let errors = refusal.into_field_errors()?;
                let rejected = computed(move || compose::reject(&name, &draft, &spec, &errors)).await?;
                result = ComposePlan { warnings: result.warnings, before: result.before, ..rejected };
            }
        }
    }
    Ok(Json(result))
}
