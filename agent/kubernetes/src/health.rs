//! Answers the health checks of external load balancers, on the ports and in the format that they expect.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use remuda_sys::problems::Problems;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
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
const REQUEST_MAX_BYTES: usize = 4096;
const HEADERS_MAX: usize = 32;
/// The open connections of one port. A further one closes the oldest, so idle clients cannot block a health check.
const CONNECTIONS_MAX: usize = 64;

pub(crate) type IsReady = Arc<dyn Fn() -> bool + Send + Sync>;

/// The service of a port and the number of its local endpoints. `None` for [`NODE_HEALTH_PORT`].
type Subject = Option<(Key, usize)>;

/// The listeners. Dropping it closes them.
pub(crate) struct HealthServer {
    address: Ipv4Addr,
    is_ready: IsReady,
    problems: Problems,
    ports: BTreeMap<u16, (watch::Sender<Subject>, AbortHandle)>,
    tasks: JoinSet<()>,
}

impl HealthServer {
    pub(crate) fn new(address: Ipv4Addr, is_ready: IsReady, problems: Problems) -> HealthServer {
        HealthServer { address, is_ready, problems, ports: BTreeMap::new(), tasks: JoinSet::new() }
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
            let task = self.tasks.spawn(listen(address, subject, self.is_ready.clone(), self.problems.clone()));
            self.ports.insert(port, (current, task));
        }
    }
}

fn about(port: u16) -> String {
    format!("Kubernetes health check port {port}")
}

async fn listen(address: SocketAddrV4, subject: watch::Receiver<Subject>, is_ready: IsReady, problems: Problems) {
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
        let response = response(&subject.borrow(), is_ready());
        open.push(connections.spawn(timeout(REQUEST_TIMEOUT, answer(stream, response))));
    }
}

/// Answers one request, whatever its path.
async fn answer(mut stream: TcpStream, (head, body): (String, String)) -> Option<()> {
    let (mut buffer, mut len) = (vec![0; REQUEST_MAX_BYTES], 0);
    let is_head = loop {
        len += stream.read(&mut buffer[len..]).await.ok().filter(|count| *count > 0)?;
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        if request.parse(&buffer[..len]).ok()?.is_complete() {
            break request.method == Some("HEAD");
        }
    };
    let response = if is_head { head } else { head + &body };
    stream.write_all(response.as_bytes()).await.ok()
}

fn response(subject: &Subject, is_ready: bool) -> (String, String) {
    let (weight, body) = match subject {
        Some((key, count)) => {
            let (namespace, name) = split(key);
            let service = json!({ "namespace": namespace, "name": name });
            (*count, json!({ "service": service, "localEndpoints": count, "serviceProxyHealthy": is_ready }))
        }
        None => (1, json!({ "healthy": is_ready })),
    };
    let status = if is_ready && weight > 0 { "200 OK" } else { "503 Service Unavailable" };
    let body = format!("{body}\n");
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nX-Load-Balancing-Endpoint-Weight: {weight}\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    (head, body)
}
