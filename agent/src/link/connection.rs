//! HTTP/2 channels to the current server. A channel connects when it is used, and again after its connection broke.

use std::io;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use nix::errno::Errno;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use super::servers::Servers;
use super::tls;

/// How long a single call waits for its connection, handshakes included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the process of a server may take for a handshake or a ping while its kernel acknowledges packets. It is
/// overloaded then, and a new connection would only add to its work.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a slow handshake has failed, so that hosts do not return together. It ends before a host is declared dead.
const BUSY_PAUSE_MS: RangeInclusive<u64> = 500..=3_000;
/// A connection ends if the server's kernel has not acknowledged a packet for this long (`TCP_USER_TIMEOUT`). When the
/// network is back, a new connection is faster than the retransmissions of the old one.
const UNACKNOWLEDGED_MAX_MS: u32 = 3_000;
/// How long the server may take to answer a SYN. The kernel repeats a lost one after 1 s and then 2 s; a new attempt
/// after the first repetition keeps a host whose link is back from waiting for the second. The repetition is awaited
/// because the kernel does not report an ICMP error that arrives while `connect()` is still running.
const SYN_TIMEOUT: Duration = Duration::from_millis(1200);
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the TLS configuration for the next connection.
pub(super) type Tls = Arc<dyn Fn() -> anyhow::Result<rustls::ClientConfig> + Send + Sync>;

/// The settings of a channel.
pub(super) struct Target {
    endpoint: Endpoint,
    is_pinging: bool,
}

impl Target {
    /// Limits the time of each call.
    pub(super) fn timeout(self, limit: Duration) -> Target {
        Target { endpoint: self.endpoint.timeout(limit), ..self }
    }
}

pub(super) fn endpoint(server: &str) -> anyhow::Result<Target> {
    // The connector adds TLS. For an https URI, tonic would require a TLS configuration of its own.
    let endpoint = Endpoint::try_from(format!("http://{server}"))
        .with_context(|| format!("{server} is not a valid server address: expected ADDRESS:PORT"))?;
    Ok(Target { endpoint: endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true), is_pinging: false })
}

/// As [`endpoint`], for connections that must notice a silent server.
pub(super) fn pinging_endpoint(server: &str) -> anyhow::Result<Target> {
    // The connector has shorter limits for each of its steps.
    let endpoint =
        endpoint(server)?.endpoint.connect_timeout(2 * BUSY_TIMEOUT).http2_keep_alive_interval(PING_INTERVAL);
    Ok(Target { endpoint: endpoint.keep_alive_timeout(BUSY_TIMEOUT).keep_alive_while_idle(true), is_pinging: true })
}

/// The channel's connection is cut when another server is chosen, because a paused or isolated one never closes it.
pub(super) fn channel(target: &Target, servers: Arc<Servers>, is_back: Arc<Notify>, config: Tls) -> Channel {
    let is_pinging = target.is_pinging;
    let connector = service_fn(move |_| {
        let (config, servers, is_back) = (config.clone(), servers.clone(), is_back.clone());
        async move {
            let mut chosen = servers.chosen.subscribe();
            let (server, mut chosen_meanwhile) = (servers.current(), chosen.clone());
            let mut replaced = async move {
                // Keeps the sender alive, so that only a change ends the wait.
                let _servers = servers;
                let _ = chosen.changed().await;
            }
            .boxed();
            let dialled = async {
                tokio::select! {
                    stream = dial(&server) => stream,
                    () = is_back.notified() => dial(&server).await,
                }
            };
            let stream = tokio::select! {
                stream = dialled => stream?,
                () = &mut replaced => return Err(leader_changed()),
            };
            let config = config().map_err(|error| io::Error::other(format!("{error:#}")))?;
            stream.set_nodelay(true)?;
            if is_pinging {
                notice_network_failure(&stream)?;
            }
            let (stream, began) = (Replaceable { stream, replaced: Some(replaced) }, Instant::now());
            let name = tls::server_name().map_err(io::Error::other)?;
            let handshake = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream);
            let timed_out =
                |_| io::Error::new(io::ErrorKind::TimedOut, format!("the server at {server} does not respond"));
            let stream = timeout(BUSY_TIMEOUT, handshake).await.map_err(timed_out).flatten();
            if stream.as_ref().is_err_and(|error| !is_network_failure(error)) && began.elapsed() > CONNECT_TIMEOUT {
                let pause = Duration::from_millis(rand::random_range(BUSY_PAUSE_MS));
                let _ = timeout(pause, chosen_meanwhile.changed()).await;
            }
            stream.map(TokioIo::new)
        }
    });
    target.endpoint.connect_with_connector_lazy(connector)
}

fn notice_network_failure(stream: &TcpStream) -> nix::Result<()> {
    setsockopt(stream, sockopt::TcpUserTimeout, &UNACKNOWLEDGED_MAX_MS)?;
    // During the handshake, no report or ping is sent that could remain unacknowledged.
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    setsockopt(stream, sockopt::TcpKeepIdle, &2)?;
    setsockopt(stream, sockopt::TcpKeepInterval, &1)
}

/// When the kernel gives up a connection, it reports the last ICMP error if there was one.
fn is_network_failure(error: &io::Error) -> bool {
    let causes = [Errno::ETIMEDOUT, Errno::EHOSTUNREACH, Errno::ENETUNREACH, Errno::ECONNREFUSED, Errno::EACCES];
    error.raw_os_error().is_some_and(|errno| causes.contains(&Errno::from_raw(errno)))
}

async fn dial(server: &str) -> io::Result<TcpStream> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, format!("cannot reach {server}"));
    timeout(SYN_TIMEOUT, super::dial::connect(server)).await.map_err(timed_out)?.map_err(explain)
}

pub(super) const ADDRESS_IN_POOL: &str = "this host's address lies in one of the fleet's pools, so the server cannot reply to it: \
    give the host an address outside the pools that `remuda env ls -o wide` lists";

/// Returns the cause of a failed connection to a server, if that is the error which its dataplane sends for an address in a pool.
pub fn address_in_pool(error: &io::Error) -> Option<&'static str> {
    (error.raw_os_error() == Some(Errno::ENONET as i32)).then_some(ADDRESS_IN_POOL)
}

fn explain(error: io::Error) -> io::Error {
    address_in_pool(&error).map_or(error, io::Error::other)
}

fn leader_changed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "another server has become the leader")
}

/// A connection that fails once `replaced` has resolved.
struct Replaceable {
    stream: TcpStream,
    replaced: Option<BoxFuture<'static, ()>>,
}

impl Replaceable {
    fn stream(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        self.replaced.take_if(|replaced| replaced.poll_unpin(context).is_ready());
        if self.replaced.is_some() { Ok(Pin::new(&mut self.stream)) } else { Err(leader_changed()) }
    }
}

impl AsyncRead for Replaceable {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream(context)?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Replaceable {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().stream(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().stream(context)?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}
