//! The body of a response on its way to the client.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use crate::backend::Payload;
use crate::exchange::Origin;
use crate::metrics::Reason;
use crate::middleware::Encoder;
use crate::record::Record;
use crate::streams::note_response_poll;

pub(crate) struct ResponseBody {
    pub payload: Payload,
    pub encoder: Option<Box<Encoder>>,
    pub record: Record,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let ResponseBody { payload, encoder, record } = self.get_mut();
        record.set_waiting(false);
        note_response_poll(false);
        let frame = ready!(match encoder {
            Some(encoder) => encoder.poll_frame(payload, cx),
            None => payload.poll_frame(cx),
        });
        if let Some(blocked) = record.original_client.and_then(|client| record.client.blocked(client)) {
            record.client.log_blocked(blocked);
            return Poll::Ready(Some(Err(io::ErrorKind::PermissionDenied.into())));
        }
        match &frame {
            Some(Ok(frame)) => {
                record.bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
                record.client.activity.count_frame();
                record.set_waiting(true);
                note_response_poll(true);
            }
            // hyper aborts the response, so the client cannot take it for complete.
            Some(Err(error)) => record.log_error(Reason::BackendFailed, &format!("the response broke off: {error}")),
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.encoder.is_none() && self.payload.has_ended()
    }

    fn size_hint(&self) -> SizeHint {
        self.payload.length().filter(|_| self.encoder.is_none()).map_or_else(SizeHint::new, SizeHint::with_exact)
    }
}
