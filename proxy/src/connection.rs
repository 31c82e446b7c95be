//! The start of a client connection: detects the PROXY protocol, TLS and HTTP/2, and forwards stream routes.

use std::fmt;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use remuda_routes::{EntryPoint, Protocol, Request};
use rustls::ServerConfig;
use rustls::server::{Acceptor, ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::blocks::unless_blocked;
use crate::forward::failed;
use crate::log::Access;
use crate::metrics::Reason;
use crate::proxy_protocol::{self, Header};
use crate::record::{Client, Record};
use crate::relay::relay;
use crate::shared::{Admission, Shared};
use crate::socket::{Replay, Stream};
use crate::table::{Route, Table};
use crate::timed::Timed;
use crate::{backend, serve};

/// The content type of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;
const HTTP2_PREFACE: &[u8] = b"PRI ";
const HELLO_MAX_BYTES: usize = 32 << 10;
/// On a port that a `tcp` route shares with other protocols, a client that is silent for this long is taken to wait
/// for the server.
const SILENCE: Duration = Duration::from_secs(1);
const NOT_TCP: [Protocol; 4] = [Protocol::Http, Protocol::Https, Protocol::Tls, Protocol::Sni];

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

/// A connection whose protocol is not known yet.
struct Opening<'a> {
    stream: TcpStream,
    /// What has been read from it, apart from a PROXY protocol header.
    start: Vec<u8>,
    has_spoken: &'a mut bool,
}

/// The route of a stream.
struct Target {
    protocol: Protocol,
    host: String,
    route: Arc<Route>,
    position: usize,
}

impl Tls {
    pub(crate) fn new(shared: Arc<Shared>) -> Result<Tls, rustls::Error> {
        let builder = ServerConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
        let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
        let mut config = builder.with_cert_resolver(Arc::new(Resolver(shared)));
        config.ticketer = rustls::crypto::aws_lc_rs::Ticketer::new()?;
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

pub(crate) async fn run(stream: TcpStream, mut admission: Admission, port: u16, tls: Arc<Tls>) {
    let (limit, descriptor, mut has_spoken) = (admission.shared.limits.header_timeout, stream.as_raw_fd(), false);
    let opening = Opening { stream, start: Vec::new(), has_spoken: &mut has_spoken };
    // Boxed, so that an established connection does not keep the memory of a handshake.
    let opened = Box::pin(timeout(limit, opening.open(&mut admission, port, &tls))).await;
    let Opened { stream, protocol, is_http2, target } = match opened {
        Ok(Ok(opened)) => opened,
        Ok(Err(error)) => {
            let reason = match error.kind() {
                io::ErrorKind::InvalidData => Reason::TlsHandshake,
                io::ErrorKind::InvalidInput => Reason::BadRequest,
                io::ErrorKind::QuotaExceeded => Reason::TooManyConnections,
                _ => return,
            };
            return admission.shared.log.error(reason, admission.peer, &error.to_string());
        }
        Err(_) if has_spoken => {
            return admission.shared.log.error(Reason::SlowHeaders, admission.peer, "the handshake is too slow");
        }
        // Health checks and browsers open connections that they do not use.
        Err(_) => return,
    };
    let client = Client::new(admission, EntryPoint { port, protocol });
    match target {
        Some(target) => Box::pin(forward(stream, client, *target)).await,
        None if is_http2 => Box::pin(serve::http2(stream, client)).await,
        None => serve::http1(stream, descriptor, client).await,
    }
}

impl Opening<'_> {
    async fn open(mut self, admission: &mut Admission, port: u16, tls: &Tls) -> io::Result<Opened> {
        let table = admission.shared.table();
        if table.accepts_proxy_protocol(admission.peer) {
            self.read_proxy_header(admission).await?;
        }
        let request = |host| Request::bare(EntryPoint { port, protocol: Protocol::Tcp }, host, admission.peer);
        if table.serves(port, &[Protocol::Tcp])
            && let Some(position) = table.matcher.find_decoded(&request(""), b"/")
            && (!table.serves(port, &NOT_TCP) || !self.starts_with_tls().await?)
        {
            return Ok(self.without_tls(Protocol::Tcp, Target::new(&table, Protocol::Tcp, position, "")));
        }
        while self.start.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&self.start) {
            self.read_more().await?;
        }
        if self.start.first() != Some(&TLS_HANDSHAKE) {
            return Ok(self.without_tls(Protocol::Http, None));
        }
        let mut target = None;
        if table.serves(port, &[Protocol::Sni, Protocol::Tls]) {
            let (host, alpn) = self.read_hello().await?;
            let request = Request { host: &host, alpn: &alpn, ..request("") };
            let found = table.matcher.find_tls_stream(&request);
            target = found.and_then(|(protocol, position)| Target::new(&table, protocol, position, &host));
        }
        let protocol = target.as_ref().map_or(Protocol::Https, |target| target.protocol);
        if protocol == Protocol::Sni {
            return Ok(self.without_tls(protocol, target));
        }
        let stream = Replay { stream: self.stream, unread: self.start.into() };
        let stream = if protocol == Protocol::Tls { &tls.stream } else { &tls.http }.accept(stream).await?;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        Ok(Opened { stream: Box::new(stream), protocol, is_http2, target })
    }

