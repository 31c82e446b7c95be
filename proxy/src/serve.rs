//! Runs HTTP/1 or HTTP/2 on a client's connection, under its watchdog.

use std::error::Error;
use std::future::poll_fn;
use std::os::fd::RawFd;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, sleep, timeout};

use crate::activity::{Verdict, Watchdog};
use crate::batch::Batch;
use crate::handler::handle;
use crate::metrics::Reason;
use crate::options::HEAD_MAX_BYTES;
use crate::record::{Client, Record};
use crate::socket::{Socket, Stream};
use crate::streams::Streams;

/// What an HTTP/1 connection buffers in each direction.
const BUFFER_MAX_BYTES: usize = 128 << 10;
/// The headers of an HTTP/1 request, if the size limit has been raised.
const MANY_HEADERS: usize = 500;
const STREAMS_MAX: u32 = 128;
/// Request data that a client can send ahead, per HTTP/2 stream and per connection.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 1 << 20;
/// Closing with unread data sends a reset, which can destroy the last response. So input is discarded for this long.
const LINGER: Duration = Duration::from_secs(2);

/// `descriptor` is that of the TCP socket in `stream`.
pub(crate) async fn http1(stream: Box<dyn Stream>, descriptor: RawFd, client: Arc<Client>) {
    let socket = TokioIo::new(Socket::new(stream, client.clone(), true));
    let owner = client.clone();
    let service = service_fn(move |request| handle(Record::new(owner.clone()), request));
    let mut builder = http1::Builder::new();
    let head_bytes = client.shared().table().head_max_bytes();
    builder.max_header_size(head_bytes).max_buf_size(BUFFER_MAX_BYTES.max(head_bytes)).header_read_timeout(None);
    // hyper allocates for each request if it must allow more than its 100 headers.
    if head_bytes > HEAD_MAX_BYTES {
        builder.max_headers(MANY_HEADERS);
    }
    // Otherwise hyper reads during each request to see whether the client has left. That allocates a new buffer every
    // time, and costs 5% of the throughput. The watchdog looks instead.
    builder.half_close(true);
    let mut connection = builder.title_case_headers(true).serve_connection(socket, service).with_upgrades();
    let has_ended =
        watch(Pin::new(&mut connection), |connection| connection.graceful_shutdown(), &client, Some(descriptor)).await;
    if has_ended && let Some(mut socket) = connection.into_parts().map(|parts| parts.io.into_inner()) {
        let _ = timeout(LINGER, tokio::io::copy(&mut socket, &mut tokio::io::sink())).await;
    }
}

pub(crate) async fn http2(stream: Box<dyn Stream>, client: Arc<Client>) {
    let batch = Batch::new(Socket::new(stream, client.clone(), false));
    let owner = client.clone();
    // The record exists before the stream's task runs, so a stream that is reset at once still counts as cancelled.
    let service = service_fn(move |request| handle(Record::new(owner.clone()), request));
    let mut builder = http2::Builder::new(Streams(client.clone()));
    builder.max_concurrent_streams(STREAMS_MAX).max_pending_accept_reset_streams(STREAMS_MAX as usize);
    builder.initial_stream_window_size(STREAM_WINDOW_BYTES).initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    // Between the two limits, the handler rejects a request and logs it.
    builder.max_header_list_size(2 * client.shared().table().head_max_bytes() as u32).max_send_buf_size(64 << 10);
    let connection = pin!(builder.serve_connection(TokioIo::new(&batch), service));
    batch.drive(watch(connection, |connection| connection.graceful_shutdown(), &client, None)).await;
}

/// Drives a connection. Returns whether it ended in an orderly way. `http1` is its socket, unless it uses HTTP/2.
async fn watch<C>(mut connection: Pin<&mut C>, close: fn(Pin<&mut C>), client: &Client, http1: Option<RawFd>) -> bool
where
    C: Future<Output = hyper::Result<()>>,
{
    let (shared, activity) = (client.shared(), &client.activity);
    let (mut watchdog, period) = (Watchdog::default(), Watchdog::tick(&shared.limits));
    let mut tick = pin!(sleep(period));
    let mut is_registered = false;
    let outcome = poll_fn(|cx| {
        if activity.is_flooding() {
            return Poll::Ready(Err((Reason::Http2Flood, "too many cancelled requests")));
        }
        // The task's waker never changes, so a timer that has it needs no poll before it is due.
        while !is_registered || tick.is_elapsed() {
            is_registered = tick.as_mut().poll(cx).is_pending();
            if is_registered {
                break;
            }
            tick.as_mut().reset(Instant::now() + period);
            match watchdog.check(activity, &shared.current_limits(), shared.is_draining.load(Relaxed), http1.is_none())
            {
                Verdict::Continue if watchdog.awaits_backend() && http1.is_some_and(has_hung_up) => {
                    return Poll::Ready(Ok(None));
                }
                Verdict::Continue => {}
                Verdict::Close => close(connection.as_mut()),
                Verdict::Abort(reason, detail) => return Poll::Ready(Err((reason, detail))),
            }
        }
        connection.as_mut().poll(cx).map(|result| Ok(Some(result)))
    });
    match outcome.await {
        Ok(None) => false,
        Ok(Some(Ok(()))) => true,
        Ok(Some(Err(error))) => {
            if let Some(reason) = classify(&error) {
                let cause = error.source().map_or_else(String::new, |cause| format!(": {cause}"));
                client.log_error(reason, &format!("{error}{cause}"));
            }
            error.is_parse()
        }
        Err((reason, detail)) => {
            client.log_error(reason, detail);
            false
        }
    }
}

/// Whether the client has closed or reset the connection.
fn has_hung_up(descriptor: RawFd) -> bool {
    let mut watched = libc::pollfd { fd: descriptor, events: libc::POLLRDHUP, revents: 0 };
    // SAFETY: The pointer refers to one initialised `pollfd`.
    unsafe { libc::poll(&raw mut watched, 1, 0) > 0 }
}

/// `None` if the client has merely disconnected.
fn classify(error: &hyper::Error) -> Option<Reason> {
    if error.is_parse_too_large() {
        return Some(Reason::HeadersTooLarge);
    }
    if error.is_parse() {
        // hyper has no accessor for the kind of a header error.
        let text = error.to_string();
        let is_framing = text.contains("content-length") || text.contains("transfer-encoding");
        return Some(if is_framing { Reason::ConflictingLength } else { Reason::BadRequest });
    }
    match error.source()?.downcast_ref::<h2::Error>().filter(|error| error.is_library())?.reason()? {
        h2::Reason::NO_ERROR => None,
        h2::Reason::ENHANCE_YOUR_CALM => Some(Reason::Http2Flood),
        _ => Some(Reason::BadRequest),
    }
}
