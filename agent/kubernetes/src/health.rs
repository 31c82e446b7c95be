//! Answers the health checks of external load balancers, on the ports and in the format that they expect.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{Response, StatusCode, header};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use remuda_sys::problems::Problems;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::objects::{Key, split};
use crate::translate::HealthCheck;

/// Load balancers check this port for services with the external traffic policy `Cluster`.
const NODE_HEALTH_PORT: u16 = 10256;
const BIND_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The smallest limit that hyper accepts.
const REQUEST_MAX_BYTES: usize = 8192;
/// The open connections of one port. A further one closes the oldest, so idle clients cannot block a health check.
const CONNECTIONS_MAX: usize = 64;

pub(crate) type IsReady = Arc<dyn Fn() -> bool + Send + Sync>;

/// The service of a port and the number of its local endpoints. `None` for [`NODE_HEALTH_PORT`].
type Subject = Option<(Key, usize)>;

/// The state of the node, which all ports share.
#[derive(Clone)]
struct NodeHealth {
    is_ready: IsReady,
    /// False while the node is being deleted.
    is_eligible: Arc<AtomicBool>,
}

/// The listeners. Dropping it closes them.
pub(crate) struct HealthServer {
    address: Ipv4Addr,
    node: NodeHealth,
    problems: Problems,
    ports: BTreeMap<u16, (watch::Sender<Subject>, AbortHandle)>,
    tasks: JoinSet<()>,
}

impl HealthServer {
    pub(crate) fn new(address: Ipv4Addr, is_ready: IsReady, problems: Problems) -> HealthServer {
        let node = NodeHealth { is_ready, is_eligible: Arc::new(AtomicBool::new(true)) };
        HealthServer { address, node, problems, ports: BTreeMap::new(), tasks: JoinSet::new() }
    }

    /// If the node is not eligible, [`NODE_HEALTH_PORT`] fails, so that load balancers drain the node.
    pub(crate) fn set_node_eligible(&self, is_eligible: bool) {
        self.node.is_eligible.store(is_eligible, Ordering::Relaxed);
    }

    /// Opens and closes ports so that exactly these checks are answered.
    pub(crate) fn set(&mut self, checks: BTreeMap<Key, HealthCheck>) {
        let of_services = checks.into_iter().map(|(key, check)| (check.port, Some((key, check.local_endpoints))));
        let wanted: BTreeMap<u16, Subject> = [(NODE_HEALTH_PORT, None)].into_iter().chain(of_services).collect();
        for (port, (_, task)) in self.ports.extract_if(.., |port, _| !wanted.contains_key(port)) {
            task.abort();
            self.problems.clear(&about(port));
        }
        while self.tasks.try_join_next().is_some() {}
        for (port, subject) in wanted {
            if let Some((current, _)) = self.ports.get(&port) {
                current.send_replace(subject);
                continue;
            }
            let (current, subject) = watch::channel(subject);
            let address = SocketAddrV4::new(self.address, port);
            let task = self.tasks.spawn(listen(address, subject, self.node.clone(), self.problems.clone()));
            self.ports.insert(port, (current, task));
        }
    }
}

fn about(port: u16) -> String {
    format!("Kubernetes health check port {port}")
}

async fn listen(address: SocketAddrV4, subject: watch::Receiver<Subject>, node: NodeHealth, problems: Problems) {
    let listener = loop {
        match TcpListener::bind(address).await {
            Ok(listener) => break listener,
            Err(error) => {
                problems.set(&about(address.port()), format!("cannot listen; is kube-proxy running? {error}"))
            }
        }
        sleep(BIND_INTERVAL).await;
    };
    problems.clear(&about(address.port()));
    let (mut connections, mut open) = (JoinSet::new(), Vec::<AbortHandle>::new());
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(BIND_INTERVAL).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        open.retain(|connection| !connection.is_finished());
        if open.len() >= CONNECTIONS_MAX {
            open.remove(0).abort();
        }
        let current = subject.borrow().clone();
        open.push(connections.spawn(timeout(REQUEST_TIMEOUT, answer(stream, current, node.clone()))));
    }
}

