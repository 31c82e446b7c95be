//! The HTTP server: connection limits, the choice between text and JSON, and long polling.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use http::{Method, Request, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use remuda_api::link::docker_api::ApiResponse;
use remuda_api::link::metadata::MetadataRequest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::relay::Relay;

/// Further connections of a client, and of all clients together, are closed.
const CLIENT_CONNECTIONS_MAX: usize = 32;
const CONNECTIONS_MAX: usize = 1_024;
/// Relayed requests of one client at a time, so that it cannot take all of the host's.
const CLIENT_REQUESTS_MAX: usize = 2;
/// The smallest buffer that hyper accepts.
const HEAD_MAX_BYTES: usize = 8 << 10;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Rancher's default and limit for `maxWait`, in seconds.
const WAIT_DEFAULT_S: u64 = 60;
const WAIT_MAX_S: u64 = 120;
/// A waiting request asks the server again after this long.
const POLL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Client {
    pub container: String,
    pub endpoint_id: u32,
}

/// Serves until it is dropped, which also closes its connections. Connections from unknown addresses are closed at once.
pub(crate) async fn accept(
    listener: TcpListener,
    identify: &(dyn Fn(Ipv4Addr) -> Option<Client> + Sync),
    relay: Relay,
) {
    let (relay, mut connections) = (Arc::new(relay), JoinSet::new());
    // Each connection of a client holds its semaphore, so the reference count is the number of its connections.
    let mut clients: HashMap<Ipv4Addr, Weak<Semaphore>> = HashMap::new();
    loop {
        let (stream, ip) = match listener.accept().await {
            Ok((stream, SocketAddr::V4(peer))) => (stream, *peer.ip()),
            Ok(_) => continue,
            Err(error) => {
                tracing::warn!("accept a connection to the metadata API: {error}");
                sleep(POLL).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        clients.retain(|_, requests| requests.strong_count() > 0);
        let requests =
            clients.get(&ip).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(CLIENT_REQUESTS_MAX)));
        let has_room = Arc::strong_count(&requests) <= CLIENT_CONNECTIONS_MAX && connections.len() < CONNECTIONS_MAX;
        if let Some(client) = identify(ip).filter(|_| has_room) {
            clients.insert(ip, Arc::downgrade(&requests));
            connections.spawn(Connection { client, requests, relay: relay.clone() }.serve(stream));
        }
    }
}

struct Connection {
    client: Client,
    requests: Arc<Semaphore>,
    relay: Arc<Relay>,
}

impl Connection {
    async fn serve(self, stream: TcpStream) {
        let connection = Arc::new(self);
        let service = service_fn(move |request: Request<Incoming>| {
            let (connection, (head, _)) = (connection.clone(), request.into_parts());
            async move { Ok::<_, Infallible>(connection.answer(&head).await.into_http()) }
        });
        let mut builder = http1::Builder::new();
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(HEAD_MAX_BYTES)
            .half_close(true);
        if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
            tracing::debug!("a connection to the metadata API failed: {error}");
        }
    }

    /// With `wait=true&value=OLD`, responds once the value exists and differs from `OLD`, or after `maxWait` seconds.
    async fn answer(&self, head: &http::request::Parts) -> ApiResponse {
        if !matches!(head.method, Method::GET | Method::HEAD) {
            return ApiResponse::error(405, "the metadata API is read-only");
        }
        let accept = head.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        // JSON is also valid YAML.
        let is_json = accept.contains("json") || accept.contains("yaml");
        let request =
            MetadataRequest { container: self.client.container.clone(), path: head.uri.path().into(), is_json };
        let key = (request, self.client.endpoint_id);
        let query: HashMap<String, String> =
            url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let old = query.get("value").filter(|_| query.get("wait").is_some_and(|wait| wait == "true"));
        let wait_s = query.get("maxWait").and_then(|text| text.parse().ok()).filter(|wait_s| *wait_s > 0);
        let deadline = Instant::now() + Duration::from_secs(wait_s.unwrap_or(WAIT_DEFAULT_S).min(WAIT_MAX_S));
        loop {
            let permit = self.requests.acquire().await;
            let response = self.relay.get(&key).await;
            drop(permit);
            let is_same = |old: &String| {
                response.body == *old
                    || (is_json && serde_json::from_str::<String>(&response.body).is_ok_and(|new| new == *old))
            };
            let keeps_waiting =
                old.is_some_and(|old| response.status == 404 || (response.status == 200 && is_same(old)));
            if !keeps_waiting || Instant::now() >= deadline {
                return response;
            }
            sleep(POLL).await;
        }
    }
}

#[cfg(test)]
mod catalog_tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Starts a listener on loopback. Its server returns `"1"` twice, then `"2"` once, and is unreachable after that.
    async fn start(is_known: bool) -> SocketAddr {
        let calls = AtomicU32::new(0);
        let ask: crate::Ask = Box::new(move |request| {
            assert_eq!((&*request.container, &*request.path, request.is_json), ("s-web-1", "/latest/version", true));
            let body = ["\"1\"", "\"1\"", "\"2\""].get(calls.fetch_add(1, Ordering::Relaxed) as usize).copied();
            let response = body.map(|body| ApiResponse { status: 200, headers: Vec::new(), body: body.into() });
            futures::future::ready(response.ok_or("down".to_owned())).boxed()
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let identify = move |_| is_known.then(|| Client { container: "s-web-1".into(), endpoint_id: 7 });
        tokio::spawn(async move { accept(listener, &identify, Relay::new(Arc::new(ask))).await });
        address
    }

    async fn send(address: SocketAddr, line: &str) -> String {
        let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
        // A rejected client's connection is reset.
        let _ = stream.write_all(format!("{line} HTTP/1.0\r\nAccept: application/json\r\n\r\n").as_bytes()).await;
        let _ = stream.read_to_string(&mut response).await;
        response
    }

    #[tokio::test]
    async fn a_long_poll_ends_with_the_new_value_which_outlives_the_server() {
        let address = start(true).await;
        assert!(send(address, "GET /latest/version").await.ends_with("\"1\""));
        assert!(send(address, "GET /latest/version?wait=true&value=1").await.ends_with("\"2\""));
        assert!(send(address, "GET /latest/version").await.ends_with("\"2\""));
        assert!(send(address, "GET /latest/version?wait=true&value=2&maxWait=1").await.ends_with("\"2\""));
        assert!(send(address, "PUT /latest/version").await.contains(" 405 "));
    }

    #[tokio::test]
    async fn an_unknown_client_gets_no_response() {
        assert_eq!(send(start(false).await, "GET /latest/version").await, "");
    }
}
