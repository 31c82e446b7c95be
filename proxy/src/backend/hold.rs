//! Reads the start of a body into memory, within one budget for the whole process.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::Frame;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The bytes of all held bodies. While it is used up, a body is streamed after its first piece.
static BUDGET: Semaphore = Semaphore::const_new(64 << 20);
/// So that a few bodies cannot use up the budget.
const BODY_MAX_BYTES: u64 = 16 << 20;
/// Held data is passed on in pieces, because receivers copy each piece.
const PIECE_BYTES: usize = 64 << 10;

/// The start of a body, and the limit for its rest.
#[derive(Default)]
pub(crate) struct Held {
    pub(super) data: Bytes,
    pub(super) trailers: Option<Frame<Bytes>>,
    /// The source has ended, and must not be polled again.
    pub(super) is_whole: bool,
    /// The bytes that may still follow `data`.
    pub(super) allowed: Option<u64>,
}

/// Returns its share of the budget when the last piece of it is dropped.
#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    permits: Vec<SemaphorePermit<'static>>,
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Buffer {
    /// Returns whether the budget covers the buffer. `data` is appended in any case.
    fn append(&mut self, data: &[u8]) -> bool {
        let (needed, mut is_covered) = (self.bytes.len() + data.len(), true);
        if needed > self.bytes.capacity() {
            let capacity = needed.next_power_of_two();
            let permit = BUDGET.try_acquire_many((capacity - self.bytes.capacity()) as u32).ok();
            is_covered = permit.is_some();
            self.permits.extend(permit);
            self.bytes.reserve_exact(if is_covered { capacity } else { needed } - self.bytes.len());
        }
        self.bytes.extend_from_slice(data);
        is_covered
    }
}

pub(super) fn too_large() -> io::Error {
    io::Error::new(io::ErrorKind::FileTooLarge, "the body exceeds the route's limit")
}

impl Held {
    /// Reads until the body ends or has more than `memory_bytes`. Fails with [`io::ErrorKind::FileTooLarge`] if it has
    /// more than `max_bytes`.
    pub(super) async fn read(
        mut poll_frame: impl FnMut(&mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>>,
        memory_bytes: u64,
        max_bytes: Option<u64>,
    ) -> io::Result<Held> {
        let (mut held, mut buffer) = (Held { allowed: max_bytes, ..Held::default() }, Buffer::default());
        let mut has_room = memory_bytes > 0;
        while has_room && !held.is_whole {
            match poll_fn(&mut poll_frame).await.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => {
                    held.count(&data)?;
                    has_room = buffer.append(&data) && buffer.bytes.len() as u64 <= memory_bytes.min(BODY_MAX_BYTES);
                }
                end => (held.trailers, held.is_whole) = (end.and_then(Result::err), true),
            }
        }
        Ok(Held { data: Bytes::from_owner(buffer), ..held })
    }

    /// Counts data that follows against the limit.
    pub(super) fn count(&mut self, data: &[u8]) -> io::Result<()> {
        if let Some(allowed) = &mut self.allowed {
            *allowed = allowed.checked_sub(data.len() as u64).ok_or_else(too_large)?;
        }
        Ok(())
    }

    pub(super) fn next_piece(&mut self) -> Option<Frame<Bytes>> {
        match self.data.len() {
            0 => None,
            1..=PIECE_BYTES => Some(Frame::data(std::mem::take(&mut self.data))),
            _ => Some(Frame::data(self.data.split_to(PIECE_BYTES))),
        }
    }
}

#[cfg(test)]
mod proxy_hold {
    use super::*;

    #[tokio::test]
    async fn endless_bodies_share_one_budget_and_return_it() {
        let piece = Bytes::from(vec![0; PIECE_BYTES]);
        let read = || Held::read(|_| Poll::Ready(Some(Ok(Frame::data(piece.clone())))), u64::MAX, None);
        let mut all = Vec::new();
        for _ in 0..10 {
            all.push(read().await.unwrap());
        }
        let bytes: usize = all.iter().map(|held| held.data.len()).sum();
        assert!(bytes <= (64 << 20) + 10 * PIECE_BYTES && all[9].data.len() == PIECE_BYTES, "{bytes}");
        drop(all);
        assert!(read().await.unwrap().data.len() as u64 > BODY_MAX_BYTES);
    }
}
