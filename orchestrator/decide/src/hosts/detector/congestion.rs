//! Decides whether heartbeats are late in general.
//!
//! Each suspicion and each return is a change that all hosts receive and report. In a large fleet that is short of CPU
//! time or bandwidth, this delays further heartbeats, so the suspicions would never end.

use std::collections::VecDeque;

/// This many hosts that turn out to be alive within the window mean congestion. It lasts until fewer do.
const LATE_MIN: usize = 20;
const WINDOW_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Congestion {
    /// When the most recent late heartbeats arrived.
    late_ms: VecDeque<u64>,
}

impl Congestion {
    pub(super) fn note_late_heartbeat(&mut self, now_ms: u64) {
        if self.late_ms.len() == LATE_MIN {
            self.late_ms.pop_front();
        }
        self.late_ms.push_back(now_ms);
    }

    pub(super) fn is_active(&self, now_ms: u64) -> bool {
        self.late_ms.len() == LATE_MIN && self.late_ms.front().is_some_and(|first_ms| now_ms < first_ms + WINDOW_MS)
    }
}
