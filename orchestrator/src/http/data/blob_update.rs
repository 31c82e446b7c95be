//! Changes the labels of a secret or config.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use axum::response::Response;
use http::StatusCode;
use remuda_api::blob::{Blob, BlobKind, BlobUpdate, Content};
use remuda_api::resource::Problem;
use remuda_decide::blobs;

use crate::fleet::Fleet;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::tag::{IfMatch, Known, Tag};

/// Change the labels of a secret
///
/// Changes the newest version, or the one that `name@version` names. No container restarts.
#[utoipa::path(patch, path = "/v1/secrets/{name}", tag = "secrets", operation_id = "change_secret",
    params(("name" = String, Path,), IfMatch), request_body = BlobUpdate,
    responses((status = 200, body = Blob), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn secret(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    known: Known,
    Body(update): Body<BlobUpdate>,
) -> Result<Response, Refusal> {
    change(BlobKind::Secret, &fleet, name, known, update).await
}

/// Change the labels of a config
///
/// Changes the newest version, or the one that `name@version` names. No container restarts.
#[utoipa::path(patch, path = "/v1/configs/{name}", tag = "configs", operation_id = "change_config",
    params(("name" = String, Path,), IfMatch), request_body = BlobUpdate,
    responses((status = 200, body = Blob), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem)))]
pub async fn config(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    known: Known,
    Body(update): Body<BlobUpdate>,
) -> Result<Response, Refusal> {
    change(BlobKind::Config, &fleet, name, known, update).await
}

async fn change(
    kind: BlobKind,
    fleet: &Arc<Fleet>,
    name: String,
    known: Known,
    update: BlobUpdate,
) -> Result<Response, Refusal> {
    let owner = fleet.clone();
    let outcome = fleet.change(move |state, _| {
        let mut blob =
            blobs::newest(state, kind, &name).cloned().ok_or_else(|| Refusal::not_found(kind.name(), &name))?;
        known.check(&Tag::blob(&blob))?;
        let faults = blobs::faults("", &blob.name, &Content::default(), &update.labels);
        if !faults.is_empty() {
            return Err(Refusal::invalid(faults));
        }
        // Versions are keyed hashes, so the time that the comparison takes reveals nothing.
        let version = update.content.map(|content| owner.vault.seal((*blob).clone(), &content).version);
        if version.is_some_and(|version| version != blob.version) {
            let why = format!(
                "{} `{}` has other content, and only updates to labels are allowed: use a new name, or deploy the \
                 stack with `remuda up`",
                kind.name(),
                blob.name
            );
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
        if blob.labels != update.labels {
            Arc::make_mut(&mut blob).labels = update.labels;
            state.blobs.insert(blob.id(), blob.clone());
        }
        Ok((Tag::blob(&blob), blobs::view(&blob, &blobs::users(state), None)))
    });
    let (tag, blob) = outcome.await?.0;
    Ok(tag.on(blob))
}
