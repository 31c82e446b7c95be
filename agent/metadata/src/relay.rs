//! Asks the server, and repeats its last responses while it is unreachable.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use remuda_api::link::docker_api::ApiResponse;
use remuda_api::link::metadata::MetadataRequest;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// Requests to the server at a time. They share the streams of its connection with sessions.
const REQUESTS_MAX: usize = 16;
/// The server delays a busy client by up to 10 s.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(12);
/// A request without a stored response outlasts a restart or fail-over of the server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(500);
/// All stored responses together. When they exceed this, they are dropped.
const STORED_MAX_BYTES: usize = 4 << 20;
/// What a stored response takes besides its text.
const OVERHEAD_BYTES: usize = 256;

/// Sends a request to the server. An error is the reason why the server did not answer.
pub type Ask = Box<dyn Fn(MetadataRequest) -> BoxFuture<'static, Result<ApiResponse, String>> + Send + Sync>;

/// A request, and the endpoint id that tells its container from an earlier one with the same name.
type Key = (MetadataRequest, u32);

pub(crate) struct Relay {
    ask: Arc<Ask>,
    requests: Semaphore,
    /// The responses and their total size in bytes.
    stored: Mutex<(HashMap<Key, ApiResponse>, usize)>,
}

impl Relay {
    pub(crate) fn new(ask: Arc<Ask>) -> Relay {
        Relay { ask, requests: Semaphore::new(REQUESTS_MAX), stored: Mutex::default() }
    }

    pub(crate) async fn get(&self, key: &Key) -> ApiResponse {
        let mut reason = "the request timed out".to_owned();
        let attempts = async {
            loop {
                let attempt = async {
                    let _permit = self.requests.acquire().await;
                    (self.ask)(key.0.clone()).await
                };
                match timeout(ATTEMPT_TIMEOUT, attempt).await {
                    Ok(Ok(response)) => return self.store(key, response),
                    Ok(Err(error)) => reason = error,
                    Err(_) => {}
                }
                if let Some(response) = self.stored(key) {
                    return response;
                }
                sleep(RETRY).await;
            }
        };
        let outcome = timeout(REQUEST_TIMEOUT, attempts).await;
        outcome.unwrap_or_else(|_| ApiResponse::error(503, &format!("cannot reach the Remuda server: {reason}")))
    }

    fn stored(&self, key: &Key) -> Option<ApiResponse> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner).0.get(key).cloned()
    }

    fn store(&self, key: &Key, response: ApiResponse) -> ApiResponse {
        let size = |response: &ApiResponse| OVERHEAD_BYTES + key.0.path.len() + response.body.len();
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let (responses, total_bytes) = &mut *stored;
        *total_bytes -= responses.remove(key).as_ref().map_or(0, size);
        if response.status == 200 && size(&response) <= STORED_MAX_BYTES / 4 {
            if *total_bytes + size(&response) > STORED_MAX_BYTES {
                (*responses, *total_bytes) = (HashMap::new(), 0);
            }
            *total_bytes += size(&response);
            responses.insert(key.clone(), response.clone());
        }
        response
    }
}
