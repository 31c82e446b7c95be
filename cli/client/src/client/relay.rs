//! Forwards a request of the Docker Engine API to the server.

use bytes::Bytes;
use reqwest::header::HeaderMap;
use reqwest::{Method, Response};

use super::{Client, Refusal};
use crate::common::failure::Failure;

impl Client {
    /// Sends a request for Docker's `path` with this client's key, and returns the response whatever its status.
    pub async fn relay_docker(
        &self,
        method: Method,
        (path, query): (&str, Option<&str>),
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response, Failure> {
        // `url` escapes each segment and drops `..`, so the key cannot be used for another route.
        let segments: Vec<&str> =
            ["docker"].into_iter().chain(path.split('/').filter(|part| !part.is_empty())).collect();
        let mut url = self.url(&segments)?;
        url.set_query(query);
        let request = self.http.request(method, url).headers(headers).body(body);
        Ok(self.send_request(request).await.map_err(Refusal::into_failure)?.response)
    }
}
