//! The start of a client connection: detects TLS and HTTP/2, and forwards the streams of `tls` and `sni` routes.

use std::fmt;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::Arc;

use remuda_routes::{EntryPoint, Protocol, Request};
use rustls::ServerConfig;
use rustls::server::{Acceptor, ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::log::Access;
use crate::metrics::Reason;
use crate::record::{Client, Record};
use crate::shared::{Admission, Shared};
use crate::socket::{Replay, Stream};
use crate::table::Route;
use crate::upstream::Upstream;
use crate::{backend, handler, serve};

/// The content type of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;
const HTTP2_PREFACE: &[u8] = b"PRI ";
const HELLO_MAX_BYTES: usize = 32 << 10;

pub(crate) struct Tls {
    http: TlsAcceptor,
    /// Negotiates no application protocol, because the backend's is unknown.
    stream: TlsAcceptor,
}

struct Resolver(Arc<Shared>);

/// A connection whose protocol is known.
struct Opened {
    stream: Box<dyn Stream>,
    protocol: Protocol,
    is_http2: bool,
    target: Option<Box<Target>>,
}

/// The route of a stream.
struct Target {
    protocol: Protocol,
    host: String,
    route: Arc<Route>,
    upstream: Option<Arc<Upstream>>,
}

impl Tls {
    pub(crate) fn new(shared: Arc<Shared>) -> Result<Tls, rustls::Error> {
        let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
        let mut config = builder.with_cert_resolver(Arc::new(Resolver(shared)));
        config.ticketer = rustls::crypto::ring::Ticketer::new()?;
        let stream = Arc::new(config.clone()).into();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Ok(Tls { http: Arc::new(config).into(), stream })
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.table().certificates.find(hello.server_name())
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}

pub(crate) async fn run(stream: TcpStream, admission: Admission, port: u16, tls: Arc<Tls>) {
    let (shared, descriptor, mut has_spoken) = (&admission.shared, stream.as_raw_fd(), false);
    // Boxed, so that an established connection does not keep the memory of a handshake.
    let opening =
        Box::pin(timeout(shared.limits.header_timeout, open(stream, &admission, port, &tls, &mut has_spoken)));
    let Opened { stream, protocol, is_http2, target } = match opening.await {
        Ok(Ok(opened)) => opened,
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            return shared.log.error(Reason::TlsHandshake, admission.peer, &error.to_string());
        }
        Err(_) if has_spoken => {
            return shared.log.error(Reason::SlowHeaders, admission.peer, "the handshake is too slow");
        }
        // Health checks and browsers open connections that they do not use.
        _ => return,
    };
    let client = Client::new(admission, EntryPoint { port, protocol });
    match target {
        Some(target) => Box::pin(forward(stream, client, *target)).await,
        None if is_http2 => Box::pin(serve::http2(stream, client)).await,
        None => serve::http1(stream, descriptor, client).await,
    }
}

async fn open(
    mut stream: TcpStream,
    admission: &Admission,
    port: u16,
    tls: &Tls,
    has_spoken: &mut bool,
) -> io::Result<Opened> {
    let mut start = Vec::new();
    while start.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&start) {
        read_more(&mut stream, &mut start).await?;
        *has_spoken = true;
    }
    if start.first() != Some(&TLS_HANDSHAKE) {
        let is_http2 = start.starts_with(HTTP2_PREFACE);
        let stream = Box::new(Replay { stream, unread: start.into() });
        return Ok(Opened { stream, protocol: Protocol::Http, is_http2, target: None });
    }
    let mut target = None;
    if admission.shared.table().stream_ports.contains_key(&port) {
        target = find_target(admission, port, server_name(&mut stream, &mut start).await?);
    }
    let protocol = target.as_ref().map_or(Protocol::Https, |target| target.protocol);
    let stream = Replay { stream, unread: start.into() };
    if protocol == Protocol::Sni {
        return Ok(Opened { stream: Box::new(stream), protocol, is_http2: false, target });
    }
    let stream = if protocol == Protocol::Tls { &tls.stream } else { &tls.http }.accept(stream).await?;
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    Ok(Opened { stream: Box::new(stream), protocol, is_http2, target })
}

async fn read_more(stream: &mut TcpStream, start: &mut Vec<u8>) -> io::Result<()> {
    stream.readable().await?;
    start.reserve(2048);
    if stream.read_buf(start).await? == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}

/// Reads the whole ClientHello into `start`. The name is empty if the client sent none.
async fn server_name(stream: &mut TcpStream, start: &mut Vec<u8>) -> io::Result<String> {
    let (mut acceptor, mut parsed) = (Acceptor::default(), 0);
    while parsed < HELLO_MAX_BYTES {
        if parsed == start.len() {
            read_more(stream, start).await?;
        }
        parsed += acceptor.read_tls(&mut &start[parsed..])?;
        if let Some(accepted) =
            acceptor.accept().map_err(|(error, _)| io::Error::new(io::ErrorKind::InvalidData, error))?
        {
            return Ok(accepted
                .client_hello()
                .server_name()
                .unwrap_or_default()
                .trim_end_matches('.')
                .to_ascii_lowercase());
        }
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "the ClientHello is too large"))
}

fn find_target(admission: &Admission, port: u16, host: String) -> Option<Box<Target>> {
    let table = admission.shared.table();
    let request = Request::bare(EntryPoint { port, protocol: Protocol::Https }, &host, admission.peer);
    let (protocol, position) = table.matcher.find_tls_stream(&request)?;
    let (route, upstream) = table.target(position)?.clone();
    Some(Box::new(Target { protocol, host, route, upstream }))
}

async fn forward(mut stream: Box<dyn Stream>, client: Arc<Client>, target: Target) {
    let Target { protocol, host, route, upstream } = target;
    let access = Access { client: Some(client.peer()), protocol: protocol.as_str(), host, ..Access::default() };
    let access = client.shared().table().settings.access_log.then(|| Box::new(access));
    let mut record = Record::new(client);
    (record.route, record.access) = (Some(route), access);
    let connected = match &upstream {
        Some(upstream) => backend::connect(upstream).await,
        None => Err(backend::Failure::NoBackend),
    };
    match connected {
        Ok((mut backend, address)) => {
            record.backend = Some(address);
            record.bytes = tokio::io::copy_bidirectional(&mut stream, &mut backend).await.map_or(0, |(_, bytes)| bytes);
        }
        Err(failure) => drop(handler::failed(&mut record, failure)),
    }
}
