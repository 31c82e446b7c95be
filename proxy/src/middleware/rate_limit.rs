//! A request rate limit per client, by the generic cell rate algorithm.

use std::sync::Mutex;

use quick_cache::unsync::Cache;

use super::source::Key;
use crate::lock::lock;

/// Beyond this, the least active clients start again with a full burst.
const CLIENTS_MAX: usize = 32_768;

pub(crate) struct RateLimit {
    interval_ns: u64,
    tolerance_ns: u64,
    /// When each client's next request would be due at the average rate. Created by the first request.
    due_ns: Mutex<Option<Cache<Key, u64>>>,
}

impl RateLimit {
    pub(crate) fn new(average: u32, period_ms: u64, burst: u32) -> RateLimit {
        let interval_ns = period_ms.saturating_mul(1_000_000) / u64::from(average.max(1));
        let tolerance_ns = interval_ns.saturating_mul(u64::from(burst.saturating_sub(1)));
        RateLimit { interval_ns, tolerance_ns, due_ns: Mutex::default() }
    }

    /// The error is the number of seconds until the client's next request is allowed.
    pub(crate) fn admit(&self, client: Key, now_ns: u64) -> Result<(), u64> {
        let mut clients = lock(&self.due_ns);
        let clients = clients.get_or_insert_with(|| Cache::new(CLIENTS_MAX));
        let due_ns = clients.get(&client).map_or(now_ns, |due_ns| now_ns.max(*due_ns));
        match (due_ns - now_ns).saturating_sub(self.tolerance_ns) {
            0 => clients.insert(client, due_ns.saturating_add(self.interval_ns)),
            wait_ns => return Err(wait_ns.div_ceil(1_000_000_000)),
        }
        Ok(())
    }
}

#[cfg(test)]
mod proxy_rate_limit {
    use super::*;

    #[test]
    fn a_client_gets_its_burst_and_then_the_average() {
        let limit = RateLimit::new(2, 1000, 3);
        let admitted = |client: &str, now_ms: u64| {
            let key = crate::middleware::source::address_key(client.parse().unwrap());
            (0..10).filter(|_| limit.admit(key, now_ms * 1_000_000).is_ok()).count()
        };
        assert_eq!([0, 499, 500, 60_000].map(|now_ms| admitted("192.0.2.1", now_ms)), [3, 0, 1, 3]);
        assert_eq!(["2001:db8::1", "2001:db8::2", "2001:db8:1::1"].map(|client| admitted(client, 0)), [3, 0, 3]);
    }
}