/// Answers one request. Every path except `/livez` is treated as `/healthz`.
async fn answer(stream: TcpStream, subject: Subject, node: NodeHealth) -> hyper::Result<()> {
    let service = service_fn(move |request: http::Request<_>| {
        // As with kube-proxy, the deletion of the node affects neither `/livez` nor the port of a service.
        let is_node_check = subject.is_none() && request.uri().path() != "/livez";
        let is_eligible = is_node_check.then(|| node.is_eligible.load(Ordering::Relaxed));
        std::future::ready(response(&subject, (node.is_ready)(), is_eligible))
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).half_close(true).title_case_headers(true).max_buf_size(REQUEST_MAX_BYTES);
    http.serve_connection(TokioIo::new(stream), service).await
}

/// `is_eligible` is `None` if it does not apply to the request.
fn response(subject: &Subject, is_ready: bool, is_eligible: Option<bool>) -> http::Result<Response<String>> {
    let (weight, mut body) = match subject {
        Some((key, count)) => {
            let (namespace, name) = split(key);
            let service = json!({ "namespace": namespace, "name": name });
            (*count, json!({ "service": service, "localEndpoints": count, "serviceProxyHealthy": is_ready }))
        }
        None => (1, json!({ "healthy": is_ready })),
    };
    if let Some(is_eligible) = is_eligible {
        body["nodeEligible"] = is_eligible.into();
    }
    let is_healthy = is_ready && weight > 0 && is_eligible != Some(false);
    Response::builder()
        .status(if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE })
        .header(header::CONTENT_TYPE, "application/json")
        .header("x-load-balancing-endpoint-weight", weight)
        .body(format!("{body}\n"))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn get(server: &HealthServer, subject: Subject, path: &str) -> String {
        send(server, subject, &format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n")).await
    }

    /// Closes the sending side after the request, as some checkers do.
    async fn send(server: &HealthServer, subject: Subject, request: &str) -> String {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();
        answer(listener.accept().await.unwrap().0, subject, server.node.clone()).await.unwrap();
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        text
    }

    #[tokio::test]
    async fn a_head_request_gets_the_weight_and_no_body() {
        let server = HealthServer::new(Ipv4Addr::LOCALHOST, Arc::new(|| true), Problems::default());
        let text = send(&server, Some(("shop/web".into(), 3)), "HEAD / HTTP/1.0\r\n\r\n").await;
        assert!(text.contains(" 200 OK\r\n") && text.ends_with("\r\n\r\n"), "{text}");
        assert!(text.contains("\r\nX-Load-Balancing-Endpoint-Weight: 3\r\n"), "{text}");
    }

    #[tokio::test]
    async fn a_node_that_is_being_deleted_fails_only_its_own_healthz() {
        for (is_ready, is_eligible, healthz, others) in
            [(true, true, "200", "200"), (true, false, "503", "200"), (false, true, "503", "503")]
        {
            let server = HealthServer::new(Ipv4Addr::LOCALHOST, Arc::new(move || is_ready), Problems::default());
            server.set_node_eligible(is_eligible);
            let text = get(&server, None, "/healthz").await;
            assert!(text.starts_with(&format!("HTTP/1.1 {healthz}")), "{text}");
            assert!(text.contains(&format!("\"nodeEligible\":{is_eligible}")), "{text}");
            let service: Subject = Some(("shop/web".into(), 1));
            for (subject, path) in [(None, "/livez"), (None, "/livez?verbose"), (service, "/healthz")] {
                let text = get(&server, subject, path).await;
                assert!(text.starts_with(&format!("HTTP/1.1 {others}")), "{path}: {text}");
            }
        }
    }
}
