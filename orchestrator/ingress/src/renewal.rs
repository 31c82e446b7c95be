//! Decides when to order a certificate, and reports certificates that expire.
//!
//! The back-off is stored before an order starts. A server that crashes in the middle of every order therefore stays
//! within the authority's rate limits too.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_decide::state::{AcmeOrder, Certificate, State};

use crate::certificates::{ACME_PREFIX, CERTIFICATES_MAX, Coverage, SELF_SIGNED, condition, shown_name};
use crate::table::Table;

const HOUR_MS: u64 = 3_600_000;
/// Quadruples with each failure, which makes four attempts in the first hour. Let's Encrypt allows five.
const FIRST_BACKOFF_MS: u64 = 60_000;
const BACKOFF_MAX_MS: u64 = 24 * HOUR_MS;
/// Let's Encrypt allows an account 300 orders in three hours.
const ORDERS_MAX: usize = 250;
const ORDERS_WINDOW_MS: u64 = 3 * HOUR_MS;

/// The host names that ACME must provide a certificate for: those without a current uploaded one.
pub fn wanted<'a>(state: &'a State, table: &'a Table, now_ms: u64) -> impl Iterator<Item = &'a String> {
    let is_on = state.ingress.is_enabled && state.ingress.settings.acme.is_some();
    let uploaded = Coverage::among(state, |held| held.acme.is_none() && condition(held, now_ms) == "valid");
    table.tls_hosts().take_while(move |_| is_on).filter(move |host| can_validate(host) && uploaded.find(host).is_none())
}

/// HTTP-01 cannot validate a wildcard.
fn can_validate(host: &str) -> bool {
    !host.contains('*') && host.parse::<IpAddr>().is_err()
}

/// When the next order for a record is due, in Unix milliseconds: after two thirds of the certificate's lifetime.
pub fn due_ms(state: &State, certificate: &Certificate) -> u64 {
    let (Some(order), Some(acme)) = (&certificate.acme, &state.ingress.settings.acme) else { return u64::MAX };
    let lifetime_ms = certificate.not_after_ms.saturating_sub(certificate.not_before_ms);
    let renewal_ms = if order.issuer == acme.directory { certificate.not_after_ms - lifetime_ms / 3 } else { 0 };
    renewal_ms.max(order.not_before_ms)
}

/// The host name to order a certificate for now.
pub fn next_order(state: &State, table: &Table, now_ms: u64) -> Option<String> {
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
        .map(|host| (due(host), host))
        .min()
        .filter(|(at, _)| *at <= now_ms)
        .map(|(_, host)| host.clone())
}

pub fn key(host: &str) -> String {
    format!("{ACME_PREFIX}{host}")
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

/// Stores a certificate that the authority at the directory `issuer` has issued.
pub fn complete(state: &mut State, host: &str, issuer: &str, certificate: Certificate, now_ms: u64) {
    // If a clock is wrong, the certificate can look due at once.
    let not_before_ms = now_ms + (certificate.not_after_ms.saturating_sub(now_ms) / 4).max(10_000);
    let message = format!("issued by {issuer}, valid until {}", rfc3339(certificate.not_after_ms));
    let acme = Some(AcmeOrder { issuer: issuer.to_owned(), not_before_ms, ..AcmeOrder::default() });
    state.certificates.insert(key(host), Arc::new(Certificate { acme, ..certificate }));
    state.record(now_ms, EventKind::CertStored, host, message);
}

/// Lets failed orders start again at once, after the ACME settings have changed.
pub(crate) fn reset_backoff(state: &mut State) {
    for certificate in state.certificates.values_mut().filter(|certificate| certificate.acme.is_some()) {
        let order = Arc::make_mut(certificate).acme.get_or_insert_default();
        (order.attempts, order.not_before_ms) = (0, 0);
    }
}

/// The records that need attention: each with its new condition, or with None if it is to be removed.
pub fn review(state: &State, table: &Table, now_ms: u64) -> Vec<(String, Option<&'static str>)> {
    let has_acme = state.certificates.values().any(|certificate| certificate.acme.is_some());
    let used: HashSet<&str> = table.tls_hosts().take_while(|_| has_acme).map(String::as_str).collect();
    let coverage = Coverage::of(state);
    let action = |(key, certificate): (&String, &Arc<Certificate>)| {
        let host = shown_name(key);
        let is_used = used.contains(host) && coverage.find(host).is_none_or(|(best, _)| best == key);
        match (&certificate.acme, condition(certificate, now_ms)) {
            // An unused certificate is kept while it is valid, so that redeploying a stack needs no new order.
            (Some(order), _) if !is_used || !state.ingress.is_enabled => {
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
            None => "replace it with `remuda cert add`",
        };
        let (kind, verb) =
            if news == "expired" { (EventKind::CertExpired, "expired") } else { (EventKind::CertExpiring, "expires") };
        let message = format!("{verb} at {}; {advice}", rfc3339(certificate.not_after_ms));
        state.record(now_ms, kind, shown_name(&key), message);
    }
}
