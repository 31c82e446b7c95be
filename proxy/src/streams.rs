//! Runs the streams of an HTTP/2 connection, and resets each one whose response the client has stopped reading.
//!
//! hyper does not poll a response while the client leaves no room for it. So the stream's task has the timer.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Poll, ready};

use tokio::time::{Instant, Sleep, sleep};

use crate::metrics::Reason;
use crate::record::Client;

thread_local! {
    /// Set if the task that is being polled has polled its response: whether it got data that it must now send.
    static HAS_DATA: Cell<Option<bool>> = const { Cell::new(None) };
}

pub(crate) fn note_response_poll(has_data: bool) {
    HAS_DATA.set(Some(has_data));
}

#[derive(Clone)]
pub(crate) struct Streams(pub Arc<Client>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Streams {
    fn execute(&self, stream: F) {
        let (client, mut stream) = (self.0.clone(), Box::pin(stream));
        // The timer, and the connection's count of frames when it was set.
        let mut stall: Option<(Pin<Box<Sleep>>, u32)> = None;
        tokio::spawn(poll_fn(move |cx| {
            HAS_DATA.set(None);
            if stream.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            let (limit, frames) = (client.shared().limits.stall_timeout, client.activity.frames.load(Relaxed));
            match HAS_DATA.get() {
                Some(false) => stall = None,
                Some(true) => stall = Some((Box::pin(sleep(limit)), frames)),
                None => {}
            }
            let Some((timer, seen)) = &mut stall else { return Poll::Pending };
            // A client that reads other responses is alive, and may come back to this one.
            loop {
                ready!(timer.as_mut().poll(cx));
                if std::mem::replace(seen, frames) == frames {
                    client.log_error(Reason::SlowReader, "the client stopped reading a response");
                    return Poll::Ready(());
                }
                timer.as_mut().reset(Instant::now() + limit);
            }
        }));
    }
}
