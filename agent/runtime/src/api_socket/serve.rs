//! The HTTP server behind a container's socket. It relays each request line to the server, which decides everything.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use remuda_api::link::docker_api::{ApiRequest, ApiResponse};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

/// Open connections of one container. Further ones wait in the socket's backlog.
const CONNECTIONS_MAX: usize = 32;
/// Relayed requests of one container at a time.
const CONTAINER_REQUESTS_MAX: usize = 2;
/// Relayed requests of all containers at a time. They share the 256 streams of the server connection with sessions.
const HOST_REQUESTS_MAX: usize = 16;
const HEAD_MAX_BYTES: usize = 32 << 10;
/// Closes connections that are idle or send their headers slowly.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// A request outlasts a restart or fail-over of the server, because an error can make Traefik drop routes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(250);

/// Sends a request to the server. An error is the reason why the server did not answer, and the request is retried.
pub type Relay = Box<dyn Fn(ApiRequest) -> BoxFuture<'static, Result<ApiResponse, String>> + Send + Sync>;

/// The path to the server, which all sockets share.
pub(super) struct Upstream {
    relay: OnceLock<Relay>,
    requests: Semaphore,
}

impl Default for Upstream {
    fn default() -> Self {
        Self { relay: OnceLock::new(), requests: Semaphore::new(HOST_REQUESTS_MAX) }
    }
}

impl Upstream {
    pub(super) fn set(&self, relay: Relay) {
        let _ = self.relay.set(relay);
    }

    async fn send(&self, request: &ApiRequest) -> Result<ApiResponse, String> {
        let relay = self.relay.get().ok_or("this host's agent has no server")?;
        let _permit = self.requests.acquire().await;
        relay(request.clone()).await
    }
}

struct Client {
    container: String,
    requests: Semaphore,
    upstream: Arc<Upstream>,
}

/// Serves one container until the task is aborted, which also closes its connections.
pub(super) async fn accept(listener: UnixListener, container: String, upstream: Arc<Upstream>) {
    let client = Arc::new(Client { container, requests: Semaphore::new(CONTAINER_REQUESTS_MAX), upstream });
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok((stream, _)) => drop(connections.spawn(serve(stream, client.clone()))),
            Err(error) => {
                tracing::warn!(container = client.container, "accept a connection to the Docker socket: {error}");
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

async fn serve(stream: UnixStream, client: Arc<Client>) {
    let service = service_fn(|request: Request<Incoming>| {
        let client = client.clone();
        async move {
            let target = request.uri().path_and_query().map_or("/", |target| target.as_str()).to_owned();
            let relayed =
                ApiRequest { container: client.container.clone(), method: request.method().to_string(), target };
            Ok::<_, Infallible>(client.send(&relayed).await.into_http())
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_MAX_BYTES).half_close(true);
    if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(container = client.container, "a connection to the Docker socket failed: {error}");
    }
}

impl Client {
    async fn send(&self, request: &ApiRequest) -> ApiResponse {
        let mut reason = "the request timed out".to_owned();
        let attempts = async {
            let _permit = self.requests.acquire().await;
            loop {
                match self.upstream.send(request).await {
                    Ok(response) => return response,
                    Err(error) => reason = error,
                }
                sleep(RETRY).await;
            }
        };
        let outcome = timeout_at(Instant::now() + REQUEST_TIMEOUT, attempts).await;
        outcome.unwrap_or_else(|_| ApiResponse::error(503, &format!("cannot reach the Remuda server: {reason}")))
    }
}

#[cfg(test)]
mod docker_socket_tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// The response to `request` from a socket whose server is unreachable at first and then echoes the request.
    async fn exchange(request: &str) -> String {
        let dir = tempfile::tempdir().unwrap();
        let (path, upstream, is_up) = (dir.path().join("s"), Arc::new(Upstream::default()), AtomicBool::new(false));
        upstream.set(Box::new(move |request| {
            let body = format!("{} {} {}", request.container, request.method, request.target);
            let response = ApiResponse { status: 200, headers: vec!["api-version:1.44".into()], body };
            futures::future::ready(is_up.swap(true, Ordering::Relaxed).then_some(response).ok_or("down".to_owned()))
                .boxed()
        }));
        let server = tokio::spawn(accept(UnixListener::bind(&path).unwrap(), "s-web-1".into(), upstream));
        let (mut stream, mut response) = (UnixStream::connect(&path).await.unwrap(), Vec::new());
        stream.write_all(request.as_bytes()).await.unwrap();
        // A rejected request ends with a reset, after the response.
        let _ = stream.read_to_end(&mut response).await;
        server.abort();
        String::from_utf8(response).unwrap()
    }

    #[tokio::test]
    async fn a_request_is_relayed_under_the_name_of_its_container_and_retried() {
        let response = exchange("GET /tasks?a=b HTTP/1.1\r\nHost: d\r\nConnection: close\r\n\r\n").await;
        assert!(response.starts_with("HTTP/1.1 200") && response.contains("api-version: 1.44"), "{response}");
        assert!(response.ends_with("s-web-1 GET /tasks?a=b"), "{response}");
    }

    #[tokio::test]
    async fn oversized_headers_are_rejected() {
        let response = exchange(&format!("GET / HTTP/1.1\r\nX: {}", "x".repeat(2 * HEAD_MAX_BYTES))).await;
        assert!(response.starts_with("HTTP/1.1 431"), "{response}");
    }
}