    fn without_tls(self, protocol: Protocol, target: Option<Box<Target>>) -> Opened {
        let is_http2 = self.start.starts_with(HTTP2_PREFACE);
        let stream = Box::new(Replay { stream: self.stream, unread: self.start.into() });
        Opened { stream, protocol, is_http2, target }
    }

    async fn read_more(&mut self) -> io::Result<()> {
        self.stream.readable().await?;
        self.start.reserve(2048);
        if self.stream.read_buf(&mut self.start).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        *self.has_spoken = true;
        Ok(())
    }

    /// Waits for the first bytes in any case. Otherwise a late header would leave the client with the balancer's address.
    async fn read_proxy_header(&mut self, admission: &mut Admission) -> io::Result<()> {
        let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "the PROXY protocol header is not valid");
        loop {
            match proxy_protocol::parse(&self.start).ok_or_else(invalid)? {
                Header::Incomplete => self.read_more().await?,
                Header::Absent => return Ok(()),
                Header::Complete { length, client } => {
                    self.start.drain(..length);
                    *self.has_spoken = !self.start.is_empty();
                    let counted = client.map_or(Ok(()), |client| admission.transfer(client.to_canonical()));
                    return counted.map_err(|limit| io::Error::new(io::ErrorKind::QuotaExceeded, limit));
                }
            }
        }
    }

    async fn starts_with_tls(&mut self) -> io::Result<bool> {
        if self.start.is_empty() {
            timeout(SILENCE, self.read_more()).await.unwrap_or(Ok(()))?;
        }
        Ok(self.start.first() == Some(&TLS_HANDSHAKE))
    }

    /// Reads the whole ClientHello. Returns its server name, which can be empty, and its application protocols.
    async fn read_hello(&mut self) -> io::Result<(String, Vec<Vec<u8>>)> {
        let (mut acceptor, mut parsed) = (Acceptor::default(), 0);
        while parsed < HELLO_MAX_BYTES {
            if parsed == self.start.len() {
                self.read_more().await?;
            }
            parsed += acceptor.read_tls(&mut &self.start[parsed..])?;
            let accepted = acceptor.accept().map_err(|(error, _)| io::Error::new(io::ErrorKind::InvalidData, error))?;
            if let Some(accepted) = accepted {
                let hello = accepted.client_hello();
                let name = hello.server_name().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
                return Ok((name, hello.alpn().into_iter().flatten().map(<[u8]>::to_vec).collect()));
            }
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "the ClientHello is too large"))
    }
}

impl Target {
    fn new(table: &Table, protocol: Protocol, position: usize, host: &str) -> Option<Box<Target>> {
        let route = table.target(position)?.0.clone();
        Some(Box::new(Target { protocol, host: host.into(), route, position }))
    }
}

async fn forward(mut stream: Box<dyn Stream>, client: Arc<Client>, target: Target) {
    if let Some(blocked) = client.blocked(client.peer()) {
        return client.log_blocked(blocked);
    }
    let Target { protocol, host, route, position } = target;
    let access = Access { client: Some(client.peer()), protocol: protocol.as_str(), host, ..Access::default() };
    let access = client.shared().table().settings.access_log.then(|| Box::new(access));
    let mut record = Record::new(client);
    let is_admitted = route.stack.admits_stream(record.client.peer(), &mut record.permits);
    (record.route, record.position, record.access) = (Some(route), position, access);
    if !is_admitted {
        return;
    }
    let connected = Box::pin(backend::connect(|| record.upstream())).await;
    match connected {
        Ok((mut backend, address, meter)) => {
            record.backend = Some(address);
            let mut timed;
            let backend: &mut dyn Stream = match &meter {
                Some(meter) => {
                    timed = Box::new(Timed::new(&mut backend, meter));
                    &mut *timed
                }
                None => &mut backend,
            };
            let client = &record.client;
            let relayed = relay((&mut *stream, Bytes::new()), (backend, Bytes::new()));
            match unless_blocked(&client.shared().blocks, client.named(client.peer()), relayed).await {
                Some(bytes) => record.bytes = bytes,
                None => client.log_blocked(client.peer()),
            }
        }
        Err(failure) => drop(failed(&mut record, failure)),
    }
}
