//! Changes of one service's image, variables and replicas, as a deployment of the stored spec.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use http::StatusCode;
use remuda_api::apply::{StackApplied, StackApply};
use remuda_api::image::Reference;
use remuda_api::resource::Problem;
use remuda_api::spec::{ServiceMode, ServiceSpec};
use remuda_decide::stack::partial;
use remuda_decide::state::{Service, State};
use remuda_decide::{accept, view};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::services;
use super::stacks::{Deployment, deploy};
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::Answer;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::tag::{IfMatch, Known, Tag};

/// Request body of `PATCH /v1/services/{stack}/{service}`. Omitted fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ServicePatch {
    pub image: Option<String>,
    /// The variables to set. A null value removes a variable.
    pub environment: BTreeMap<String, Option<String>>,
    pub replicas: Option<u32>,
    /// Report the changes without applying them.
    pub dry_run: bool,
    /// Apply only if a dry run would still return this `plan_digest`.
    pub check_plan: Option<String>,
    /// Reason for the change, stored in the revision history.
    pub cause: String,
}

/// Change a service's image, variables or replicas
///
/// Its other settings and the other services are kept. An image tag is resolved only if the image changes.
#[utoipa::path(patch, path = "/v1/services/{stack}/{service}", tag = "services", operation_id = "change_service",
    params(("stack" = String, Path,), ("service" = String, Path,), IfMatch), request_body = ServicePatch,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn change(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<(String, String)>,
    known: Known,
    Body(patch): Body<ServicePatch>,
) -> Result<Answer<StackApplied>, Refusal> {
    let state = fleet.state();
    let service = services::find(&state, &path)?;
    known.check(&Tag::service(&state, &service))?;
    if service.removing || !service.spec.has_containers() {
        let why = if service.removing { "is being removed" } else { "has no containers" };
        return Err(Refusal::new(StatusCode::CONFLICT, format!("cannot change `{}`, which {why}", service.path())));
    }
    let mut whole = view::stack_spec(&state, &service.stack).unwrap_or_default();
    whole.services.insert(service.name.clone(), patched(&state, &service, &patch)?);
    let spec = partial::of(&whole, [service.name.as_str()]);
    let ServicePatch { dry_run, check_plan, cause, .. } = patch;
    // The spec would undo a change that is committed in the meantime.
    let check_index = Some(view::stack_index(&state, &service.stack));
    let request = StackApply { spec, dry_run, check_index, check_plan, cause, ..StackApply::default() };
    let deployment =
        Deployment { only: Some(Vec::new()), is_edit: true, keeps_isolation: true, ..Deployment::default() };
    deploy(fleet, caller, path.0, request, deployment).await
}

fn patched(state: &State, service: &Service, patch: &ServicePatch) -> Result<ServiceSpec, Refusal> {
    let mut spec = view::spec(service);
    if let Some(image) = &patch.image {
        if !Reference::of(image).is_valid() {
            return Err(Refusal::invalid_field("image", "is not an image name such as `nginx:1.27`".into()));
        }
        spec.image = Some(image.clone());
    }
    for (name, value) in &patch.environment {
        match value {
            Some(value) => spec.environment.insert(name.clone(), value.clone()),
            None => spec.environment.remove(name),
        };
    }
    if let Some(replicas) = patch.replicas {
        // A deployment would ignore the count.
        if spec.autoscale.is_some() {
            return Err(Refusal::invalid_field(
                "replicas",
                "autoscaling sets the count: scale the service instead".into(),
            ));
        }
        let errors = accept::scale(state, &[(service.path(), replicas)].into());
        if !errors.is_empty() {
            return Err(Refusal::invalid(errors));
        }
        spec.mode = ServiceMode::Replicated { replicas: Some(replicas) };
    }
    Ok(spec)
}
