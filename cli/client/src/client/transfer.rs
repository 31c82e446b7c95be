//! Requests that concern images: uploads of any size, and deployments that resolve only some tags.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use remuda_api::apply::{StackApplied, StackApply};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use tokio::sync::Notify;

use super::{Client, Refusal};
use crate::common::failure::Failure;

/// An upload fails if it makes no progress for this long. After the last chunk, the server flushes the file.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

impl Client {
    /// Like [`Client::send`], for a request for which the server runs git. The server limits that to two minutes.
    pub async fn send_slow<T: serde::de::DeserializeOwned>(
        &self,
        method: reqwest::Method,
        path: &[&str],
        body: &impl serde::Serialize,
    ) -> Result<T, Refusal> {
        const LIMIT: std::time::Duration = std::time::Duration::from_secs(320);
        let request = self.http.request(method, self.url(path)?).json(body).timeout(LIMIT);
        Ok(self.read(self.answer(request).await?).await?.decode()?)
    }

    /// Sends `chunks`, which have `size_bytes` in total, with PUT.
    pub async fn upload(
        &self,
        path: &[&str],
        size_bytes: u64,
        chunks: impl Stream<Item = std::io::Result<Bytes>> + Send + 'static,
    ) -> Result<(), Refusal> {
        let progress = Arc::new(Notify::new());
        let notify = progress.clone();
        let body = reqwest::Body::wrap_stream(chunks.inspect(move |_| notify.notify_one()));
        let request = self.http.put(self.url(path)?).header(CONTENT_TYPE, "application/octet-stream");
        let stalled = async { while tokio::time::timeout(IDLE_TIMEOUT, progress.notified()).await.is_ok() {} };
        tokio::select! {
            response = self.answer(request.header(CONTENT_LENGTH, size_bytes).body(body)) => response.map(drop),
            () = stalled => Err(Refusal::Lost(Failure::new("the upload to the server stalled"))),
        }
    }

    /// Applies a stack, but resolves image tags only for `service` and for services whose image has changed.
    pub async fn apply_resolving(
        &self,
        stack: &str,
        body: &StackApply,
        service: Option<&str>,
    ) -> Result<StackApplied, Refusal> {
        let request = self.http.put(self.url(&["stacks", stack])?).query(&[("resolve", service.unwrap_or_default())]);
        Ok(self.json(request.json(body)).await?.decode()?)
    }
}
