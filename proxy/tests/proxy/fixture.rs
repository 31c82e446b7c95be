//! A proxy inside the test process, with backends and clients for it.

use std::convert::Infallible;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use remuda_proxy::control::{self, Client};
use remuda_proxy::{Limits, Options, Proxy};
use remuda_routes::{Backend, Certificate, Config, EntryPoint, Middleware, Route, Upstream, traefik};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::client::TlsStream;

pub type Body = BoxBody<Bytes, hyper::Error>;

/// Only a failing test waits this long.
const PATIENCE: Duration = Duration::from_secs(60);

pub struct Ingress {
    pub proxy: Option<Proxy>,
    pub control: Client,
    pub socket: String,
    pub config: Config,
    pub http: SocketAddr,
    pub https: SocketAddr,
    log: Log,
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Write::write(&mut *self.0.lock().unwrap(), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub fn control_client(socket: &str) -> Client {
    let socket = socket.to_owned();
    Client::new(move || control::connect(&socket))
}

impl Ingress {
    pub async fn start() -> Ingress {
        Ingress::with_limits(Limits::default()).await
    }

    pub async fn with_limits(limits: Limits) -> Ingress {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let socket = format!("remuda-proxy-test-{}-{}", std::process::id(), COUNT.fetch_add(1, SeqCst));
        let (log, any_port) = (Log::default(), SocketAddr::from(([127, 0, 0, 1], 0)));
        let options = Options { control_socket: socket.clone(), health_port: None, workers: 2, limits };
        let proxy = Some(Proxy::start(&options, Box::new(log.clone())).unwrap());
        let (mut control, mut config) = (control_client(&socket), Config::default());
        config.settings.listeners = [(80, any_port), (443, any_port)].into();
        control.apply(&config).await.unwrap();
        let listeners = control.status().await.unwrap().listeners;
        Ingress { proxy, control, socket, config, http: listeners[&80], https: listeners[&443], log }
    }

    /// A proxy whose route `site` takes `a.test` through `middlewares` to the backend that is counted.
    pub async fn serving(middlewares: Vec<Middleware>) -> (Ingress, Arc<Seen>) {
        let (mut ingress, (address, seen)) = (Ingress::start().await, counted_backend("site").await);
        ingress.route("site", "Host(`a.test`)", &[address]).middlewares = middlewares;
        ingress.apply().await;
        (ingress, seen)
    }

    pub fn upstream(&mut self, name: &str, backends: &[SocketAddr]) -> &mut Upstream {
        let backends = backends.iter().map(|&address| Backend { address, weight: 1 }).collect();
        let upstream = self.config.upstreams.entry(name.into()).or_default();
        *upstream = Upstream { backends, ..Upstream::default() };
        upstream
    }

    /// Adds a route on both ports, with an upstream of the same name.
    pub fn route(&mut self, name: &str, rule: &str, backends: &[SocketAddr]) -> &mut Route {
        self.upstream(name, backends);
        let route = self.config.routes.entry(name.into()).or_default();
        (route.name, route.upstream) = (name.into(), name.into());
        (route.rule, route.priority) = (traefik::parse(rule).unwrap(), rule.len() as i64);
        route.entry_points = vec![EntryPoint::HTTP, EntryPoint::HTTPS];
        route
    }

    pub async fn apply(&mut self) {
        assert_eq!(self.control.apply(&self.config).await.unwrap().problems, [""; 0]);
    }

    /// A request for `a.test` on a new connection. `line` is the method and target, and `headers` end with CRLF.
    pub async fn send(&self, line: &str, headers: &str) -> String {
        self.raw(&format!("{line} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n{headers}\r\n")).await
    }

    pub async fn get(&self, target: &str) -> String {
        self.send(&format!("GET {target}"), "").await
    }

    /// Everything that the proxy sends before it closes the connection.
    pub async fn raw(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(self.http).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        read_to_end(&mut stream).await
    }

    pub async fn tls(&self, name: &str, trusted: &Certificate, protocol: &str) -> io::Result<TlsStream<TcpStream>> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(trusted.chain_pem.as_bytes()).unwrap()).unwrap();
        let builder = rustls::ClientConfig::builder_with_provider(remuda_tls::provider().into());
        let mut config =
            builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        let stream = TcpStream::connect(self.https).await?;
        tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name.to_owned().try_into().unwrap(), stream).await
    }

    pub fn log(&self) -> String {
        String::from_utf8(self.log.0.lock().unwrap().clone()).unwrap()
    }

    pub async fn wait_for_log(&self, text: &str) {
        assert!(eventually(|| self.log().contains(text)).await, "no {text} in the log:\n{}", self.log());
    }
}

pub async fn eventually(is_true: impl Fn() -> bool) -> bool {
    let waiting = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.is_ok()
}

