//! The body of a request, with a minimum rate.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use remuda_sys::clock::boot_ns;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use super::hold::{Held, too_large};
use crate::blocks::{Blocks, NamedClients};

/// Each byte earns the client this much waiting time, which makes the minimum rate 200 bytes per second.
const CREDIT_PER_BYTE: Duration = Duration::from_millis(5);
/// How long the rest of an HTTP/2 body is discarded after an early response. Resetting the stream at once is legal, but
/// makes some clients discard the response.
const LINGER: Duration = Duration::from_secs(5);

/// Fails with [`io::ErrorKind::TimedOut`] if the client is too slow. Time spent waiting for the backend does not count.
/// Trailers are discarded, because backends may merge them with headers that the proxy vouches for.
#[derive(Default)]
pub(crate) struct Upload {
    body: Option<Incoming>,
    /// `None` for streams that may pause for any time.
    credit_max: Option<Duration>,
    credit: Duration,
    /// Runs while the client is awaited.
    deadline: Option<Pin<Box<Sleep>>>,
    /// What comes before `body`.
    held: Held,
    is_http2: bool,
    /// Present if a trusted proxy has named the client, because the kernel cannot drop its packets then.
    blocks: Option<(watch::Receiver<Blocks>, NamedClients)>,
    /// Gets a copy of the error, for a backend connection that does not pass it on.
    pub(super) failure: Option<Arc<OnceLock<io::Error>>>,
    /// Gets the time of each frame, in nanoseconds since boot, if the response is timed.
    pub(crate) last_frame_ns: Option<Arc<AtomicU64>>,
}

impl Upload {
    pub(crate) fn new(body: Incoming, timeout: Option<Duration>, is_http2: bool) -> Upload {
        Upload {
            body: Some(body),
            credit_max: timeout,
            credit: timeout.unwrap_or_default(),
            deadline: None,
            held: Held::default(),
            is_http2,
            blocks: None,
            failure: None,
            last_frame_ns: None,
        }
    }

    /// Makes it fail with [`io::ErrorKind::PermissionDenied`] at the first frame after one of `clients` is blocked.
    pub(crate) fn watch_blocks(&mut self, blocks: &watch::Sender<Blocks>, clients: NamedClients) {
        self.blocks = clients.iter().any(Option::is_some).then(|| (blocks.subscribe(), clients));
    }

    /// Reads up to `memory_bytes` now, unless the body is known to be longer. Makes it fail after `max_bytes`, with
    /// [`io::ErrorKind::FileTooLarge`].
    pub(crate) async fn hold(&mut self, memory_bytes: u64, max_bytes: Option<u64>) -> io::Result<()> {
        let known_bytes = self.size_hint().lower();
        if max_bytes.is_some_and(|max_bytes| known_bytes > max_bytes) {
            return Err(too_large());
        }
        // An earlier middleware may have held a part, and set a limit of its own.
        let earlier = self.held.allowed.map(|allowed| allowed + self.held.data.len() as u64);
        let max_bytes = max_bytes.into_iter().chain(earlier).min();
        if self.has_started() || known_bytes > memory_bytes {
            self.held.allowed = max_bytes.map(|max_bytes| max_bytes - self.held.data.len() as u64);
            return Ok(());
        }
        self.held = Held::read(|cx| self.poll_client(cx), memory_bytes, max_bytes).await?;
        if self.held.is_whole {
            self.body = None;
        }
        Ok(())
    }

    /// Whether [`Upload::hold`] has read from the client.
    pub(crate) fn has_started(&self) -> bool {
        self.held.is_whole || !self.held.data.is_empty()
    }

    fn check_blocks(&self) -> io::Result<()> {
        let is_blocked = self.blocks.as_ref().is_some_and(|(blocks, clients)| blocks.borrow().contains_any(clients));
        if is_blocked { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(()) }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if let Some(frame) = self.held.next_piece() {
            return Poll::Ready(Some(self.check_blocks().map(|()| frame)));
        }
        let frame = ready!(self.poll_client(cx)).transpose()?;
        self.last_frame_ns.iter().for_each(|time_ns| time_ns.store(boot_ns(), Relaxed));
        frame.iter().filter_map(Frame::data_ref).try_for_each(|data| self.held.count(data))?;
        Poll::Ready(frame.map(Ok))
    }

    fn poll_client(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(cx) else {
            if self.credit_max.is_none() {
                return Poll::Pending;
            }
            ready!(self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(self.credit))).as_mut().poll(cx));
            return Poll::Ready(Some(Err(io::Error::new(io::ErrorKind::TimedOut, "the request body is too slow"))));
        };
        if let Some(deadline) = self.deadline.take() {
            self.credit = deadline.deadline().saturating_duration_since(Instant::now());
        }
        let data = frame.transpose().map_err(io::Error::other)?.and_then(|frame| frame.into_data().ok());
        // A stream that ends without END_STREAM, or before its declared length, must not look complete to the backend.
        if data.is_none() && self.is_http2 && (body.size_hint().lower() > 0 || !body.is_end_stream()) {
            return Poll::Ready(Some(Err(io::Error::other("the request body is incomplete"))));
        }
        self.check_blocks()?;
        if let (Some(data), Some(credit_max)) = (&data, self.credit_max) {
            self.credit = credit_max.min(self.credit + CREDIT_PER_BYTE * data.len() as u32);
        }
        Poll::Ready(data.map(|data| Ok(Frame::data(data))))
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let frame = ready!(self.poll_next(cx));
        if let (Some(Err(error)), Some(failure)) = (&frame, &self.failure) {
            let _ = failure.set(io::Error::new(error.kind(), error.to_string()));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.held.data.is_empty() && self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let (mut hint, held_bytes) = (SizeHint::new(), self.held.data.len() as u64);
        match self.body.as_ref().map_or(Some(0), |body| body.size_hint().exact()) {
            Some(rest) => hint.set_exact(rest.saturating_add(held_bytes)),
            None => hint.set_lower(held_bytes),
        }
        hint
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let unread = self.body.take().filter(|body| self.is_http2 && !body.is_end_stream());
        if let Some(mut body) = unread
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let discarding =
                async move { while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {} };
            runtime.spawn(async move { tokio::time::timeout(LINGER, discarding).await });
        }
    }
}
