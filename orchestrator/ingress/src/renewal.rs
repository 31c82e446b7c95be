//! Decides when to order a certificate, and reports certificates that expire.
//!
//! The back-off is stored before an order starts. A server that crashes in the middle of every order therefore stays
//! within the authority's rate limits too.

mod names;
mod suggestions;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_decide::state::{AcmeOrder, Certificate, State};

use self::names::renewal_ms;
pub use self::names::{Challenge, challenge, key, wanted};
pub use self::suggestions::{Suggestion, begin_checks, follow_suggestion, next_checks};
use crate::acme::lego;
use crate::certificates::{CERTIFICATES_MAX, Coverage, SELF_SIGNED, condition, shown_name};
use crate::server_names;
use crate::table::Table;

const HOUR_MS: u64 = 3_600_000;
/// Quadruples with each failure, which makes four attempts in the first hour. Let's Encrypt allows five.
const FIRST_BACKOFF_MS: u64 = 60_000;
const BACKOFF_MAX_MS: u64 = 24 * HOUR_MS;
/// Let's Encrypt allows an account 300 orders in three hours.
const ORDERS_MAX: usize = 250;
const ORDERS_WINDOW_MS: u64 = 3 * HOUR_MS;
/// The longest rate limits of Let's Encrypt last a week.
const RETRY_AFTER_MAX_MS: u64 = 7 * 24 * HOUR_MS;

/// When the next order for a record is due, in Unix milliseconds.
pub fn due_ms(state: &State, certificate: &Certificate) -> u64 {
    let (Some(order), Some(acme)) = (&certificate.acme, &state.ingress.settings.acme) else { return u64::MAX };
    renewal_ms(acme, certificate).max(order.not_before_ms)
}

/// The host name to order a certificate for now.
pub fn next_order(state: &State, table: &Table, now_ms: u64) -> Option<String> {
    next_among(state, table, now_ms, |_| true)
}

/// The host name to order a certificate for while the DNS-01 order for `dns_host` is in progress.
///
/// Only HTTP-01 qualifies: some DNS providers replace a whole record set or zone, so two orders could delete each
/// other's records. The account must exist, or both orders would create one.
pub fn next_order_beside(state: &State, table: &Table, dns_host: &str, now_ms: u64) -> Option<String> {
    let settings = state.ingress.settings.acme.as_ref()?;
    if !state.ingress.accounts.contains_key(&settings.directory) {
        return None;
    }
    next_among(state, table, now_ms, |host| host != dns_host && challenge(settings, host) == Some(Challenge::Http))
}

/// The warning for an order that is due, but waits for the DNS-01 order for `dns_host`.
pub fn queue_warning(state: &State, table: &Table, dns_host: &str, now_ms: u64) -> Option<String> {
    let settings = state.ingress.settings.acme.as_ref()?;
    let waits = |host: &str| host != dns_host && challenge(settings, host) == Some(Challenge::Dns);
    let next = next_among(state, table, now_ms, waits)?;
    Some(format!("the certificate for {next} waits for that of {dns_host}, because DNS-01 orders run one at a time"))
}

fn next_among(state: &State, table: &Table, now_ms: u64, is_eligible: impl Fn(&str) -> bool) -> Option<String> {
    let recent = state.ingress.orders_ms.iter().filter(|started_ms| **started_ms + ORDERS_WINDOW_MS > now_ms);
    if recent.count() >= ORDERS_MAX {
        return None;
    }
    let has_room = state.certificates.len() < CERTIFICATES_MAX;
    let due = |host: &String| match state.certificates.get(&key(host)) {
        Some(certificate) => due_ms(state, certificate),
        None if has_room => 0,
        None => u64::MAX,
    };
    wanted(state, table, now_ms)
        .filter(|host| is_eligible(host.as_str()))
        .map(|host| (due(host), host))
        .min()
        .filter(|(at, _)| *at <= now_ms)
        .map(|(_, host)| host.clone())
}

fn order<'a>(state: &'a mut State, host: &str) -> &'a mut AcmeOrder {
    let record = state.certificates.entry(key(host)).or_default();
    Arc::make_mut(record).acme.get_or_insert_default()
}

/// Records the start of an order as if it had already failed.
pub fn begin(state: &mut State, host: &str, now_ms: u64) {
    let orders = &mut Arc::make_mut(&mut state.ingress).orders_ms;
    orders.retain(|started_ms| started_ms + ORDERS_WINDOW_MS > now_ms);
    orders.push(now_ms);
    let is_dns = |settings| matches!(challenge(settings, host), Some(Challenge::Dns));
    let uses_lego = state.ingress.settings.acme.as_ref().is_some_and(is_dns);
    let previous = order(state, host);
    if uses_lego && previous.attempts > 0 && previous.error.is_none() {
        let message = format!("the previous order ended with its server; {}", lego::leftover_warning(host));
        state.record(now_ms, EventKind::CertFailed, host, message);
    }
    let order = order(state, host);
    let backoff_ms = FIRST_BACKOFF_MS.saturating_mul(4_u64.saturating_pow(order.attempts));
    order.not_before_ms = now_ms + backoff_ms.min(BACKOFF_MAX_MS);
    order.attempts = order.attempts.saturating_add(1);
}

/// Makes every proxy answer these HTTP-01 challenges.
pub fn publish(state: &mut State, host: &str, challenges: BTreeMap<String, String>) {
    order(state, host).challenges = challenges;
}

