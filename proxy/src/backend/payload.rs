//! The body of a response, from any source.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use hyper::body::{Body, Frame, Incoming};

use super::hold::{Held, too_large};
use super::http1::Exchange;
use super::http2::Lease;

pub(crate) enum Payload {
    /// Already in memory. It is empty once it has been read.
    Whole(Bytes),
    Http1(Box<Exchange>),
    Http2(Box<(Incoming, Lease)>),
    /// The start of a body with a size limit, and its rest.
    Limited(Box<(Held, Payload)>),
}

/// A response of the proxy itself. Its text is the name of its status.
pub(crate) fn plain(status: StatusCode) -> Response<Payload> {
    let mut response = Response::new(Payload::Whole(format!("{status}\n").into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

impl Payload {
    pub(crate) const fn empty() -> Payload {
        Payload::Whole(Bytes::new())
    }

    pub(crate) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match self {
            Payload::Whole(data) => Poll::Ready((!data.is_empty()).then(|| Ok(Frame::data(std::mem::take(data))))),
            Payload::Http2(stream) => Pin::new(&mut stream.0).poll_frame(cx).map_err(io::Error::other),
            Payload::Limited(limited) => {
                let (held, rest) = &mut **limited;
                if let Some(frame) = held.next_piece().or_else(|| held.trailers.take()) {
                    return Poll::Ready(Some(Ok(frame)));
                }
                let frame = if held.is_whole { None } else { ready!(rest.poll_frame(cx)).transpose()? };
                frame.iter().filter_map(Frame::data_ref).try_for_each(|data| held.count(data))?;
                Poll::Ready(frame.map(Ok))
            }
            Payload::Http1(exchange) => {
                let frame = ready!(exchange.poll_frame(cx));
                if exchange.remaining() == Some(0)
                    && let Payload::Http1(exchange) = std::mem::replace(self, Payload::empty())
                {
                    exchange.finish();
                }
                Poll::Ready(frame)
            }
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        match self {
            Payload::Whole(data) => data.is_empty(),
            Payload::Http1(_) | Payload::Limited(_) => false,
            Payload::Http2(stream) => stream.0.is_end_stream(),
        }
    }

    /// The bytes that remain, if that is known.
    pub(crate) fn length(&self) -> Option<u64> {
        match self {
            Payload::Whole(data) => Some(data.len() as u64),
            Payload::Http1(exchange) => exchange.remaining(),
            Payload::Http2(stream) => stream.0.size_hint().exact(),
            Payload::Limited(_) => None,
        }
    }

    /// Makes the body fail after `max_bytes`, with [`io::ErrorKind::FileTooLarge`]. If its length is unknown, up to
    /// `memory_bytes` are read now, so that it fails before the client has a status.
    pub(crate) async fn limit(&mut self, memory_bytes: u64, max_bytes: u64) -> io::Result<()> {
        if let Some(length) = self.length() {
            return if length > max_bytes { Err(too_large()) } else { Ok(()) };
        }
        let held = Held::read(|cx| self.poll_frame(cx), memory_bytes, Some(max_bytes)).await?;
        let rest = std::mem::replace(self, Payload::empty());
        let is_plain = held.is_whole && held.trailers.is_none();
        *self = if is_plain { Payload::Whole(held.data) } else { Payload::Limited(Box::new((held, rest))) };
        Ok(())
    }
}
