//! Decides whether heartbeats are late in general, and how long a host may then be silent.
//!
//! Each suspicion and each return is a change that all hosts receive and report. In a large fleet that is short of CPU
//! time or bandwidth, this delays further heartbeats, so the suspicions would never end, and healthy hosts would die.

use std::collections::VecDeque;

use super::DEAD_AFTER_MS;

/// This many hosts that turn out to be alive within the window mean congestion.
pub(super) const LATE_MIN: usize = 20;
const WINDOW_MS: u64 = 5_000;
/// So many of the longest silences are ignored, so that a few hosts do not set the limit for all.
const OUTLIERS: usize = 4;
/// Limits the outage if a host really fails during congestion.
const SILENCE_MAX_MS: u64 = 60_000;

#[derive(Default)]
pub(super) struct Congestion {
    /// The most recent late heartbeats.
    late: VecDeque<LateHeartbeat>,
    /// From the longest to the newest. A longer one replaces those before it, so there is at most one per second.
    limits: Vec<Limit>,
}

struct LateHeartbeat {
    arrived_ms: u64,
    silence_ms: u64,
}

/// Late heartbeats arrive in bursts, so a limit applies for as long as the silence that it allows.
struct Limit {
    silence_ms: u64,
    until_ms: u64,
}

impl Congestion {
    pub(super) fn note_late_heartbeat(&mut self, silence_ms: u64, now_ms: u64) {
        if self.late.len() == LATE_MIN {
            self.late.pop_front();
        }
        self.late.push_back(LateHeartbeat { arrived_ms: now_ms, silence_ms });
        if self.late.len() < LATE_MIN || now_ms >= self.late[0].arrived_ms + WINDOW_MS {
            return;
        }
        let mut silences_ms: Vec<u64> = self.late.iter().map(|heartbeat| heartbeat.silence_ms).collect();
        silences_ms.sort_unstable();
        // Twice the delay, so that it can still grow.
        let doubled_ms = 2 * silences_ms[LATE_MIN - 1 - OUTLIERS];
        let silence_ms = doubled_ms.next_multiple_of(1_000).clamp(DEAD_AFTER_MS, SILENCE_MAX_MS);
        self.limits.retain(|limit| limit.silence_ms > silence_ms && now_ms < limit.until_ms);
        self.limits.push(Limit { silence_ms, until_ms: now_ms + silence_ms });
    }

    /// The silence after which a host is dead. None if there is no congestion.
    pub(super) fn silence_limit_ms(&self, now_ms: u64) -> Option<u64> {
        self.limits.iter().find(|limit| now_ms < limit.until_ms).map(|limit| limit.silence_ms)
    }
}
