//! A client's connection as a byte stream, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::record::Client;
use crate::scan::Scan;

/// For a small response, one copy and `send` cost less than `writev`.
const COALESCE_MAX_BYTES: usize = 2048;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A TCP stream that first returns bytes which were already read from it.
pub(crate) struct Replay {
    pub stream: TcpStream,
    pub unread: Bytes,
}

/// The stream that hyper serves. It reports to the connection's activity, and keeps the connection counted.
pub(crate) struct Socket {
    stream: Box<dyn Stream>,
    client: Arc<Client>,
    /// `None` unless the connection speaks HTTP/1.
    scan: Option<Scan>,
    /// Bytes that the scan has changed, and that have not been returned yet.
    encoded: Bytes,
}

/// Moves as much of `unread` to `buf` as fits.
fn replay(unread: &mut Bytes, buf: &mut ReadBuf<'_>) {
    let count = buf.remaining().min(unread.len());
    buf.put_slice(&unread[..count]);
    // An empty slice must not keep the buffer allocated.
    *unread = if count == unread.len() { Bytes::new() } else { unread.slice(count..) };
}

impl Socket {
    pub(crate) fn new(stream: Box<dyn Stream>, client: Arc<Client>, is_http1: bool) -> Socket {
        Socket { stream, client, scan: is_http1.then(Scan::default), encoded: Bytes::new() }
    }

    /// For a connection that has switched to another protocol.
    pub(crate) fn stop_scanning(&mut self) {
        self.scan = None;
    }

    /// Returns the bytes that replace `bytes`, if any.
    fn observe(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (scan, activity) = (self.scan.as_mut()?, &self.client.activity);
        if activity.expects_head.load(Relaxed) {
            activity.expects_head.store(false, Relaxed);
            activity.has_partial_head.store(true, Relaxed);
            scan.may_be_upgraded = false;
        }
        let encoded = scan.advance(bytes);
        activity.has_conflicting_length.store(scan.has_conflict, Relaxed);
        encoded
    }

    fn note_write(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        // In HTTP/2, a client could keep a connection alive with the replies to its pings.
        if self.scan.is_some() && result.is_ready() {
            self.client.activity.advance();
        }
        result
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.encoded.is_empty() {
            let before = buf.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            let read = Some(&buf.filled()[before..]).filter(|read| !read.is_empty());
            let Some(encoded) = read.and_then(|read| self.observe(read)) else { return Poll::Ready(Ok(())) };
            buf.set_filled(before);
            self.encoded = encoded.into();
        }
        replay(&mut self.encoded, buf);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.note_write(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.note_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl AsyncRead for Replay {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        replay(&mut self.unread, buf);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Replay {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [buf] = bufs {
            return self.poll_write(cx, buf);
        }
        if bufs.iter().map(|buf| buf.len()).sum::<usize>() > COALESCE_MAX_BYTES {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        }
        let mut storage = [const { std::mem::MaybeUninit::uninit() }; COALESCE_MAX_BYTES];
        let mut joined = ReadBuf::uninit(&mut storage);
        bufs.iter().for_each(|buf| joined.put_slice(buf));
        self.poll_write(cx, joined.filled())
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
