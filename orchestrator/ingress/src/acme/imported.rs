//! A DNS provider that was imported with the whole environment of another proxy.

use remuda_api::ingress::AcmeSettings;

use super::providers;

/// Removes the variables that the provider does not use, or the provider if it cannot work. Returns warnings.
pub fn prune(settings: &mut AcmeSettings) -> Vec<String> {
    let Some(dns) = &mut settings.dns else { return Vec::new() };
    let provider = dns.provider.clone();
    let unused = dns.variables.extract_if(.., |name, _| !providers::uses(&provider, name));
    let unused: Vec<String> = unused.map(|(name, _)| name).collect();
    if let Err(error) = providers::check(dns) {
        settings.dns = None;
        return vec![format!("not imported: DNS-01, so names are validated by HTTP-01: {error}")];
    }
    let warning = || format!("not imported: {}, which the DNS provider {provider} does not use", unused.join(", "));
    (!unused.is_empty()).then(warning).into_iter().collect()
}
