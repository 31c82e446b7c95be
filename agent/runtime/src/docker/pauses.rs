//! The recent pauses of containers for point-in-time copies. A health check that fails because of one is not counted,
//! and a command waits for its end.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bollard::models::{ContainerInspectResponse, HealthStatusEnum};
use remuda_sys::clock::now_ms;

use super::container::unix_ms;

/// A pause matters only until the checks that it delayed have ended.
const PAUSES_MAX: usize = 256;
/// The time that a busy host may need to start a check, which fails if a pause begins meanwhile.
const START_MS: u64 = 2000;
/// How often a waiting command checks whether the pause has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Pauses {
    /// The container's name, and the start and end in Unix milliseconds.
    recent: Mutex<VecDeque<(String, u64, u64)>>,
    /// The IDs of the containers whose health status was ignored. Docker sends no event if they keep failing.
    ignored: Mutex<BTreeSet<String>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pauses {
    /// Records a pause, or corrects the end of the one with this start.
    pub(super) fn record(&self, name: &str, start_ms: u64, end_ms: u64) {
        let mut recent = lock(&self.recent);
        recent.retain(|(other, other_start_ms, _)| (other.as_str(), *other_start_ms) != (name, start_ms));
        if recent.len() == PAUSES_MAX {
            recent.pop_front();
        }
        recent.push_back((name.to_owned(), start_ms, end_ms));
    }

    /// Waits until the container is not paused. Returns whether it has been paused at any time since `since_ms`.
    pub(super) async fn wait_for_end(&self, name: &str, since_ms: u64) -> bool {
        let last_end_ms = || lock(&self.recent).iter().rfind(|(other, ..)| other == name).map(|(.., end)| *end);
        while last_end_ms() >= Some(now_ms()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        last_end_ms() >= Some(since_ms)
    }

    /// Whether pauses can have failed a check that ran in this period. A short pause does not excuse a long hang.
    pub(super) fn explain_failure(&self, name: &str, from_ms: u64, to_ms: u64) -> bool {
        let recent = lock(&self.recent);
        let overlapping =
            recent.iter().filter(|(other, start, end)| other == name && *start <= to_ms && from_ms <= *end);
        let paused_ms = overlapping.map(|(_, start, end)| to_ms.min(*end).saturating_sub(from_ms.max(*start)));
        paused_ms.reduce(u64::saturating_add).is_some_and(|ms| to_ms.saturating_sub(from_ms) <= START_MS + 4 * ms)
    }

    /// Whether Docker reports the container as unhealthy because its last check met a pause.
    pub(super) fn explain_status(&self, found: &ContainerInspectResponse) -> bool {
        let name = found.name.as_deref().unwrap_or_default().trim_start_matches('/');
        let health = found.state.as_ref().and_then(|state| state.health.as_ref());
        let failed = health.filter(|health| health.status == Some(HealthStatusEnum::UNHEALTHY));
        let last = failed.and_then(|health| health.log.as_ref()?.last());
        let is_explained = last
            .is_some_and(|check| self.explain_failure(name, unix_ms(check.start.clone()), unix_ms(check.end.clone())));
        if is_explained {
            lock(&self.ignored).extend(found.id.clone());
        }
        is_explained
    }

    /// The containers that have to be inspected again.
    pub(super) fn take_ignored(&self) -> BTreeSet<String> {
        std::mem::take(&mut lock(&self.ignored))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pause_that_covers_much_of_a_check_explains_its_failure() {
        let pauses = Pauses::default();
        pauses.record("db", 10_000, 20_000);
        assert!(pauses.explain_failure("db", 15_000, 15_000) && !pauses.explain_failure("web", 15_000, 15_000));
        pauses.record("db", 10_000, 10_300);
        let checks = [(10_100, 10_150), (9_000, 10_001), (15_000, 15_100), (0, 30_000)];
        assert_eq!(checks.map(|(from, to)| pauses.explain_failure("db", from, to)), [true, true, false, false]);
    }
}
