//! HTTP/2 channels to the current server. A channel connects when it is used, and again after its connection broke.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use super::servers::Servers;
use super::tls;

/// How long one connection attempt may take, handshakes included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the server may take to answer a SYN. The kernel repeats a lost one after 1 s and then 2 s; a new attempt
/// after the first repetition keeps a host whose link is back from waiting for the second. The repetition is awaited
/// because the kernel does not report an ICMP error that arrives while `connect()` is still running.
const SYN_TIMEOUT: Duration = Duration::from_millis(1200);
/// A connection over which nothing comes back for interval + timeout is given up and made anew.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the TLS configuration for the next connection.
pub(super) type Tls = Arc<dyn Fn() -> anyhow::Result<rustls::ClientConfig> + Send + Sync>;

pub(super) fn endpoint(server: &str) -> anyhow::Result<Endpoint> {
    // The connector adds TLS. For an https URI, tonic would require a TLS configuration of its own.
    let endpoint = Endpoint::try_from(format!("http://{server}"))
        .with_context(|| format!("{server} is not a valid server address: expected ADDRESS:PORT"))?;
    Ok(endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true))
}

/// As [`endpoint`], for connections that must notice a silent server.
pub(super) fn pinging_endpoint(server: &str) -> anyhow::Result<Endpoint> {
    let endpoint = endpoint(server)?.http2_keep_alive_interval(PING_INTERVAL);
    Ok(endpoint.keep_alive_timeout(PING_TIMEOUT).keep_alive_while_idle(true))
}

/// The channel's connection is cut when another server is chosen, because a paused or isolated one never closes it.
pub(super) fn channel(endpoint: &Endpoint, servers: Arc<Servers>, is_back: Arc<Notify>, config: Tls) -> Channel {
    let connector = service_fn(move |_| {
        let (config, servers, is_back) = (config.clone(), servers.clone(), is_back.clone());
        async move {
            let config = config().map_err(|error| io::Error::other(format!("{error:#}")))?;
            let mut chosen = servers.chosen.subscribe();
            let server = servers.current();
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
            stream.set_nodelay(true)?;
            let stream = Replaceable { stream, replaced: Some(replaced) };
            let name = tls::server_name().map_err(io::Error::other)?;
            let stream = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
            Ok::<_, io::Error>(TokioIo::new(stream))
        }
    });
    endpoint.connect_with_connector_lazy(connector)
}

async fn dial(server: &str) -> io::Result<TcpStream> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, format!("cannot reach {server}"));
    tokio::time::timeout(SYN_TIMEOUT, super::dial::connect(server)).await.map_err(timed_out)?.map_err(explain)
}

pub(super) const ADDRESS_IN_POOL: &str = "this host's address lies in one of the fleet's pools, so the server cannot reply to it: \
    give the host an address outside the pools that `remuda env ls -o wide` lists";

/// Returns the cause of a failed connection to a server, if that is the error which its dataplane sends for an address in a pool.
pub fn address_in_pool(error: &io::Error) -> Option<&'static str> {
    (error.raw_os_error() == Some(nix::errno::Errno::ENONET as i32)).then_some(ADDRESS_IN_POOL)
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
