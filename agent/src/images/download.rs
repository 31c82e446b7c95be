//! Downloads pushed images from the server.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryFutureExt};
use hyper::body::Bytes;
use remuda_api::image::{ContentRequest, ImageManifest};

use crate::link::{Identity, words};
use crate::runtime::docker::ImageSource;

pub(super) struct Server(pub(super) Arc<Identity>);

impl ImageSource for Server {
    fn manifest(&self, id: String) -> BoxFuture<'static, Result<ImageManifest, String>> {
        let mut client = self.0.client();
        async move { Ok(client.manifest(ContentRequest { digest: id }).await.map_err(|e| words(&e))?.into_inner()) }
            .boxed()
    }

    /// Each file has its own connection, so that assignments and reports never wait behind it.
    fn download(&self, digest: String) -> BoxStream<'static, Result<Bytes, String>> {
        let client = self.0.bulk_client();
        let chunks = async move {
            let mut client = client.map_err(|error| format!("{error:#}"))?;
            let response = client.download(ContentRequest { digest }).await.map_err(|status| words(&status))?;
            let bytes = response.into_inner().map(|chunk| chunk.map(|c| Bytes::from(c.data)).map_err(|e| words(&e)));
            Ok::<_, String>(bytes)
        };
        chunks.try_flatten_stream().boxed()
    }
}
