//! A write buffer that sends the ready frames of an HTTP/2 connection together.
//!
//! h2 flushes after every DATA frame, which costs a TLS record, a system call and a packet for each small response.
//! Here its flushes do nothing. The connection's task flushes whenever it waits, so no frame waits for a later one.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

use crate::lock::lock;
use crate::socket::Stream;

/// One TLS record. A full DATA frame is larger, so it is not copied.
const BATCH_MAX_BYTES: usize = 16 << 10;

/// A reference to this is the stream for hyper. Only one task uses it, so the lock is never contended.
pub(crate) struct Batch<S>(Mutex<BufWriter<S>>);

impl<S: Stream> Batch<S> {
    pub(crate) fn new(stream: S) -> Batch<S> {
        Batch(Mutex::new(BufWriter::with_capacity(BATCH_MAX_BYTES, stream)))
    }

    /// Runs `connection` and sends what it writes, until it ends or sending fails.
    pub(crate) async fn drive(&self, connection: impl Future) {
        let mut connection = pin!(connection);
        poll_fn(|cx| {
            let polled = connection.as_mut().poll(cx);
            match Pin::new(&mut *lock(&self.0)).poll_flush(cx) {
                Poll::Ready(Err(_)) => Poll::Ready(()),
                _ => polled.map(drop),
            }
        })
        .await;
    }
}

impl<S: Stream> AsyncRead for &Batch<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_read(cx, buf)
    }
}

impl<S: Stream> AsyncWrite for &Batch<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *lock(&self.0)).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *lock(&self.0)).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Sends the buffered frames first.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod proxy_batch {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn frames_are_held_until_the_connection_waits_and_then_reach_a_slow_client() {
        let (stream, mut client) = duplex(3);
        let (batch, mut received) = (Batch::new(stream), [0; 8]);
        let connection = async {
            for frame in [b"head", b"data"] {
                (&batch).write_all(frame).await.unwrap();
                (&batch).flush().await.unwrap();
            }
            assert!(client.read_u8().now_or_never().is_none());
            client.read_exact(&mut received).await.unwrap();
        };
        batch.drive(connection).await;
        assert_eq!(&received, b"headdata");
    }

    #[tokio::test]
    async fn the_last_frames_are_sent_before_the_connection_closes() {
        let (stream, mut client) = duplex(3);
        let (batch, mut received) = (Batch::new(stream), Vec::new());
        let connection = async {
            (&batch).write_all(b"goaway").await.unwrap();
            (&batch).shutdown().await.unwrap();
        };
        tokio::join!(batch.drive(connection), client.read_to_end(&mut received)).1.unwrap();
        assert_eq!(received, b"goaway");
    }

    #[test]
    fn a_failed_send_ends_the_connection() {
        let batch = Batch::new(duplex(3).0);
        let connection = async {
            (&batch).write_all(b"data").await.unwrap();
            std::future::pending::<()>().await;
        };
        assert!(batch.drive(connection).now_or_never().is_some());
    }
}
