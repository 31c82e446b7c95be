//! Imports one of Traefik's certificate resolvers as the ACME settings.

use std::collections::BTreeMap;

use remuda_api::blob::Content;
use remuda_api::ingress::{AcmeSettings, DnsChallenge, ExternalAccount, IngressSettings};

use super::installation::Installation;
use super::tree::Tree;

/// Traefik's default.
const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// `used` are the resolvers that entry points and routers name. The first of them is taken, or else the first of all,
/// because the labels of any stack can name it. Existing ACME settings are never replaced.
pub fn convert(
    installation: &Installation,
    all: &mut Tree,
    used: &[String],
    settings: &mut IngressSettings,
    notes: &mut Vec<String>,
) -> Result<(), String> {
    let mut resolvers = all.children("certificatesResolvers");
    resolvers.sort_by_key(|(name, tree)| {
        (!tree.has_section("acme"), used.iter().position(|own| own == name).unwrap_or(usize::MAX))
    });
    for (index, (name, mut tree)) in resolvers.into_iter().enumerate() {
        if index > 0 || !tree.has_section("acme") {
            notes.push(format!("resolver {name}: the ingress has one ACME resolver, which every resolver name means"));
            continue;
        }
        if settings.acme.is_some() {
            notes.push(format!(
                "resolver {name}: the ingress keeps its ACME and DNS settings; --reset replaces all settings"
            ));
            continue;
        }
        let mut acme = tree.section("acme");
        let converted = resolver(installation, &mut acme, notes);
        settings.acme = Some(converted.map_err(|error| format!("resolver {name}: {error}"))?);
        tree.restore("acme", acme);
        all.restore(&format!("certificatesResolvers.{name}"), tree);
    }
    Ok(())
}

fn resolver(installation: &Installation, acme: &mut Tree, notes: &mut Vec<String>) -> Result<AcmeSettings, String> {
    if let Some(path) = acme.take("storage") {
        notes.push(format!("the certificates in {path}: run `remuda cert import` first, or they are ordered again"));
    }
    let has_http = acme.discard("httpChallenge");
    let dns = dns(installation, acme, notes)?;
    if acme.discard("tlsChallenge") && !has_http && dns.is_none() {
        notes.push("tlsChallenge: names are validated by HTTP-01 instead, so port 80 must be open".into());
    }
    let mut authorities = acme.list("caCertificates");
    authorities.extend(installation.variables().get("LEGO_CA_CERTIFICATES").cloned());
    let read = |path: &String| installation.file(path).ok_or_else(|| format!("{path} is not on this machine"));
    let authorities = authorities.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    // A contact is optional, and Traefik serves its routers whatever the authority makes of it.
    let mut email = acme.take("email");
    if email.take_if(|email| !email.contains('@')).is_some() {
        notes.push("the resolver's email, which is not an email address".into());
    }
    let hmac_key = acme.take("eab.hmacEncoded").map(|key| Content(key.into_bytes()));
    Ok(AcmeSettings {
        directory: acme.take("caServer").unwrap_or_else(|| LETS_ENCRYPT.into()),
        email,
        ca_pem: Some(authorities.join("\n")).filter(|text| !text.is_empty()),
        eab: acme.take("eab.kid").map(|key_id| ExternalAccount { key_id, hmac_key }),
        dns,
    })
}

fn dns(installation: &Installation, acme: &mut Tree, notes: &mut Vec<String>) -> Result<Option<DnsChallenge>, String> {
    acme.take("dnsChallenge");
    let Some(provider) = acme.take("dnsChallenge.provider") else { return Ok(None) };
    let mut variables = BTreeMap::new();
    for (name, value) in installation.variables() {
        let plain = name.strip_suffix("_FILE").unwrap_or(name);
        // The server knows which of the others the provider uses.
        if value.is_empty() || !plain.contains('_') || plain.starts_with("TRAEFIK_") || plain == "LEGO_CA_CERTIFICATES"
        {
            continue;
        }
        match if plain == name { Some(value.clone()) } else { installation.file(value) } {
            Some(value) => drop(variables.insert(plain.to_owned(), Some(Content(value.trim_end().into())))),
            None => notes.push(format!("{name}: {value} is not on this machine")),
        }
    }
    let mut either = |keys: [&str; 2]| -> Result<_, String> { Ok(acme.duration(keys[0])?.or(acme.duration(keys[1])?)) };
    let delay = either(["dnsChallenge.propagation.delayBeforeChecks", "dnsChallenge.delayBeforeCheck"])?;
    let skips =
        [acme.flag("dnsChallenge.propagation.disableChecks")?, acme.flag("dnsChallenge.disablePropagationCheck")?];
    Ok(Some(DnsChallenge {
        provider,
        variables,
        domains: Vec::new(),
        resolvers: acme.list("dnsChallenge.resolvers"),
        skip_propagation_check: skips.contains(&Some(true)),
        propagation_wait_seconds: delay.map_or(0, |delay| u32::try_from(delay.as_secs()).unwrap_or(u32::MAX)),
    }))
}
