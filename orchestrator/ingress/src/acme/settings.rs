//! Validation of the ACME settings.

use std::net::{IpAddr, SocketAddr};

use remuda_api::ingress::{AcmeSettings, DnsChallenge};

use super::{providers, transport};
use crate::certificates::is_dns_name;

/// An order has to end within 30 minutes.
const WAIT_MAX_SECONDS: u32 = 20 * 60;

/// Validates the settings without contacting the authority.
pub(crate) fn check(settings: &AcmeSettings) -> Result<(), String> {
    let url = settings.directory.parse::<http::Uri>().ok();
    if !url.is_some_and(|url| url.scheme_str() == Some("https") && url.host().is_some()) {
        return Err(format!("the directory {:?} is not an https:// URL", settings.directory));
    }
    let is_address = |email: &&String| email.contains('@') && !email.contains(|c: char| c.is_whitespace() || c == ',');
    if let Some(email) = settings.email.as_ref().filter(|email| !is_address(email)) {
        return Err(format!("{email:?} is not an email address"));
    }
    if settings.eab.as_ref().is_some_and(|eab| eab.key_id.trim().is_empty()) {
        return Err("the key ID of the external account is empty".into());
    }
    settings.dns.as_ref().map_or(Ok(()), check_dns)?;
    settings.ca_pem.as_deref().map_or(Ok(()), |pem| transport::roots(pem).map(drop))
}

fn check_dns(dns: &DnsChallenge) -> Result<(), String> {
    providers::check(dns)?;
    if let Some(domain) = dns.domains.iter().find(|domain| !is_dns_name(domain)) {
        return Err(format!("{domain:?} is not a domain in lower case, such as example.com"));
    }
    let is_server = |text: &str| {
        let host = text.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(text, |(host, _)| host);
        text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok() || is_dns_name(host)
    };
    if let Some(resolver) = dns.resolvers.iter().find(|resolver| !is_server(resolver)) {
        return Err(format!("the resolver {resolver:?} is not HOST or HOST:PORT"));
    }
    if dns.propagation_wait_seconds > WAIT_MAX_SECONDS {
        return Err(format!("the propagation wait can be at most {WAIT_MAX_SECONDS} seconds"));
    }
    Ok(())
}
