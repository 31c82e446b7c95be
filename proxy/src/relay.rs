//! Copies bytes both ways between a client and a backend. An idle stream holds no buffer.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::ReadBuf;

use crate::socket::Stream;

const READ_BYTES: usize = 64 << 10;

thread_local! {
    /// Data is written on within the poll that read it, so all streams of a worker can share this.
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES].into());
}

#[derive(Default)]
struct Direction {
    /// What the receiver has not yet accepted.
    unsent: Bytes,
    bytes: u64,
    needs_flush: bool,
    has_ended: bool,
    is_closed: bool,
}

/// Runs until both sides have closed or one has failed, and returns the bytes sent to the client. Each side comes with
/// the bytes that were already read from it.
pub(crate) fn relay<'a>(
    (client, from_client): (&'a mut dyn Stream, Bytes),
    (backend, from_backend): (&'a mut dyn Stream, Bytes),
) -> impl Future<Output = u64> + 'a {
    // A copy, because even an empty slice keeps the whole read buffer allocated.
    let start = |unsent: Bytes| Direction { unsent: Bytes::copy_from_slice(&unsent), ..Direction::default() };
    let (mut up, mut down) = (start(from_client), start(from_backend));
    poll_fn(move |cx| match (up.poll(cx, client, backend), down.poll(cx, backend, client)) {
        // Either side may end a stream with a reset.
        (Poll::Ready(Err(_)), _) | (_, Poll::Ready(Err(_))) | (Poll::Ready(_), Poll::Ready(_)) => {
            Poll::Ready(down.bytes)
        }
        _ => Poll::Pending,
    })
}

impl Direction {
    fn poll(&mut self, cx: &mut Context<'_>, from: &mut dyn Stream, to: &mut dyn Stream) -> Poll<io::Result<()>> {
        while !self.has_ended {
            while !self.unsent.is_empty() {
                let count = ready!(Pin::new(&mut *to).poll_write(cx, &self.unsent))?;
                self.note_written(count)?;
                self.unsent.advance(count);
            }
            self.unsent = Bytes::new();
            if SCRATCH.with_borrow_mut(|scratch| self.pass_on(cx, scratch, from, to))?.is_pending() {
                if self.needs_flush {
                    ready!(Pin::new(&mut *to).poll_flush(cx))?;
                    self.needs_flush = false;
                }
                return Poll::Pending;
            }
        }
        if !self.is_closed {
            ready!(Pin::new(to).poll_shutdown(cx))?;
            self.is_closed = true;
        }
        Poll::Ready(Ok(()))
    }

    /// Reads once, and keeps what one write does not take.
    fn pass_on(
        &mut self,
        cx: &mut Context<'_>,
        scratch: &mut [u8],
        from: &mut dyn Stream,
        to: &mut dyn Stream,
    ) -> Poll<io::Result<()>> {
        let mut buffer = ReadBuf::new(scratch);
        match ready!(Pin::new(from).poll_read(cx, &mut buffer)) {
            // A TLS peer has closed without an alert. What it sent before must still be delivered.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            other => other?,
        }
        let mut data = buffer.filled();
        self.has_ended = data.is_empty();
        if !self.has_ended
            && let Poll::Ready(count) = Pin::new(to).poll_write(cx, data)?
        {
            self.note_written(count)?;
            data = &data[count..];
        }
        self.unsent = Bytes::copy_from_slice(data);
        Poll::Ready(Ok(()))
    }

    fn note_written(&mut self, count: usize) -> io::Result<()> {
        (self.bytes, self.needs_flush) = (self.bytes + count as u64, true);
        if count == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(()) }
    }
}
