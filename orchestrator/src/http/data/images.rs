//! `/v1/images` and `/v1/image-blobs`: images that hosts download from the server instead of a registry.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::response::Response;
use axum::{Extension, Json};
use http::{StatusCode, header};
use remuda_api::image::{Image, ImageBlob, ImageManifest, ImagePushed, pushed_name};
use remuda_api::resource::Problem;

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::{Query, wrong};
use crate::images::catalog::Tag;
use crate::images::error::ImageError;
use crate::images::store::ImageStore;
use crate::servers::images::{publish, spread};

/// List pushed images
#[utoipa::path(get, path = "/v1/images", tag = "images", operation_id = "list_images",
    params(Paged),
    responses((status = 200, body = [Image])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let query = query.only(&["limit", "after"])?;
    page(&query, store(&fleet)?.list(), |image| Place::named(&image.name), |image| image)
}

/// Store an image
///
/// If the response lists missing files, upload them to `/v1/image-blobs` and repeat the request. From the next
/// deployment on, services with this image name use the stored image instead of a registry.
#[utoipa::path(put, path = "/v1/images/{name}", tag = "images", operation_id = "push_image",
    params(("name" = String, Path, description = "`NAME:TAG`, with slashes percent-encoded.")),
    request_body = ImageManifest,
    responses((status = 200, body = ImagePushed), (status = 422, body = Problem), (status = 507, body = Problem)))]
pub async fn push(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Body(manifest): Body<ImageManifest>,
) -> Result<Json<ImagePushed>, Refusal> {
    let name = pushed_name(&name).map_err(|why| wrong("name", &why))?;
    remuda_access::scope::require_image(&caller, &fleet.state(), &name)?;
    let tag =
        Tag { pushed_ms: fleet.now_ms(), author: caller.key, has_host_access: caller.host_access, ..Tag::default() };
    let (blobs, files) = (manifest.blobs().collect::<Vec<_>>(), &store(&fleet)?.blobs);
    if blobs.iter().all(|blob| files.size(&blob.digest) == Some(blob.size_bytes)) {
        spread(&environments, &fleet, &blobs).await.map_err(unavailable)?;
    }
    let missing = blocking(&fleet, move |store| store.put(&name, manifest, tag)).await?;
    publish(&fleet).await.map_err(unavailable)?;
    Ok(Json(ImagePushed { missing }))
}

/// Remove a pushed image
///
/// The name is removed at once. The content stays until no kept revision uses it.
#[utoipa::path(delete, path = "/v1/images/{name}", tag = "images", operation_id = "remove_image",
    params(("name" = String, Path, description = "`NAME:TAG`, with slashes percent-encoded.")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn remove(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<StatusCode, Refusal> {
    let name = pushed_name(&name).map_err(|why| wrong("name", &why))?;
    let unknown = Refusal::not_found("pushed image", &name);
    let was_there = blocking(&fleet, move |store| store.remove(&name)).await?;
    publish(&fleet).await.map_err(unavailable)?;
    if was_there { Ok(StatusCode::NO_CONTENT) } else { Err(unknown) }
}

/// Upload a layer or an image configuration
///
/// The request needs a `Content-Length`. The file is stored only if its content matches the digest.
#[utoipa::path(put, path = "/v1/image-blobs/{digest}", tag = "images", operation_id = "upload_image_blob",
    params(("digest" = String, Path, description = "`sha256:` and the hash of the body in hex.")),
    request_body(content = String, content_type = "application/octet-stream"),
    responses((status = 204), (status = 411, body = Problem), (status = 422, body = Problem),
        (status = 507, body = Problem)))]
pub async fn upload(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(digest): Path<String>,
    request: Request,
) -> Result<StatusCode, Refusal> {
    let size = request.headers().get(header::CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
    let size_bytes = size.ok_or_else(|| Refusal::new(StatusCode::LENGTH_REQUIRED, "Content-Length is missing"))?;
    let body = request.into_body().into_data_stream();
    let blob = ImageBlob { digest, size_bytes };
    store(&fleet)?.blobs.put(&blob, body).await?;
    spread(&environments, &fleet, &[&blob]).await.map_err(unavailable)?;
    Ok(StatusCode::NO_CONTENT)
}

fn unavailable(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}: check `remuda servers`, and try again"))
}

fn store(fleet: &Fleet) -> Result<&Arc<ImageStore>, Refusal> {
    fleet.images.get().ok_or_else(|| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the image store is not open"))
}

async fn blocking<T: Send + 'static>(
    fleet: &Fleet,
    work: impl FnOnce(&ImageStore) -> Result<T, ImageError> + Send + 'static,
) -> Result<T, Refusal> {
    let store = store(fleet)?.clone();
    let done = tokio::task::spawn_blocking(move || work(&store)).await;
    Ok(done.map_err(|error| ImageError::Io(error.into()))??)
}

impl From<ImageError> for Refusal {
    fn from(error: ImageError) -> Refusal {
        let status = match error {
            ImageError::Invalid(_) => StatusCode::UNPROCESSABLE_ENTITY,
            ImageError::Full(_) => StatusCode::INSUFFICIENT_STORAGE,
            ImageError::Busy => StatusCode::TOO_MANY_REQUESTS,
            ImageError::Io(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Refusal::new(status, error.to_string())
    }
}
