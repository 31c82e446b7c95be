//! Requests that take as long as a host, a backup target or the user's own pipe needs.

use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use reqwest::StatusCode;
use reqwest::header::CONTENT_TYPE;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::failover::STALE_HEADER;
use super::{ANSWER_LIMIT, Client, Refusal};
use crate::common::failure::Failure;

/// Longer than the server waits for hosts during one request.
const HOST_LIMIT: Duration = Duration::from_secs(11 * 60);

/// Why a request that is sent again and again got no result.
pub enum PollError {
    /// The server is unreachable, busy or without a leader.
    Temporary(Failure),
    Final(Failure),
}

impl Client {
    /// A GET for which the server waits for a host.
    pub async fn get_patiently<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<T, Refusal> {
        let request = self.http.get(self.url(path)?).query(query).timeout(HOST_LIMIT);
        Ok(self.read(self.answer(request).await?).await?.decode()?)
    }

    /// A POST for which the server waits for a host.
    pub async fn post_patiently<T: DeserializeOwned>(
        &self,
        path: &[&str],
        body: &impl Serialize,
    ) -> Result<T, Refusal> {
        let key = format!("{:032x}", rand::random::<u128>());
        let request = self.http.post(self.url(path)?).header("Idempotency-Key", key).json(body).timeout(HOST_LIMIT);
        Ok(self.read(self.answer(request).await?).await?.decode()?)
    }

    /// A DELETE for which the server waits for hosts. See [`Client::delete`] for the result.
    pub async fn delete_patiently(&self, path: &[&str], query: &[(&str, &str)]) -> Result<serde_json::Value, Refusal> {
        self.delete_within(path, query, HOST_LIMIT).await
    }

    /// Sends a tar stream of unknown length with PUT. If `chunks` fails, the request is aborted.
    pub async fn upload_archive(
        &self,
        path: &[&str],
        chunks: impl Stream<Item = std::io::Result<Bytes>> + Send + 'static,
    ) -> Result<(), Refusal> {
        // A stream cannot be sent again, so it must not meet an idle connection that the server has closed.
        let request = self.unpooled.put(self.url(path)?).header(CONTENT_TYPE, "application/x-tar");
        let request = request.body(reqwest::Body::wrap_stream(chunks));
        tokio::select! {
            response = self.answer(request) => response.map(drop),
            failure = self.stream_silence() => Err(Refusal::Lost(failure)),
        }
    }

    /// A GET that tells the failures after which it is worth repeating from the others.
    pub async fn poll<T: DeserializeOwned>(&self, path: &[&str], query: &[(&str, &str)]) -> Result<T, PollError> {
        let temporary = |refusal: Refusal| PollError::Temporary(refusal.into_failure());
        let request = self.http.get(self.url(path).map_err(PollError::Final)?).query(query).timeout(ANSWER_LIMIT);
        let response = self.send_request(request).await.map_err(temporary)?.response;
        let status = response.status();
        // A server without a leader may not have the object yet.
        let is_temporary = status.is_server_error()
            || status == StatusCode::TOO_MANY_REQUESTS
            || (status == StatusCode::NOT_FOUND && response.headers().contains_key(STALE_HEADER));
        let result = match self.successful(response).await {
            Ok(response) => self.read(response).await.and_then(|json| Ok(json.decode()?)),
            Err(refusal) => Err(refusal),
        };
        result.map_err(|refusal| match is_temporary || matches!(refusal, Refusal::Lost(_)) {
            true => temporary(refusal),
            false => PollError::Final(refusal.into_failure()),
        })
    }
}
