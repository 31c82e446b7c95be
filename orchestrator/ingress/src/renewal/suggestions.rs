//! Decides when to ask the authority for renewal information (RFC 9773), and stores its suggestions.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use remuda_decide::state::{Certificate, State};
use sha2::{Digest, Sha256};

use super::names::{has_current_issuer, key, wanted};
use crate::table::Table;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
/// The interval without a `Retry-After` header, and the limits of one, from section 4.3.
const INTERVAL_MS: u64 = 6 * HOUR_MS;
const INTERVAL_MIN_MS: u64 = MINUTE_MS;
const INTERVAL_MAX_MS: u64 = 24 * HOUR_MS;
/// Orders wait while certificates are checked.
const BATCH_MAX: usize = 100;

/// The authority's answer for one certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Suggestion {
    /// When to renew, in Unix milliseconds.
    pub window_ms: Option<Range<u64>>,
    /// When to ask again.
    pub retry_after_ms: Option<u64>,
}

/// The names whose renewal information is to be requested now.
pub fn next_checks(state: &State, table: &Table, now_ms: u64) -> Vec<String> {
    let Some(settings) = &state.ingress.settings.acme else { return Vec::new() };
    let is_due = |held: &Arc<Certificate>| {
        let order = held.acme.as_ref().filter(|_| held.not_after_ms > now_ms);
        order.is_some_and(|order| order.next_check_ms <= now_ms && has_current_issuer(settings, order))
    };
    let due = wanted(state, table, now_ms).filter(|host| state.certificates.get(&key(host)).is_some_and(is_due));
    due.collect::<BTreeSet<_>>().into_iter().take(BATCH_MAX).cloned().collect()
}

/// Records the start of the requests as if they had already failed.
pub fn begin_checks(state: &mut State, hosts: &[String], now_ms: u64) {
    for host in hosts {
        if let Some(order) = state.certificates.get_mut(&key(host)).and_then(|held| Arc::make_mut(held).acme.as_mut()) {
            order.next_check_ms = now_ms + HOUR_MS;
        }
    }
}

/// Stores the answer about `chain_pem`, unless that certificate has been replaced in the meantime.
pub fn follow_suggestion(state: &mut State, host: &str, chain_pem: &str, suggestion: &Suggestion, now_ms: u64) {
    let held = state.certificates.get_mut(&key(host)).filter(|held| held.chain_pem == chain_pem);
    let Some(order) = held.and_then(|held| Arc::make_mut(held).acme.as_mut()) else { return };
    order.next_check_ms =
        now_ms + suggestion.retry_after_ms.unwrap_or(INTERVAL_MS).clamp(INTERVAL_MIN_MS, INTERVAL_MAX_MS);
    let Some(window) = suggestion.window_ms.as_ref().filter(|window| !window.is_empty()) else { return };
    // The time is spread evenly over the window, and stays the same as long as the window does.
    let random = Sha256::digest(chain_pem).iter().take(8).fold(0, |sum: u64, byte| (sum << 8) | u64::from(*byte));
    order.suggested_ms = Some(window.start + random % (window.end - window.start));
    if order.attempts == 0 && order.error.is_none() {
        // Even a new certificate is replaced, as after a revocation, but at most once in an hour.
        order.not_before_ms = order.not_before_ms.min(order.issued_ms + HOUR_MS);
    }
}
