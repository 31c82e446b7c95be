//! Times the opening of a TCP stream to an adaptive backend, by the same rules as the kernel.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use remuda_load::kernel::{HEAD_BYTES, Opening, Segment};
use remuda_sys::clock::boot_ns;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::backend::Transport;
use crate::meter::{Meter, OpenRequest};

pub(crate) struct Timed<'a> {
    backend: &'a mut Transport,
    opening: Opening,
    /// `None` when the opening has ended.
    request: Option<OpenRequest<'a>>,
}

impl<'a> Timed<'a> {
    pub(crate) fn new(backend: &'a mut Transport, meter: &'a Meter) -> Timed<'a> {
        let request = meter.open_request();
        Timed { backend, opening: Opening::new(0, 0, request.began_ns), request: Some(request) }
    }

    /// Empty `data` ends that direction.
    fn note(&mut self, is_from_server: bool, data: &[u8]) {
        let Some(request) = &self.request else { return };
        let segment = Segment::new(is_from_server, data.len() as u32, if data.is_empty() { Segment::FIN } else { 0 });
        let progress =
            self.opening.follow(segment, boot_ns(), || data.first_chunk().copied().unwrap_or([0; HEAD_BYTES]));
        request.meter.add(progress.into());
        self.request.take_if(|_| progress.has_ended);
    }
}

impl AsyncRead for Timed<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = ready!(Pin::new(&mut *self.backend).poll_read(cx, buffer));
        self.note(true, &buffer.filled()[before..]);
        Poll::Ready(result)
    }
}

impl AsyncWrite for Timed<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut *self.backend).poll_write(cx, data))?;
        self.note(false, &data[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.backend).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.note(false, &[]);
        Pin::new(&mut *self.backend).poll_shutdown(cx)
    }
}