pub fn fail(state: &mut State, host: &str, error: &str, is_rate_limited: bool, now_ms: u64) {
    let order = order(state, host);
    if is_rate_limited {
        order.not_before_ms = order.not_before_ms.max(now_ms + ORDERS_WINDOW_MS);
    }
    (order.error, order.challenges) = (Some(error.to_owned()), BTreeMap::new());
    let message = format!("{error}; next attempt at {}", rfc3339(order.not_before_ms));
    state.record(now_ms, EventKind::CertFailed, host, message);
}

/// Records that the authority is busy, and has asked to wait for `retry_after_ms`. That does not count as an attempt.
pub fn postpone(state: &mut State, host: &str, error: &str, retry_after_ms: u64, now_ms: u64) {
    let order = order(state, host);
    // An authority that keeps asking for a short wait must not use up the orders of all names.
    let least_ms = 1_000_u64.saturating_mul(2_u64.saturating_pow(order.postponements)).min(HOUR_MS);
    order.not_before_ms = now_ms + retry_after_ms.clamp(least_ms, RETRY_AFTER_MAX_MS);
    (order.attempts, order.postponements) = (order.attempts.saturating_sub(1), order.postponements.saturating_add(1));
    fail(state, host, error, false, now_ms);
}

/// Stores a certificate that the authority at the directory `issuer` has issued.
pub fn complete(state: &mut State, host: &str, issuer: &str, mut certificate: Certificate, now_ms: u64) {
    if state.certificates.get(&key(host)).is_some_and(|record| record.is_for_server) {
        (certificate.is_for_server, certificate.hosts) = (true, vec![host.to_owned()]);
        state.certificates.remove(&server_names::upload_key(host));
    } else if server_names::find(state, host).is_some() {
        // A certificate was uploaded for the servers during the order.
        state.certificates.remove(&key(host));
        return;
    }
    // If a clock is wrong, the certificate can look due at once.
    let not_before_ms = now_ms + (certificate.not_after_ms.saturating_sub(now_ms) / 4).max(10_000);
    let message = format!("issued by {issuer}, valid until {}", rfc3339(certificate.not_after_ms));
    let acme = Some(AcmeOrder { issuer: issuer.to_owned(), not_before_ms, issued_ms: now_ms, ..AcmeOrder::default() });
    state.certificates.insert(key(host), Arc::new(Certificate { acme, ..certificate }));
    state.record(now_ms, EventKind::CertStored, host, message);
}

/// Lets failed orders start again at once, after the ACME settings have changed.
pub(crate) fn reset_backoff(state: &mut State) {
    for certificate in state.certificates.values_mut().filter(|certificate| certificate.acme.is_some()) {
        let order = Arc::make_mut(certificate).acme.get_or_insert_default();
        (order.attempts, order.postponements, order.not_before_ms) = (0, 0, 0);
    }
}

/// The records that need attention: each with its new condition, or with None if it is to be removed.
pub fn review(state: &State, table: &Table, now_ms: u64) -> Vec<(String, Option<&'static str>)> {
    let has_acme = state.certificates.values().any(|certificate| certificate.acme.is_some());
    let coverage = Coverage::of(state);
    let served = |host: &String| coverage.find(host).map_or_else(|| key(host), |(best, _)| best.to_owned());
    let mut used: HashSet<String> = table.tls_hosts().take_while(|_| has_acme).map(served).collect();
    used.extend(server_names::ordered(state).map(|name| key(name)));
    let action = |(key, certificate): (&String, &Arc<Certificate>)| {
        let is_valid = |(_, best): (&str, &Certificate)| condition(best, now_ms) == "valid";
        match (&certificate.acme, condition(certificate, now_ms)) {
            // Another certificate, such as a wildcard, has taken over.
            (Some(_), "expiring") if coverage.find(shown_name(key)).is_some_and(is_valid) && !used.contains(key) => {
                Some((key.clone(), None))
            }
            // An unused certificate is kept while it is valid, so that redeploying a stack needs no new order.
            (Some(order), _) if !used.contains(key) || !state.ingress.is_enabled => {
                let is_over = certificate.not_after_ms.max(order.not_before_ms + HOUR_MS) < now_ms;
                is_over.then(|| (key.clone(), None))
            }
            (_, news @ ("expiring" | "expired")) if certificate.reported != news => Some((key.clone(), Some(news))),
            _ => None,
        }
    };
    state.certificates.iter().filter(|(key, _)| *key != SELF_SIGNED).filter_map(action).collect()
}

/// Carries out [`review`].
pub fn maintain(state: &mut State, table: &Table, now_ms: u64) {
    for (key, news) in review(state, table, now_ms) {
        let (Some(news), Some(certificate)) = (news, state.certificates.get_mut(&key)) else {
            state.certificates.remove(&key);
            continue;
        };
        Arc::make_mut(certificate).reported = news.to_owned();
        let advice = match &certificate.acme {
            Some(_) => "`remuda cert ls` shows why it was not renewed",
            None if certificate.is_for_server => "replace it with `remuda cert server`",
            None => "replace it with `remuda cert add`",
        };
        let (kind, verb) =
            if news == "expired" { (EventKind::CertExpired, "expired") } else { (EventKind::CertExpiring, "expires") };
        let message = format!("{verb} at {}; {advice}", rfc3339(certificate.not_after_ms));
        state.record(now_ms, kind, shown_name(&key), message);
    }
}
