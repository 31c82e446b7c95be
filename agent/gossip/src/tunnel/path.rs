//! The probe schedule and result for one peer. Pure.
//!
//! Time is the sum of the planned waits between rounds, not the time on a clock. An agent that is paused or starved
//! therefore sends every round before it reports a failure.

use std::time::Duration;

use remuda_api::tunnel::PathState;

/// IP packet size of a small probe.
pub const SMALL_BYTES: u16 = 64;

/// Time between rounds on a path whose result is known.
const IDLE_WAIT: Duration = Duration::from_secs(1);
/// Time between rounds that follow an unanswered one. Five seconds then hold more than 30 probes.
const RETRY_WAIT: Duration = Duration::from_millis(250);
/// Time between the rounds of an MTU search. Large packets are being lost meanwhile.
const SEARCH_WAIT: Duration = Duration::from_millis(100);
/// A search ends without a result if nothing is answered for this long.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);
/// A narrow path is measured again after this time.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// Rounds in which the largest known size must pass while all larger ones fail. Random loss has no such sharp limit.
const CONFIRMATIONS: u32 = 6;
/// Full-size probes in each round of a search. One reply ends the search.
const FULL_PROBES: usize = 3;

/// The probes to send now, and the time until the next round.
#[derive(Debug, PartialEq, Eq)]
pub struct Round {
    pub sizes_bytes: Vec<u16>,
    pub wait: Duration,
}

/// What arrived since the current round was sent.
#[derive(Default)]
struct Received {
    has_reply: bool,
    has_full_reply: bool,
    has_confirmation: bool,
    has_request: bool,
}

struct Search {
    largest_bytes: u16,
    confirmations: u32,
}

pub struct Path {
    full_bytes: u16,
    timeout: Duration,
    state: PathState,
    mtu_bytes: u16,
    received: Received,
    wait: Duration,
    without_reply: Duration,
    without_packet: Duration,
    since_search: Duration,
    search: Option<Search>,
}

impl Path {
    /// `full_bytes` is the MTU of containers. The path fails if nothing arrives for `timeout`.
    pub fn new(full_bytes: u16, timeout: Duration) -> Path {
        Path {
            full_bytes,
            timeout,
            state: PathState::Pending,
            mtu_bytes: 0,
            received: Received::default(),
            wait: Duration::ZERO,
            without_reply: Duration::ZERO,
            without_packet: Duration::ZERO,
            since_search: Duration::ZERO,
            search: None,
        }
    }

    pub fn state(&self) -> PathState {
        self.state
    }

    /// The largest overlay packet that passes, if it is known.
    pub fn mtu_bytes(&self) -> Option<u16> {
        matches!(self.state, PathState::Works | PathState::Narrow).then_some(self.mtu_bytes)
    }

    /// Whether replies have been missing for long enough to start looking for the cause.
    pub fn is_failing(&self) -> bool {
        self.without_reply >= self.timeout / 4
    }

    /// Discards the result, because this host could not send a probe. That is no evidence about the path.
    pub fn reset(&mut self) {
        *self = Path::new(self.full_bytes, self.timeout);
    }

    /// Records the reply to a probe of this size.
    pub fn on_reply(&mut self, size_bytes: u16) {
        self.received.has_reply = true;
        (self.without_reply, self.without_packet) = (Duration::ZERO, Duration::ZERO);
        if matches!(self.state, PathState::Silent | PathState::Unanswered) {
            self.state = PathState::Pending;
        }
        if size_bytes >= self.full_bytes {
            self.received.has_full_reply = true;
            (self.state, self.mtu_bytes, self.search) = (PathState::Works, self.full_bytes, None);
        } else if let Some(search) = &mut self.search {
            if size_bytes > search.largest_bytes {
                *search = Search { largest_bytes: size_bytes, confirmations: 0 };
                self.received.has_confirmation = false;
            } else if size_bytes == search.largest_bytes {
                self.received.has_confirmation = true;
            }
        }
    }

    /// Records a probe that the peer sent to this host.
    pub fn on_request(&mut self) {
        self.received.has_request = true;
    }

    /// Evaluates the round that has ended and plans the next one.
    pub fn next_round(&mut self) -> Round {
        let received = std::mem::take(&mut self.received);
        self.since_search += self.wait;
        if received.has_reply {
            self.advance_search(&received);
        } else {
            self.count_miss(&received);
        }
        let has_result = match self.state {
            PathState::Works | PathState::Narrow => received.has_reply,
            PathState::Unanswered | PathState::Silent => true,
            PathState::Pending => false,
        };
        let round = match &self.search {
            Some(search) => Round { sizes_bytes: self.ladder(search.largest_bytes), wait: SEARCH_WAIT },
            None => Round {
                sizes_bytes: vec![SMALL_BYTES, self.full_bytes],
                wait: if has_result { IDLE_WAIT } else { RETRY_WAIT },
            },
        };
        self.wait = round.wait;
        round
    }

    fn count_miss(&mut self, received: &Received) {
        self.without_reply += self.wait;
        self.without_packet = if received.has_request { Duration::ZERO } else { self.without_packet + self.wait };
        if self.without_reply >= SEARCH_TIMEOUT {
            self.search = None;
        }
        if self.without_packet >= self.timeout {
            self.state = PathState::Silent;
        } else if self.without_reply >= self.timeout {
            self.state = PathState::Unanswered;
        }
    }

    fn advance_search(&mut self, received: &Received) {
        let Some(search) = &mut self.search else {
            let is_measured = self.state == PathState::Narrow && self.since_search < SEARCH_INTERVAL;
            if !received.has_full_reply && !is_measured {
                self.search = Some(Search { largest_bytes: SMALL_BYTES, confirmations: 0 });
            }
            return;
        };
        search.confirmations += u32::from(received.has_confirmation);
        if search.confirmations >= CONFIRMATIONS {
            (self.state, self.mtu_bytes) = (PathState::Narrow, search.largest_bytes);
            (self.search, self.since_search) = (None, Duration::ZERO);
        }
    }

    /// Sizes at doubling distances above the largest that passed. That size goes last, so that a full queue drops it
    /// too and congestion does not look like a size limit.
    fn ladder(&self, largest_bytes: u16) -> Vec<u16> {
        let steps = (0..u16::BITS).filter_map(|bit| largest_bytes.checked_add(1 << bit));
        let steps = steps.filter(|size| *size < self.full_bytes);
        [self.full_bytes; FULL_PROBES].into_iter().chain(steps).chain([largest_bytes]).collect()
    }
}

#[cfg(test)]
mod tests;
