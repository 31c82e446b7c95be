//! Exponential back-off for loops that decide themselves when to stop.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// Delays that double up to a maximum. Declare it as a constant, and start each loop with a copy.
pub struct Backoff {
    policy: ExponentialBuilder,
    delays: Option<ExponentialBackoff>,
}

impl Backoff {
    pub const fn from_millis(first_ms: u64, max_ms: u64) -> Backoff {
        let policy = ExponentialBuilder::new().without_max_times().with_min_delay(Duration::from_millis(first_ms));
        Backoff { policy: policy.with_max_delay(Duration::from_millis(max_ms)), delays: None }
    }

    /// Shortens each delay by up to half at random, so that hosts do not retry together.
    pub const fn jittered_from_millis(first_ms: u64, max_ms: u64) -> Backoff {
        // backon's jitter adds up to the whole delay.
        Backoff { policy: Backoff::from_millis(first_ms / 2, max_ms / 2).policy.with_jitter(), delays: None }
    }

    pub fn next_delay(&mut self) -> Duration {
        self.delays.get_or_insert_with(|| self.policy.build()).next().expect("the attempts are unlimited")
    }

    pub fn first_delay(mut self) -> Duration {
        self.next_delay()
    }

    /// Whether a delay was taken since the start or the last reset.
    pub fn is_retrying(&self) -> bool {
        self.delays.is_some()
    }

    pub fn reset(&mut self) {
        self.delays = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_until_a_reset() {
        let mut backoff = Backoff::from_millis(250, 1_500);
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_millis()), [250, 500, 1_000, 1_500, 1_500]);
        assert!(backoff.is_retrying());
        backoff.reset();
        assert_eq!((backoff.is_retrying(), backoff.next_delay().as_millis()), (false, 250));
    }

    #[test]
    fn jitter_stays_between_half_of_the_delay_and_all_of_it() {
        let mut backoff = Backoff::jittered_from_millis(500, 500);
        let delays_ms: Vec<_> = (0..1_000).map(|_| backoff.next_delay().as_millis()).collect();
        assert!(delays_ms.iter().all(|delay_ms| (250..=500).contains(delay_ms)), "{delays_ms:?}");
        assert!(delays_ms.iter().any(|delay_ms| *delay_ms != delays_ms[0]));
    }
}
