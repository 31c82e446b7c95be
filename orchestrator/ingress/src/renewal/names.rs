//! The names that ACME provides certificates for, and the challenge and renewal time of each.

use std::collections::HashMap;
use std::net::IpAddr;

use remuda_api::ingress::AcmeSettings;
use remuda_decide::state::{AcmeOrder, Certificate, State};

use crate::certificates::{ACME_PREFIX, Coverage, condition};
use crate::server_names;
use crate::table::Table;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Challenge {
    Http,
    Dns,
}

impl Challenge {
    pub fn name(self) -> &'static str {
        match self {
            Challenge::Http => "http-01",
            Challenge::Dns => "dns-01",
        }
    }
}

/// The key of the record for a name.
pub fn key(host: &str) -> String {
    format!("{ACME_PREFIX}{host}")
}

/// How a name is validated. None if it cannot be: only DNS-01 validates a wildcard.
pub fn challenge(settings: &AcmeSettings, host: &str) -> Option<Challenge> {
    let name = host.strip_prefix("*.").unwrap_or(host);
    let is_below =
        |domain: &String| name.strip_suffix(domain.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if name.contains('*') || name.parse::<IpAddr>().is_ok() {
        None
    } else if settings.dns.as_ref().is_some_and(|dns| dns.domains.is_empty() || dns.domains.iter().any(is_below)) {
        Some(Challenge::Dns)
    } else {
        (name == host).then_some(Challenge::Http)
    }
}

/// Whether the certificate may stay. Changing the directory replaces all but the imported ones.
pub(super) fn has_current_issuer(settings: &AcmeSettings, order: &AcmeOrder) -> bool {
    order.is_imported || order.issuer == settings.directory
}

/// When a certificate is to be renewed: as the authority suggests, or else after two thirds of its lifetime.
pub(super) fn renewal_ms(settings: &AcmeSettings, certificate: &Certificate) -> u64 {
    let Some(order) = certificate.acme.as_ref().filter(|order| has_current_issuer(settings, order)) else { return 0 };
    let lifetime_ms = certificate.not_after_ms.saturating_sub(certificate.not_before_ms);
    match order.suggested_ms {
        // A wrong suggestion must leave time for retries.
        Some(suggested_ms) => suggested_ms.min(certificate.not_after_ms - lifetime_ms / 10),
        None => certificate.not_after_ms - lifetime_ms / 3,
    }
}

/// The names that ACME must provide a certificate for: those without a current uploaded one. A wildcard stands for the
/// names that it covers, if a route has it or its certificate is stored. A name can appear more than once.
pub fn wanted<'a>(state: &'a State, table: &'a Table, now_ms: u64) -> impl Iterator<Item = &'a String> {
    let mut names = Vec::new();
    let Some(settings) = state.ingress.settings.acme.as_ref().filter(|_| state.ingress.is_enabled) else {
        return names.into_iter();
    };
    let uploaded = Coverage::among(state, |held| held.acme.is_none() && condition(held, now_ms) == "valid");
    let issued = |name: &str| state.certificates.get(&key(name)).filter(|held| !held.chain_pem.is_empty());
    let stored = state.certificates.values().filter(|held| held.acme.is_some()).flat_map(|held| &held.hosts);
    let wildcards: HashMap<&str, &String> =
        table.tls_hosts().chain(stored).filter_map(|name| Some((name.strip_prefix("*.")?, name))).collect();
    names.extend(server_names::ordered(state));
    for host in
        table.tls_hosts().filter(|host| uploaded.find(host).is_none() && server_names::find(state, host).is_none())
    {
        let wildcard = host.split_once('.').and_then(|(_, parent)| wildcards.get(parent).copied());
        let is_covered = match wildcard.filter(|wildcard| *wildcard != host) {
            Some(wildcard) if challenge(settings, wildcard).is_some() => {
                names.push(wildcard);
                // A name keeps renewing its own certificate until the wildcard has one.
                issued(host).is_none() || issued(wildcard).is_some_and(|held| condition(held, now_ms) == "valid")
            }
            // It cannot be renewed, so the names get their own certificates when it is due.
            Some(wildcard) => issued(wildcard).is_some_and(|held| renewal_ms(settings, held) > now_ms),
            None => false,
        };
        if !is_covered && challenge(settings, host).is_some() {
            names.push(host);
        }
    }
    names.into_iter()
}
