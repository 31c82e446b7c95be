//! The evidence about one new container of a rolling update, and the verdict that follows from it.

use remuda_api::traffic::BackendCounts;
use remuda_api::units::duration_ms;

use super::{REPORT_DELAY_MS, Share, Verdict};
use crate::state::{Container, replica_name};

/// A container passes early after this many connections or requests.
const SAMPLES_TO_PASS: u64 = 20;
/// This many failed connections in a row are not chance.
const STREAK_MIN: u64 = 3;
/// A container that is ejected or avoided gets its next connection within this time.
const NEXT_CONNECTION_MS: u64 = 60_000;

#[derive(Default)]
pub(super) struct Trial {
    /// Its totals in the record at the last reading.
    pub(super) seen: BackendCounts,
    pub(super) was_old: bool,
    /// What it got as a new container, without the connections that failed while its program was starting.
    counts: BackendCounts,
    /// Connections or requests since the last of those failures.
    samples: u64,
    /// When it was first found to accept a connection.
    accepts_since_ms: Option<u64>,
    /// The connections that it refused or ignored since it last accepted one.
    streak: u64,
    streak_since_ms: u64,
    last_failure_ms: u64,
}

/// The times that a verdict depends on, in Unix milliseconds.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    /// Since when the container has been observed.
    pub(super) since_ms: u64,
    /// A duration.
    pub(super) monitor_ms: u64,
    /// 0 outside a canary step.
    pub(super) step_end_ms: u64,
}

impl Trial {
    pub(super) fn new(seen: BackendCounts, was_old: bool) -> Trial {
        Trial { seen, was_old, ..Trial::default() }
    }

    /// Notes connections that it failed before the first reading. It has accepted none since.
    pub(super) fn note_failures(&mut self, count: u64) {
        self.streak += count;
    }

    /// Adds one reading, and returns the part of it that is compared with the old containers.
    pub(super) fn count(&mut self, mut counts: BackendCounts, is_ejected: bool, now_ms: u64) -> BackendCounts {
        let (failed, has_accepted) = (counts.refused + counts.unanswered, counts.accepted > 0 || counts.requests > 0);
        if has_accepted {
            self.accepts_since_ms.get_or_insert(now_ms);
        }
        // Without a health check, a container gets connections before its program listens.
        let is_starting = self.accepts_since_ms.is_none_or(|since_ms| now_ms < since_ms + REPORT_DELAY_MS);
        if self.streak == 0 {
            self.streak_since_ms = now_ms;
        }
        if has_accepted {
            self.streak = 0;
        } else if failed > 0 && (self.accepts_since_ms.is_none() || !is_starting) {
            (self.streak, self.last_failure_ms) = (self.streak + failed, now_ms);
        }
        // The failures that led to an ejection may have been reported together with accepted connections.
        if is_ejected {
            self.streak = self.streak.max(STREAK_MIN);
        }
        if is_starting && failed > 0 {
            (counts.connections, counts.refused, counts.unanswered) = (counts.connections.saturating_sub(failed), 0, 0);
            self.samples = 0;
        } else {
            self.samples += counts.connections.max(counts.requests);
        }
        self.counts.add(&counts);
        counts
    }

    /// `None` while there is not enough evidence. A container that is failing never passes, however long it waits.
    pub(super) fn verdict(
        &self,
        container: &Container,
        old: &BackendCounts,
        wait: Wait,
        is_doubtful: bool,
        now_ms: u64,
    ) -> Option<Verdict> {
        let due_ms = wait.since_ms.saturating_add(wait.monitor_ms);
        let Some(failure) = self.failure(container, old, wait.monitor_ms) else {
            let is_proven = self.samples >= SAMPLES_TO_PASS && !is_doubtful;
            return (is_proven || now_ms >= due_ms).then_some(Verdict::Pass(container.endpoint_id));
        };
        // A container that has worked gets the same time to recover as a new one gets to start.
        let due_ms = match self.accepts_since_ms {
            Some(_) if self.streak > 0 => due_ms.max(self.streak_since_ms.saturating_add(wait.monitor_ms)),
            _ => due_ms,
        };
        let is_confirmed = self.streak >= STREAK_MIN && self.last_failure_ms >= due_ms;
        // It may work by now, but only another connection can show that.
        let is_overdue = now_ms >= due_ms.saturating_add(NEXT_CONNECTION_MS).max(wait.step_end_ms);
        (is_confirmed || is_overdue).then(|| Verdict::Reject(format!("{} {failure}", replica_name(&container.name))))
    }

    /// How the container is failing, unless the old ones fail too, as they do for a client that dials a wrong port.
    fn failure(&self, container: &Container, old: &BackendCounts, monitor_ms: u64) -> Option<String> {
        let (streak, old_ones_accept) = (self.streak, old.accepted + old.requests >= old.failures());
        if streak > 0 && self.accepts_since_ms.is_none() && old_ones_accept {
            return Some(format!(
                "accepted none of {streak} connections within {}; if it needs longer to start, add a health check or \
                 raise `update_config.monitor`",
                duration_ms(monitor_ms)
            ));
        }
        if (streak >= STREAK_MIN && old_ones_accept) || container.is_ejected() {
            return Some("has stopped accepting connections".to_owned());
        }
        let only_failed = |share: fn(&BackendCounts) -> Share| {
            let Share(failed, all) = share(&self.counts);
            (all > 0 && failed == all && share(old).ratio() < 0.5).then_some(all)
        };
        let reset = only_failed(Share::of_connections).map(|all| format!("failed {all} of {all} connections"));
        reset.or_else(|| only_failed(Share::of_requests).map(|all| format!("returned 5xx for {all} of {all} requests")))
    }
}
