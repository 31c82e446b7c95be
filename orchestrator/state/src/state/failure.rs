//! Records of containers that keep failing and of the hosts where they do.

use remuda_api::link::ContainerStatus;
use serde::{Deserialize, Serialize};

/// Duration of the penalty for a program that exits or is unhealthy, as in Swarm. The cause is often not the host.
const EXIT_PENALTY_MS: u64 = 5 * 60_000;
/// Duration of the penalty for a container that the host cannot start at all, for example for lack of its image.
const START_PENALTY_MS: u64 = 30 * 60_000;

/// This many crashes within [`LOOP_WINDOW_MS`] are a crash loop.
const LOOP_CRASHES: usize = 3;
const LOOP_WINDOW_MS: u64 = 10 * 60_000;
/// A loop has ended when the container has run for this many times its mean interval, and at least [`LOOP_END_MIN_MS`].
const LOOP_END_INTERVALS: u64 = 3;
const LOOP_END_MIN_MS: u64 = 30_000;

/// The last restarts of a container after a failure, under its current spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Crashes {
    /// Unix milliseconds, oldest first.
    pub times_ms: Vec<u64>,
    /// The first line of the last reported failure. A host can restart a container before it reports one.
    pub reason: String,
    /// That was an exit with code 0. A worker may exit on purpose, to be started again.
    pub was_clean: bool,
}

impl Crashes {
    /// The record after the container's status has changed from `old` to `new`.
    pub fn after(
        known: Option<&Crashes>,
        old: &ContainerStatus,
        new: &ContainerStatus,
        now_ms: u64,
    ) -> Option<Crashes> {
        let mut crashes = known.filter(|_| old.spec_revision == new.spec_revision).cloned().unwrap_or_default();
        let count = if crashes.was_clean { 0 } else { new.restarts.saturating_sub(old.restarts) as usize };
        crashes.times_ms.extend(std::iter::repeat_n(now_ms, count.min(LOOP_CRASHES)));
        crashes.times_ms.drain(..crashes.times_ms.len().saturating_sub(LOOP_CRASHES));
        // The restart may be counted several reports later.
        if new.state == "failed" {
            let reason = new.reason.lines().next().and_then(|line| line.split(" (next start").next());
            crashes.reason = reason.unwrap_or_default().to_owned();
            crashes.was_clean = new.exit_code == 0 && new.reason.starts_with("exited with code 0");
        }
        (crashes != Crashes::default()).then_some(crashes)
    }

    /// The mean time between the crashes, while they are a loop.
    pub fn loop_interval_ms(&self, now_ms: u64) -> Option<u64> {
        let (first_ms, last_ms) = (*self.times_ms.first()?, *self.times_ms.get(LOOP_CRASHES - 1)?);
        let span_ms = last_ms.checked_sub(first_ms).filter(|span_ms| *span_ms <= LOOP_WINDOW_MS)?;
        let interval_ms = span_ms / (LOOP_CRASHES as u64 - 1);
        (now_ms.abs_diff(last_ms) < LOOP_END_MIN_MS.max(LOOP_END_INTERVALS * interval_ms)).then_some(interval_ms)
    }
}

/// A container has failed and has not served for long since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failing {
    /// The first failure (unix ms).
    pub since_ms: u64,
    /// It has failed for long enough to be moved.
    pub is_overdue: bool,
}

/// A host is ranked down for a service, because a container of the service kept failing there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Penalty {
    /// When it began and when it expires (unix ms).
    pub since_ms: u64,
    pub until_ms: u64,
    /// The spec that failed.
    pub spec_revision: u64,
    /// The same spec served on another host, so the spec is not at fault and the penalty outlasts an update.
    pub is_confirmed: bool,
}

impl Penalty {
    pub fn new(spec_revision: u64, has_started: bool, now_ms: u64) -> Penalty {
        let until_ms = now_ms + if has_started { EXIT_PENALTY_MS } else { START_PENALTY_MS };
        Penalty { since_ms: now_ms, until_ms, spec_revision, is_confirmed: false }
    }
}
