//! Limits the connections that have not shown valid credentials: how many one source has, and how long they may idle.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::Request;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::Source;
use super::slots::{Slot, Slots};

/// A quarter of all connections. It leaves room for 1,000 hosts that reconnect at once through one NAT.
const ANONYMOUS_PER_SOURCE_MAX: u32 = 2_048;
/// The same time as HTTP/1.1 has for the head of a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// For one request without credentials. Joins take longest, because they wait for each other.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);

/// The connections of one listener.
#[derive(Default)]
pub struct Connections {
    anonymous: Slots,
    hashing: RandomState,
}

impl Connections {
    /// None if the source has too many connections without credentials.
    pub fn accept(&self, source: Source) -> Option<Arc<Connection>> {
        let slot = self.anonymous.take(self.hashing.hash_one(source.network()), ANONYMOUS_PER_SOURCE_MAX)?;
        let progress = Progress { anonymous: Some(slot), requests: 0, active_at: Instant::now(), _stream: None };
        Some(Arc::new(Connection(Mutex::new(progress))))
    }
}

pub struct Connection(Mutex<Progress>);

struct Progress {
    /// None once the client has authenticated.
    anonymous: Option<Slot>,
    /// Requests that have no response yet.
    requests: u32,
    active_at: Instant,
    /// Counts an upgraded connection among the streams of its identity.
    _stream: Option<Slot>,
}

/// A request that has no response yet.
pub struct Pending {
    connection: Arc<Connection>,
    /// Whether a successful response proves that the client has credentials.
    needs_credentials: bool,
}

impl Connection {
    /// Exempts the connection from the limits.
    pub fn authenticate(&self) {
        self.lock().anonymous = None;
    }

    pub(super) fn hold(&self, slot: Slot) {
        self.lock()._stream = Some(slot);
    }

    pub fn begin(self: &Arc<Self>, request: &Request) -> Pending {
        let mut progress = self.lock();
        (progress.requests, progress.active_at) = (progress.requests + 1, Instant::now());
        let path = request.uri().path();
        let is_protected = ["/v1/", "/peer/"].iter().any(|prefix| path.starts_with(prefix));
        let needs_credentials = is_protected && !path.starts_with("/v1/login");
        Pending { connection: self.clone(), needs_credentials }
    }

    /// Completes when the connection should be closed, which is never after the client has authenticated.
    pub async fn idle(&self) {
        while let Some(deadline) = self.deadline() {
            let now = Instant::now();
            if deadline <= now {
                return;
            }
            // The end of a request brings the deadline forward.
            tokio::time::sleep_until(deadline.min(now + IDLE_TIMEOUT)).await;
        }
        std::future::pending().await
    }

    fn deadline(&self) -> Option<Instant> {
        let progress = self.lock();
        let timeout = if progress.requests > 0 { REQUEST_TIMEOUT } else { IDLE_TIMEOUT };
        progress.anonymous.as_ref().map(|_| progress.active_at + timeout)
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pending {
    pub fn finish(self, status: http::StatusCode) {
        if self.needs_credentials && (status.is_success() || status.is_informational()) {
            self.connection.authenticate();
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let mut progress = self.connection.lock();
        (progress.requests, progress.active_at) = (progress.requests - 1, Instant::now());
    }
}

/// A socket that keeps its [`Connection`] alive, also after an upgrade has taken it from the HTTP server.
pub struct Tracked(pub TcpStream, pub Arc<Connection>);

impl AsyncRead for Tracked {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Tracked {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod login_tests {
    use super::*;

    #[tokio::test]
    async fn only_anonymous_connections_count_against_their_source() {
        let (connections, source) = (Connections::default(), Source([192, 0, 2, 1].into()));
        let mut open: Vec<_> = std::iter::from_fn(|| connections.accept(source)).take(9_999).collect();
        assert_eq!(open.len(), ANONYMOUS_PER_SOURCE_MAX as usize);
        assert!(connections.accept(Source([192, 0, 2, 2].into())).is_some());
        open[0].authenticate();
        assert_eq!(open[0].deadline(), None);
        open.pop();
        assert_eq!([(); 3].map(|()| connections.accept(source)).map(|new| new.is_some()), [true, true, false]);
    }
}
