//! A token bucket for each key, in bounded memory.
//!
//! `governor` has no way to look at a bucket without taking a token, to refund one, or to charge a cost afterwards.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// About 1 MiB. While this many buckets are in use, all further keys share one.
const KEYS_MAX: usize = 25_000;
const SHARED_KEY: u64 = 0;
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

pub struct Rate {
    /// The time in which a bucket gains one token.
    interval: Duration,
    /// The time in which an empty bucket fills.
    capacity: Duration,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// When each bucket is full again. A missing one is full.
    full_at: HashMap<u64, Instant>,
    swept_at: Option<Instant>,
}

impl Rate {
    pub fn new(burst: u32, interval: Duration) -> Rate {
        Rate { interval, capacity: interval * burst, table: Mutex::default() }
    }

    /// Takes a token if there is one within `patience`. Either way, returns the time until there is one.
    pub fn take(&self, key: u64, now: Instant, patience: Duration) -> Result<Duration, Duration> {
        let mut table = self.lock();
        let (key, full_at, wait) = self.next(&mut table, key, now);
        if wait > patience {
            return Err(wait);
        }
        table.full_at.insert(key, full_at);
        Ok(wait)
    }

    /// Fails with the time until there is a token, and takes none.
    pub fn peek(&self, key: u64, now: Instant) -> Result<(), Duration> {
        let (_, _, wait) = self.next(&mut self.lock(), key, now);
        if wait.is_zero() { Ok(()) } else { Err(wait) }
    }

    pub fn refund(&self, key: u64) {
        if let Some(full_at) = self.lock().full_at.get_mut(&key) {
            *full_at = full_at.checked_sub(self.interval).unwrap_or(*full_at);
        }
    }

    /// Takes the tokens that the bucket gains in `cost`, even if that leaves it in debt.
    pub fn charge(&self, key: u64, now: Instant, cost: Duration) {
        let mut table = self.lock();
        let (key, full_at, _) = self.next(&mut table, key, now);
        table.full_at.insert(key, full_at + cost - self.interval);
    }

    /// The bucket of `key`, when it would be full after one more token, and the wait for that token.
    fn next(&self, table: &mut Table, key: u64, now: Instant) -> (u64, Instant, Duration) {
        if table.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            table.full_at.retain(|_, full_at| *full_at > now);
            table.swept_at = Some(now);
        }
        let key = if table.full_at.len() < KEYS_MAX || table.full_at.contains_key(&key) { key } else { SHARED_KEY };
        let full_at = table.full_at.get(&key).map_or(now, |full_at| now.max(*full_at)) + self.interval;
        (key, full_at, full_at.saturating_duration_since(now + self.capacity))
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const AT_ONCE: Duration = Duration::ZERO;

    #[test]
    fn a_bucket_gives_its_burst_and_then_one_token_per_interval() {
        let (rate, now) = (Rate::new(2, SECOND), Instant::now());
        assert_eq!(
            [1, 1, 1, 2].map(|key| rate.take(key, now, AT_ONCE)),
            [Ok(AT_ONCE), Ok(AT_ONCE), Err(SECOND), Ok(AT_ONCE)]
        );
        assert_eq!([rate.peek(1, now), rate.peek(1, now + SECOND)], [Err(SECOND), Ok(())]);
        rate.refund(1);
        assert_eq!([(); 3].map(|()| rate.take(1, now, SECOND)), [Ok(AT_ONCE), Ok(SECOND), Err(2 * SECOND)]);
    }

    #[test]
    fn a_charge_beyond_the_burst_delays_the_next_token() {
        let (rate, now) = (Rate::new(2, SECOND), Instant::now());
        rate.charge(1, now, 5 * SECOND);
        assert_eq!([1, 2].map(|key| rate.peek(key, now)), [Err(4 * SECOND), Ok(())]);
    }

    #[test]
    fn keys_beyond_the_table_share_a_bucket_until_there_is_room() {
        let (rate, now) = (Rate::new(1, SECOND), Instant::now());
        let admitted = (1..=2 * KEYS_MAX as u64).filter(|key| rate.take(*key, now, AT_ONCE).is_ok()).count();
        assert_eq!((admitted, rate.lock().full_at.len()), (KEYS_MAX + 1, KEYS_MAX + 1));
        assert_eq!((rate.peek(u64::MAX, now + SECOND), rate.lock().full_at.len()), (Ok(()), 0));
    }
}
