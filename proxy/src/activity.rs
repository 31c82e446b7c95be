//! Detects idle and slow connections without a timer per request.
//!
//! Requests only change counters. Each connection's [`Watchdog`] looks at them once per tick.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use crate::metrics::Reason;
use crate::options::Limits;

/// While draining, a connection closes after this long without a request. A busy client is not cut off in the instant
/// between two requests: it gets `Connection: close` with its next response.
const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Cancelled HTTP/2 requests that one connection may accumulate. A browser that leaves a page cancels at most
/// all of its open streams.
const CANCELLATIONS_MAX: u32 = 512;
const CANCELLATIONS_FORGIVEN_PER_TICK: u32 = 128;

/// The tasks of one connection all run on one thread, so these atomics are never contended.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    pub open_requests: AtomicU32,
    /// Changes whenever a request ends or response data moves.
    pub progress: AtomicU32,
    /// Changes whenever a response hands over data.
    pub frames: AtomicU32,
    /// Responses that have data which the client has not yet made room for.
    pub waiting_responses: AtomicU32,
    pub cancellations: AtomicU32,
    /// HTTP/1: the next bytes from the client start a request.
    pub expects_head: AtomicBool,
    /// HTTP/1: a part of a request head has arrived.
    pub has_partial_head: AtomicBool,
    /// HTTP/1: a request head has had both `Content-Length` and `Transfer-Encoding`.
    pub has_conflicting_length: AtomicBool,
}

impl Activity {
    pub(crate) fn advance(&self) {
        self.progress.store(self.progress.load(Relaxed).wrapping_add(1), Relaxed);
    }

    pub(crate) fn count_frame(&self) {
        self.frames.store(self.frames.load(Relaxed).wrapping_add(1), Relaxed);
        self.advance();
    }

    pub(crate) fn is_flooding(&self) -> bool {
        self.cancellations.load(Relaxed) > CANCELLATIONS_MAX
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Continue,
    /// Finish what is under way, and then close.
    Close,
    Abort(Reason, &'static str),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    ReadingHead,
    Busy,
    WaitingForReader,
}

#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    seen: (Phase, u32),
    /// How long `seen` has been the same.
    unchanged: Duration,
    /// The same, since the verdict [`Verdict::Close`].
    closing: Option<Duration>,
}

impl Watchdog {
    /// Timeouts take effect up to two ticks late.
    pub(crate) fn tick(limits: &Limits) -> Duration {
        Duration::from_secs(1).min(limits.header_timeout / 4)
    }

    /// Whether a request has waited for its backend for a whole tick.
    pub(crate) fn awaits_backend(&self) -> bool {
        self.seen.0 == Phase::Busy && !self.unchanged.is_zero()
    }

    pub(crate) fn check(&mut self, activity: &Activity, limits: &Limits, is_draining: bool, is_http2: bool) -> Verdict {
        let cancellations = activity.cancellations.load(Relaxed);
        activity.cancellations.store(cancellations.saturating_sub(CANCELLATIONS_FORGIVEN_PER_TICK), Relaxed);
        let phase = match activity.open_requests.load(Relaxed) {
            0 if activity.has_partial_head.load(Relaxed) => Phase::ReadingHead,
            0 => Phase::Idle,
            _ if activity.waiting_responses.load(Relaxed) > 0 => Phase::WaitingForReader,
            _ => Phase::Busy,
        };
        let now = (phase, activity.progress.load(Relaxed));
        let is_unchanged = std::mem::replace(&mut self.seen, now) == now;
        for waited in [&mut self.unchanged].into_iter().chain(&mut self.closing) {
            *waited = if is_unchanged { *waited + Watchdog::tick(limits) } else { Duration::ZERO };
        }
        let idle_timeout = if is_draining { DRAIN_IDLE_TIMEOUT } else { limits.idle_timeout };
        let is_idle = phase == Phase::Idle && self.unchanged >= idle_timeout;
        match phase {
            Phase::ReadingHead if self.unchanged >= limits.header_timeout => {
                Verdict::Abort(Reason::SlowHeaders, "the request head did not arrive in time")
            }
            // In HTTP/2, only the stream is reset.
            Phase::WaitingForReader if !is_http2 && self.unchanged >= limits.stall_timeout => {
                Verdict::Abort(Reason::SlowReader, "the client stopped reading a response")
            }
            Phase::Idle if self.closing.is_some_and(|closing| closing >= limits.stall_timeout) => {
                Verdict::Abort(Reason::SlowReader, "the client did not let the connection close")
            }
            // GOAWAY loses no request, so HTTP/2 need not wait for a pause.
            _ if self.closing.is_none() && (is_idle || (is_draining && is_http2)) => {
                self.closing = Some(Duration::ZERO);
                Verdict::Close
            }
            _ => Verdict::Continue,
        }
    }
}
