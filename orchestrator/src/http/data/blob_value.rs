//! Gives a secret or config a new version, and updates the services that mount it.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::apply::StackApplied;
use remuda_api::blob::{BlobKind, Content};
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_decide::blobs::{self, BLOBS_MAX};
use remuda_decide::stack::rotations;
use remuda_decide::state::{Blob, State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::tag::{IfMatch, Known, Tag};
use crate::http::workloads::stacks::amend::deploy_draft;

/// Request body of `PUT /v1/secrets/{name}` and `PUT /v1/configs/{name}`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlobValue {
    #[schema(value_type = String, format = Byte)]
    pub content: Content,
}

/// Give a secret a new value
///
/// Every service that mounts it gets a rolling update. If the caller may not deploy one of them, nothing changes.
#[utoipa::path(put, path = "/v1/secrets/{name}", tag = "secrets", operation_id = "update_secret",
    params(("name" = String, Path,), IfMatch), request_body = BlobValue,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn secret(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    known: Known,
    Body(value): Body<BlobValue>,
) -> Result<Json<StackApplied>, Refusal> {
    update(BlobKind::Secret, fleet, caller, name, known, value.content).await
}

/// Give a config new content
///
/// Every service that mounts it gets a rolling update. If the caller may not deploy one of them, nothing changes.
#[utoipa::path(put, path = "/v1/configs/{name}", tag = "configs", operation_id = "update_config",
    params(("name" = String, Path,), IfMatch), request_body = BlobValue,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn config(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    known: Known,
    Body(value): Body<BlobValue>,
) -> Result<Json<StackApplied>, Refusal> {
    update(BlobKind::Config, fleet, caller, name, known, value.content).await
}

async fn update(
    kind: BlobKind,
    fleet: Arc<Fleet>,
    caller: Caller,
    name: String,
    known: Known,
    content: Content,
) -> Result<Json<StackApplied>, Refusal> {
    let errors = blobs::faults("", &name, &content, &Default::default());
    if !errors.is_empty() {
        return Err(Refusal::invalid(errors));
    }
    let (owner, word) = (fleet.clone(), kind.name());
    let outcome = fleet.change(move |state, now_ms| {
        let old = blobs::newest(state, kind, &name).cloned().ok_or_else(|| Refusal::not_found(word, &name))?;
        known.check(&Tag::blob(&old))?;
        // A name refers to its newest version, also if the clock was set back or an earlier value returns.
        let new = owner.vault.seal(Blob { created_ms: now_ms.max(old.created_ms + 1), ..(*old).clone() }, &content);
        let (mut draft, stack) = (state.clone(), &old.stack);
        if !mount(&mut draft, &new) && !stack.is_empty() {
            let why =
                format!("no service uses {word} `{name}`, so it would not be kept: deploy stack `{stack}` instead");
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
        rotations::record(state, &new, &caller.to_string(), now_ms);
        if new.version != old.version {
            state.blobs.insert(new.id(), Arc::new(new));
            let event = if kind == BlobKind::Secret { EventKind::SecretCreated } else { EventKind::ConfigCreated };
            state.record(now_ms, event, &name, format!("new version, by {caller}"));
        }
        if state.blobs.len() > BLOBS_MAX {
            let why = format!("the limit of {BLOBS_MAX} secrets and configs is reached: remove some first");
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
        let mut applied = deploy_draft(&owner, &caller, state, &draft, &rotations::cause(&old), now_ms)?;
        if !stack.is_empty() {
            let warning = format!("stack `{stack}` defines this {word}: the new value stays until its file changes");
            applied.warnings.push(warning);
        }
        Ok(applied)
    });
    let (applied, generation) = outcome.await?;
    Ok(Json(StackApplied { generation, ..applied }))
}

/// Makes the services that mount any version of `blob` mount this one. Returns whether there are any.
fn mount(draft: &mut State, blob: &Blob) -> bool {
    let versions: BTreeSet<String> = blobs::versions(draft, blob.kind, &blob.name).map(|one| one.id()).collect();
    let mut is_used = false;
    for service in draft.services.values_mut().filter(|service| !service.removing) {
        if blobs::files(&service.spec).iter().any(|file| versions.contains(&file.blob)) {
            let spec = &mut Arc::make_mut(service).spec;
            let files = spec.secrets.iter_mut().chain(&mut spec.configs);
            files.filter(|file| versions.contains(&file.blob)).for_each(|file| file.blob = blob.id());
            is_used = true;
        }
    }
    is_used
}
