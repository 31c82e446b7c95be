//! Decides whether the server is overloaded: its timers are late again and again, so reports wait for it too.

/// One pause can be a snapshot of the machine, and two a coincidence.
const PAUSES_MIN: usize = 3;
/// Pauses belong together if the server has run for less than this between them. The overload ends after the same time.
const CALM_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Overload {
    pauses: usize,
    /// When the last of them ended.
    ended_ms: u64,
}

impl Overload {
    pub(super) fn note_pause(&mut self, gap_ms: u64, now_ms: u64) {
        let is_related = now_ms.saturating_sub(gap_ms) < self.ended_ms + CALM_MS;
        *self = Overload { pauses: if is_related { self.pauses + 1 } else { 1 }, ended_ms: now_ms };
    }

    pub(super) fn is_active(&self, now_ms: u64) -> bool {
        self.pauses >= PAUSES_MIN && now_ms < self.ended_ms + CALM_MS
    }
}
