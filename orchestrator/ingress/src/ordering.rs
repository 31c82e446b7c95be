//! Decides which names of a route ACME orders certificates for.

use std::collections::HashSet;

use remuda_api::ingress::IngressSettings;

/// Limits the orders that one router or setting can cause.
pub(crate) const DOMAINS_MAX: usize = 100;

/// What a route asks to be ordered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ordering {
    /// The host names of its rule.
    #[default]
    Hosts,
    /// Traefik's `tls.domains`, in lower case.
    Domains(Vec<String>),
    Nothing,
}

impl Ordering {
    /// The names to order for a route that terminates TLS for `hosts`.
    pub(crate) fn names(&self, mut hosts: Vec<String>) -> Vec<String> {
        match self {
            Ordering::Nothing => Vec::new(),
            Ordering::Hosts => hosts,
            // `renewal` orders a name that a wildcard covers only if it cannot order the wildcard.
            Ordering::Domains(domains) => {
                hosts.retain(|host| domains.iter().any(|domain| is_below(host, domain)));
                hosts.extend(domains.iter().cloned());
                hosts
            }
        }
    }

    /// Replaces these domains with the route's own `hosts` that they cover.
    pub(crate) fn leave_out(&mut self, foreign: &HashSet<&str>, hosts: &[String]) {
        let Ordering::Domains(domains) = self else { return };
        domains.retain(|domain| !foreign.contains(domain.as_str()));
        let is_uncovered = |host: &&String| foreign.iter().any(|domain| host == domain || is_below(host, domain));
        domains.extend(hosts.iter().filter(is_uncovered).cloned());
    }
}

/// Whether `tls.domains` has an effect. Without one of these settings, each host name has its own certificate.
pub(crate) fn uses_domains(settings: &IngressSettings) -> bool {
    settings.require_resolver || settings.acme.as_ref().is_some_and(|acme| acme.dns.is_some())
}

/// The wildcard of a certificate stands for one label.
pub(crate) fn is_below(host: &str, wildcard: &str) -> bool {
    wildcard.strip_prefix("*.").is_some_and(|name| host.split_once('.').unzip().1 == Some(name))
}

/// Accepts a name in lower case, which can start with `*.`.
pub(crate) fn check_domain(domain: &str) -> Result<(), String> {
    let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_valid);
    let is_name = domain.len() <= 253 && domain.strip_prefix("*.").unwrap_or(domain).split('.').all(is_label);
    is_name.then_some(()).ok_or_else(|| format!("{domain:?} is not a name such as example.com or *.example.com"))
}
