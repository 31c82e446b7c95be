//! Exponential back-off for registries that limit the request rate.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use remuda_throttle::Backoff as Delays;

/// Quotas are per hour or longer, so more frequent attempts would not help.
const DELAYS: Delays = Delays::from_millis(2_000, 300_000);

/// For each registry, the coming delays and the time of the next attempt.
#[derive(Default)]
pub(super) struct Backoff(HashMap<String, (Delays, Instant)>);

impl Backoff {
    /// How long a request to `registry` must wait.
    pub(super) fn remaining(&self, registry: &str, now: Instant) -> Duration {
        self.0.get(registry).map_or(Duration::ZERO, |(_, next)| next.saturating_duration_since(now))
    }

    /// Records a rejection. `jitter` adds up to a quarter, so that hosts do not retry together.
    pub(super) fn rejected(&mut self, registry: &str, now: Instant, jitter: u8) {
        let (delays, next) = self.0.entry(registry.to_owned()).or_insert((DELAYS, now));
        // Concurrent requests fail together, and count once.
        if *next <= now {
            let delay = delays.next_delay();
            *next = now + delay + delay * u32::from(jitter) / 1024;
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
