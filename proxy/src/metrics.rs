//! The counters of a proxy, and their form as Prometheus metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use remuda_sys::metrics::{Metric, Scrape, Value};
use serde::{Deserialize, Serialize};

const REQUESTS: Metric = Metric::counter(
    "remuda_ingress_requests_total",
    &["route", "code"],
    "Requests by route and status class. The code is `none` for TCP streams and for requests that the client cancelled.",
);
const DURATION: Metric = Metric::histogram(
    "remuda_ingress_request_duration_seconds",
    &["route"],
    "Time from the head of a request to the end of its response.",
);
const BYTES: Metric =
    Metric::counter("remuda_ingress_response_bytes_total", &["route"], "Bytes of response bodies sent to clients.");
const ERRORS: Metric = Metric::counter(
    "remuda_ingress_errors_total",
    &["reason"],
    "Requests and connections that the proxy rejected or could not forward.",
);
const CONNECTIONS: Metric = Metric::gauge("remuda_ingress_connections", &[], "Open client connections.");
const LOG_DROPS: Metric =
    Metric::counter("remuda_ingress_log_drops_total", &[], "Log records dropped by the rate limit or a slow reader.");

pub const METRICS: &[Metric] = &[REQUESTS, DURATION, BYTES, ERRORS, CONNECTIONS, LOG_DROPS];

const CODES: [&str; 6] = ["none", "1xx", "2xx", "3xx", "4xx", "5xx"];
const BUCKETS_MS: [u64; 9] = [1, 5, 25, 100, 250, 500, 1000, 2500, 10_000];

/// Why the proxy did not serve a request or connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    BadRequest,
    BadPath,
    ConflictingLength,
    HeadersTooLarge,
    SlowHeaders,
    SlowBody,
    SlowReader,
    Http2Flood,
    TlsHandshake,
    TooManyConnections,
    NoRoute,
    NoBackend,
    BodyTooLarge,
    AuthFailed,
    Blocked,
    BackendFailed,
}

/// In the order of [`Reason`].
pub(crate) const REASONS: [&str; Reason::BackendFailed as usize + 1] = [
    "bad_request",
    "bad_path",
    "conflicting_length",
    "headers_too_large",
    "slow_headers",
    "slow_body",
    "slow_reader",
    "http2_flood",
    "tls_handshake",
    "too_many_connections",
    "no_route",
    "no_backend",
    "body_too_large",
    "auth_failed",
    "blocked",
    "backend_failed",
];

#[derive(Debug, Default)]
pub(crate) struct RouteCounters {
    requests: [AtomicU64; CODES.len()],
    buckets: [AtomicU64; BUCKETS_MS.len()],
    duration_us: AtomicU64,
    response_bytes: AtomicU64,
}

/// The counters at one moment. They start at 0 with each process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stats {
    /// Only routes that have had a request.
    pub routes: BTreeMap<String, RouteStats>,
    pub errors: BTreeMap<String, u64>,
    pub connections: u64,
    pub log_drops: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteStats {
    /// By the first digit of the status. Index 0 counts those without a status.
    pub requests: [u64; CODES.len()],
    /// Requests in each duration bucket alone.
    pub buckets: [u64; BUCKETS_MS.len()],
    pub duration_us: u64,
    pub response_bytes: u64,
}

impl RouteCounters {
    pub(crate) fn count(&self, status: u16, duration: Duration, response_bytes: u64) {
        let duration_us = duration.as_micros() as u64;
        self.requests[usize::from(status / 100).min(CODES.len() - 1)].fetch_add(1, Relaxed);
        if let Some(bucket) = BUCKETS_MS.iter().position(|bound| duration_us <= bound * 1000) {
            self.buckets[bucket].fetch_add(1, Relaxed);
        }
        self.duration_us.fetch_add(duration_us, Relaxed);
        self.response_bytes.fetch_add(response_bytes, Relaxed);
    }

    pub(crate) fn read(&self) -> Option<RouteStats> {
        // Buckets first, so that they never exceed the total.
        let buckets = self.buckets.each_ref().map(|count| count.load(Relaxed));
        let requests = self.requests.each_ref().map(|count| count.load(Relaxed));
        requests.iter().any(|count| *count > 0).then(|| RouteStats {
            requests,
            buckets,
            duration_us: self.duration_us.load(Relaxed),
            response_bytes: self.response_bytes.load(Relaxed),
        })
    }
}

impl Stats {
    /// Adds every metric of [`METRICS`].
    pub fn write(&self, scrape: &mut Scrape) {
        let requests = self.routes.iter().flat_map(|(route, stats)| {
            let used = CODES.into_iter().zip(stats.requests).filter(|(_, count)| *count > 0);
            used.map(move |(code, count)| ([route.as_str(), code], count))
        });
        scrape.family(&REQUESTS, requests);
        scrape.family(&DURATION, self.routes.iter().map(|(route, stats)| ([route], stats.histogram())));
        scrape.family(&BYTES, self.routes.iter().map(|(route, stats)| ([route], stats.response_bytes)));
        scrape.family(&ERRORS, self.errors.iter().map(|(reason, count)| ([reason], *count)));
        scrape.single(&CONNECTIONS, self.connections);
        scrape.single(&LOG_DROPS, self.log_drops);
    }
}

impl RouteStats {
    fn histogram(&self) -> Value {
        let mut total = 0_u64;
        let buckets = BUCKETS_MS.into_iter().zip(self.buckets).map(|(bound, count)| {
            total = total.saturating_add(count);
            (Duration::from_millis(bound), total)
        });
        let count = self.requests.into_iter().fold(0, u64::saturating_add);
        Value::Histogram { buckets: buckets.collect(), count, sum: Duration::from_micros(self.duration_us) }
    }
}
