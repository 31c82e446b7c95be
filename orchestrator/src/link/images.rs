//! Serves pushed images to the hosts of their environment.

use futures::{Stream, stream};
use remuda_api::image::{Chunk, ImageManifest};
use tokio::io::AsyncReadExt;
use tonic::Status;

use crate::images::store::ImageStore;

/// Large enough for full throughput, and small enough for many hosts to download at once.
const CHUNK_BYTES: usize = 128 << 10;

pub(super) fn manifest(store: &ImageStore, id: &str) -> Result<ImageManifest, Status> {
    store.manifest(id).ok_or_else(|| missing(id))
}

pub(super) async fn blob(
    store: &ImageStore,
    digest: &str,
) -> Result<impl Stream<Item = Result<Chunk, Status>> + use<>, Status> {
    let path = store.blobs.path(digest).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let file = tokio::fs::File::open(path).await.map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => missing(digest),
        _ => error.into(),
    })?;
    Ok(stream::try_unfold(file, |mut file| async move {
        let mut data = Vec::with_capacity(CHUNK_BYTES);
        let count = file.read_buf(&mut data).await?;
        Ok((count > 0).then_some((Chunk { data }, file)))
    }))
}

fn missing(digest: &str) -> Status {
    Status::not_found(format!("the server does not have {digest}: push the image again with `remuda image push`"))
}
