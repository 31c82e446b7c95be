//! Wrappers for the bodies of requests and responses.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};

use super::grpc_method;
use super::slots::Slot;

/// A client stops its upload well within this time after it has received an error.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes sure that a client receives a response that is sent before its upload is complete.
///
/// Dropping the body would reset the HTTP/2 stream or the HTTP/1 connection, and some clients, curl among them, then
/// discard the response.
pub fn drained(request: Request) -> Request {
    if request.body().is_end_stream() || grpc_method(request.uri().path()).is_some() {
        return request;
    }
    request.map(|body| Body::new(Wrapped { body, needs_draining: true, _slot: None }))
}

/// A body that keeps `slot` for as long as it exists.
pub(super) fn holding(body: Body, slot: Slot) -> Body {
    Body::new(Wrapped { body, needs_draining: false, _slot: Some(slot) })
}

struct Wrapped {
    body: Body,
    needs_draining: bool,
    _slot: Option<Slot>,
}

impl HttpBody for Wrapped {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.needs_draining &= matches!(frame, Some(Ok(_)));
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Wrapped {
    fn drop(&mut self) {
        if self.needs_draining
            && !self.body.is_end_stream()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut body = std::mem::take(&mut self.body);
            runtime.spawn(async move {
                let discard = async { while let Some(Ok(_)) = body.frame().await {} };
                // After the timeout, the stream or connection is reset after all.
                let _ = tokio::time::timeout(DRAIN_TIMEOUT, discard).await;
            });
        }
    }
}
