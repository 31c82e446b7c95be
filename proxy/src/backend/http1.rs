//! One request and its response on an HTTP/1.1 connection.
//!
//! The client's task drives the exchange itself. hyper's client would add a task and two channels to every request.

use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, header};
use hyper::body::{Body, Frame};
use tokio::io::AsyncWrite;
use tokio::time::Sleep;

use super::pool::{self, Connection};
use super::transport::Transport;
use super::upload::Upload;
use super::wire::{self, Framing, Head};

/// The request body is not read further while this much waits for the backend.
const OUTPUT_MAX_BYTES: usize = 16 << 10;
/// After this, a backend is assumed to ignore `Expect: 100-continue`.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) enum Fault {
    /// The request body is broken or too slow.
    Client(io::Error),
    /// The connection failed before any response arrived.
    Unanswered(io::Error),
    Backend(io::Error),
}

pub(crate) struct Exchange {
    connection: Connection,
    /// The rest of the request body. It is sent while the response is read, because backends may answer early.
    upload: Option<Box<Upload>>,
    /// The bytes that the request body still owes, or `None` if it is chunked.
    owed: Option<u64>,
    /// Runs while the body waits for the backend's 100. The client gets its own 100 when the body is first read.
    awaited_continue: Option<Pin<Box<Sleep>>>,
    framing: Framing,
    is_reusable: bool,
}

impl Exchange {
    pub(super) fn new(
        mut connection: Connection,
        request: &http::request::Parts,
        upload: Option<Box<Upload>>,
    ) -> Exchange {
        let owed = upload.as_ref().map_or(Some(0), |upload| upload.size_hint().exact());
        connection.set_patient(owed.is_none_or(|owed| owed > OUTPUT_MAX_BYTES as u64));
        wire::write_head(&mut connection.output, request, owed);
        let expects_continue = upload.is_some() && request.headers.contains_key(header::EXPECT);
        let awaited_continue = expects_continue.then(|| Box::pin(tokio::time::sleep(CONTINUE_TIMEOUT)));
        Exchange { connection, upload, owed, awaited_continue, framing: Framing::END, is_reusable: true }
    }

    pub(super) async fn head(&mut self, method: &Method) -> Result<Head, Fault> {
        let mut interim = 0;
        let head = poll_fn(|cx| {
            self.send(cx).map_err(Fault::Client)?;
            loop {
                let is_unanswered = self.connection.input.is_empty() && interim == 0;
                let fault = if is_unanswered { Fault::Unanswered } else { Fault::Backend };
                if ready!(self.connection.poll_fill(cx)).map_err(fault)? == 0 {
                    return Poll::Ready(Err(fault(closed_early())));
                }
                let head = wire::read_final_head(&mut self.connection.input, method, &mut interim);
                if let Some(head) = head.map_err(Fault::Backend)? {
                    return Poll::Ready(Ok(head));
                }
                if interim > 0 && self.awaited_continue.take().is_some() {
                    self.send(cx).map_err(Fault::Client)?;
                }
            }
        })
        .await?;
        // The backend has refused the body. It may or may not wait for it, so the connection cannot be used again.
        if self.awaited_continue.take().is_some() && !head.status.is_success() {
            (self.upload, self.is_reusable) = (None, false);
        }
        self.framing = head.framing;
        self.is_reusable &= head.is_persistent;
        Ok(head)
    }

    /// Sends as much of the request as is possible now. Only the client can cause an error.
    fn send(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        loop {
            while self.connection.output.len() < OUTPUT_MAX_BYTES && self.encode_next(cx)? {}
            let connection = &mut *self.connection;
            if connection.output.is_empty() {
                // TLS may hold back a part. If this fails, reading decides the outcome.
                let _ = Pin::new(&mut connection.stream).poll_flush(cx);
                return Ok(());
            }
            match Pin::new(&mut connection.stream).poll_write(cx, &connection.output[connection.sent..]) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(count @ 1..)) => connection.sent += count,
                // The backend may have answered and closed, so reading decides the outcome.
                Poll::Ready(_) => {
                    (self.upload, self.is_reusable, connection.sent) = (None, false, connection.output.len())
                }
            }
            if connection.sent == connection.output.len() {
                connection.output.clear();
                connection.sent = 0;
            }
        }
    }

    /// Moves one piece of the request body to the output. Returns whether there was one.
    fn encode_next(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        let Some(upload) = &mut self.upload else { return Ok(false) };
        if self.awaited_continue.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_pending()) {
            return Ok(false);
        }
        self.awaited_continue = None;
        let Poll::Ready(frame) = Pin::new(&mut **upload).poll_frame(cx) else { return Ok(false) };
        let data = frame.transpose()?.and_then(|frame| frame.into_data().ok());
        let has_ended = data.is_none() || upload.is_end_stream();
        let (data, output) = (data.unwrap_or_default(), &mut self.connection.output);
        if let Some(owed) = &mut self.owed {
            let left = owed.checked_sub(data.len() as u64).filter(|left| *left == 0 || !has_ended);
            *owed = left.ok_or_else(|| wire::invalid("the request body does not have its stated length"))?;
            output.extend_from_slice(&data);
        } else {
            if !data.is_empty() {
                write!(output, "{:x}\r\n", data.len())?;
                output.extend_from_slice(&data);
                output.extend_from_slice(b"\r\n");
            }
            if has_ended {
                output.extend_from_slice(b"0\r\n\r\n");
            }
        }
        if has_ended {
            self.upload = None;
        }
        Ok(true)
    }

    /// The response body, if all of it has already arrived.
    pub(super) fn take_whole_body(&mut self) -> Option<Bytes> {
        let length = self.remaining().filter(|length| *length <= self.connection.input.len() as u64)?;
        self.framing = Framing::END;
        Some(self.connection.input.split_to(length as usize))
    }

    pub(super) fn remaining(&self) -> Option<u64> {
        if let Framing::Length(length) = self.framing { Some(length) } else { None }
    }

    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.send(cx)?;
        loop {
            let frame = self.framing.read(&mut self.connection.input)?;
            if frame.is_some() || self.framing == Framing::END {
                return Poll::Ready(frame.map(Ok));
            }
            if ready!(self.connection.poll_fill(cx))? == 0 {
                if self.framing != Framing::UntilClose {
                    return Poll::Ready(Some(Err(closed_early())));
                }
                self.framing = Framing::END;
            }
        }
    }

    /// Keeps the connection for another request if both messages are complete and nothing follows them.
    pub(super) fn finish(self) {
        let is_complete = self.framing == Framing::END && self.upload.is_none() && self.connection.output.is_empty();
        if self.is_reusable && is_complete && self.connection.input.is_empty() {
            pool::put(self.connection);
        }
    }

    /// The connection after a 101 response, and what the backend has already sent on it.
    pub(super) fn into_tunnel(mut self) -> (Transport, Bytes) {
        self.connection.set_patient(true);
        (self.connection.stream, self.connection.input)
    }
}

fn closed_early() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the backend closed the connection before the end of its response")
}
