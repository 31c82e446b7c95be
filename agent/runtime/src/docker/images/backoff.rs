//! Exponential back-off for registries that limit the request rate.

use std::collections::HashMap;
use std::time::{Duration, Instant};

const FIRST_DELAY: Duration = Duration::from_secs(2);
/// Quotas are per hour or longer, so more frequent attempts would not help.
const LONGEST_DELAY: Duration = Duration::from_secs(300);

/// For each registry, the number of consecutive rejections and the time of the next attempt.
#[derive(Default)]
pub(super) struct Backoff(HashMap<String, (u32, Instant)>);

impl Backoff {
    /// How long a request to `registry` must wait.
    pub(super) fn remaining(&self, registry: &str, now: Instant) -> Duration {
        self.0.get(registry).map_or(Duration::ZERO, |(_, next)| next.saturating_duration_since(now))
    }

    /// Records a rejection. `jitter` adds up to a quarter, so that hosts do not retry together.
    pub(super) fn rejected(&mut self, registry: &str, now: Instant, jitter: u8) {
        let (count, next) = self.0.entry(registry.to_owned()).or_insert((0, now));
        // Concurrent requests fail together, and count once.
        if *next <= now {
            let delay = (FIRST_DELAY * (1 << (*count).min(16))).min(LONGEST_DELAY);
            (*count, *next) = (count.saturating_add(1), now + delay + delay * u32::from(jitter) / 1024);
        }
    }

    pub(super) fn succeeded(&mut self, registry: &str) {
        self.0.remove(registry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_per_registry_up_to_a_limit_and_ends_with_a_success() {
        let (mut backoff, mut now) = (Backoff::default(), Instant::now());
        for expected_s in [2, 4, 8, 16, 32, 64, 128, 256, 300, 300] {
            now += backoff.remaining("a", now);
            backoff.rejected("a", now, 0);
            backoff.rejected("a", now, 0);
            assert_eq!(backoff.remaining("a", now), Duration::from_secs(expected_s));
        }
        assert_eq!(backoff.remaining("b", now), Duration::ZERO);
        backoff.succeeded("a");
        backoff.rejected("a", now, 128);
        assert_eq!(backoff.remaining("a", now), Duration::from_millis(2_250));
    }
}