pub async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, work).await.expect("timed out")
}

/// Reads until the connection is closed or reset.
pub async fn read_to_end(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut bytes = Vec::new();
    let _ = soon(stream.read_to_end(&mut bytes)).await;
    String::from_utf8_lossy(&bytes).into_owned()
}

#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

pub fn certificate(host: &str) -> Certificate {
    let made = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
    Certificate {
        hosts: vec![host.into()],
        chain_pem: made.cert.pem(),
        key_pem: made.signing_key.serialize_pem(),
        is_default: false,
    }
}

pub fn full(data: impl Into<Bytes>) -> Body {
    Full::new(data.into()).map_err(|never| match never {}).boxed()
}

/// A body that ends when the sender is dropped.
pub fn stream() -> (mpsc::UnboundedSender<Frame<Bytes>>, Body) {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let frames = futures::stream::poll_fn(move |cx| receiver.poll_recv(cx).map(|frame| frame.map(Ok)));
    (sender, BodyExt::boxed(StreamBody::new(frames)))
}

pub fn request(method: &str, uri: &str, body: Body) -> Request<Body> {
    Request::builder().method(method).uri(uri).header("host", "a.test").body(body).unwrap()
}

pub async fn text(response: Response<Incoming>) -> String {
    String::from_utf8(soon(response.collect()).await.unwrap().to_bytes().into()).unwrap()
}

pub async fn next_data(body: &mut Incoming) -> Bytes {
    soon(body.frame()).await.unwrap().unwrap().into_data().unwrap()
}

pub async fn http1_client(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> http1::SendRequest<Body> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

pub async fn http2_client(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> http2::SendRequest<Body> {
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// Runs `serve` for each connection to the address that it returns.
pub async fn listen<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(TcpStream) -> F + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            stream.set_nodelay(true).unwrap();
            tokio::spawn(serve(stream));
        }
    });
    address
}

/// Answers the first request of each connection with `reply`, and closes it. Also returns the heads that it has received.
pub async fn scripted(reply: &'static str) -> (SocketAddr, Arc<Mutex<String>>) {
    let heads = Arc::new(Mutex::new(String::new()));
    let shared = heads.clone();
    let address = listen(move |mut stream| {
        let heads = shared.clone();
        async move {
            let head = read_until(&mut stream, "\r\n\r\n").await;
            heads.lock().unwrap().push_str(&head);
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    });
    (address.await, heads)
}

pub async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(soon(stream.read_u8()).await.unwrap_or_else(|error| panic!("{error} after {text:?}")).into());
    }
    text
}

pub fn strings(items: &[&str]) -> Vec<String> {
    items.iter().map(|item| (*item).to_owned()).collect()
}

/// An address that refuses connections for as long as the socket exists.
pub fn dead_backend() -> (SocketAddr, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (socket.local_addr().unwrap(), socket)
}

#[derive(Default)]
pub struct Seen {
    pub requests: AtomicUsize,
    pub accepted: AtomicUsize,
    pub open: AtomicUsize,
}

pub async fn backend(name: &'static str) -> SocketAddr {
    counted_backend(name).await.0
}

/// Speaks both HTTP versions. `/echo` streams the request body back, and other paths describe the request.
pub async fn counted_backend(name: &'static str) -> (SocketAddr, Arc<Seen>) {
    let seen = Arc::new(Seen::default());
    let shared = seen.clone();
    let address = listen(move |stream| {
        let seen = shared.clone();
        async move {
            seen.accepted.fetch_add(1, SeqCst);
            seen.open.fetch_add(1, SeqCst);
            let service = hyper::service::service_fn(|request| {
                seen.requests.fetch_add(1, SeqCst);
                respond(name, request)
            });
            let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
            seen.open.fetch_sub(1, SeqCst);
        }
    });
    (address.await, seen)
}

async fn respond(name: &str, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    let (parts, body) = request.into_parts();
    let response = Response::builder().header("x-backend", name);
    let body = match parts.uri.path() {
        "/echo" => body.boxed(),
        "/hang" => std::future::pending().await,
        "/large" => full(vec![b'x'; 32 << 20]),
        "/grpc" => {
            let trailers = [("grpc-status".parse().unwrap(), "0".parse().unwrap())].into_iter().collect();
            body.with_trailers(std::future::ready(Some(Ok(trailers)))).boxed()
        }
        _ => {
            let headers: String =
                parts.headers.iter().map(|(name, value)| format!("<{name}: {}>\n", value.to_str().unwrap())).collect();
            let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            full(format!(
                "{} {} {:?}\n{headers}body={}",
                parts.method,
                parts.uri,
                parts.version,
                String::from_utf8_lossy(&body)
            ))
        }
    };
    Ok(response.body(body).unwrap())
}
