//! Finds the servers that a URL in a Traefik definition names.
//!
//! The proxy can reach every routed service, so a URL must not lead where its author may not go. The name of a service
//! follows the ownership rules. An IP address needs host access. Without host access, the proxy drops the addresses of
//! any other name that are local, are private or belong to the fleet.

use std::net::{IpAddr, SocketAddr};

use http::Uri;
use remuda_decide::state::Service;
use remuda_routes::part::Targets;
use remuda_routes::{Backend, BackendProtocol, NamedBackend};

use super::lookup::{Lookup, Rights, Scope};
use crate::entry;
use crate::index::Topic;

pub(super) struct Url {
    pub protocol: BackendProtocol,
    /// In lower case, and without the brackets of an IPv6 address.
    pub host: String,
    pub port: u16,
    /// The host and port as they were written.
    pub authority: String,
    /// With the query.
    pub path: String,
}

impl Url {
    /// Errors do not repeat the URL, which can contain a secret.
    pub fn parse(text: &str) -> Result<Url, String> {
        let uri: Uri = text.parse().map_err(|_| "the address is not a valid URL")?;
        let protocol = protocol(uri.scheme_str().ok_or("the address must start with http:// or https://")?)?;
        let authority = uri.authority().ok_or("the address has no host")?;
        if authority.as_str().contains('@') {
            return Err("a user name in the address is not supported".into());
        }
        let port = match authority.as_str()[authority.host().len()..].strip_prefix(':') {
            Some(port) => port.parse().ok().filter(|port| *port != 0).ok_or("the address has an invalid port")?,
            None if protocol == BackendProtocol::Https => 443,
            None => 80,
        };
        Ok(Url {
            protocol,
            host: authority.host().trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase(),
            port,
            authority: authority.to_string(),
            path: format!("{}{}", uri.path(), uri.query().map(|query| format!("?{query}")).unwrap_or_default()),
        })
    }
}

pub(super) fn protocol(scheme: &str) -> Result<BackendProtocol, String> {
    match scheme {
        "http" => Ok(BackendProtocol::Http),
        "https" => Ok(BackendProtocol::Https),
        "h2c" => Ok(BackendProtocol::H2c),
        other => Err(format!("the backend scheme {other:?} is not supported: use http, https or h2c")),
    }
}

/// Its name and its aliases, which include `container_name`.
fn bare_names(service: &Service) -> impl Iterator<Item = String> {
    let aliases = service.spec.networks.values().flat_map(|attachment| &attachment.aliases);
    std::iter::once(&service.name).chain(aliases).map(|name| name.to_ascii_lowercase())
}

/// The names that include its stack: those of Remuda's DNS, of Swarm, and of Compose's first container.
fn full_names(service: &Service) -> impl Iterator<Item = String> {
    let Service { stack, name, .. } = service;
    let names = [format!("{name}.{stack}"), format!("{stack}_{name}"), format!("{stack}-{name}-1")];
    names.into_iter().map(|name| name.to_ascii_lowercase())
}

/// All names under which a URL finds the service.
pub(super) fn names(service: &Service) -> impl Iterator<Item = String> {
    bare_names(service).chain(full_names(service))
}

/// Adds the servers of `url` to `targets`. `weight` replaces that of a service.
pub(super) fn add<'a>(
    lookup: &mut Lookup<'_, 'a>,
    scope: Scope<'a>,
    rights: Rights,
    url: &Url,
    weight: Option<u32>,
    targets: &mut Targets,
) -> Result<(), String> {
    let is_trusted = |author: &Service| author.allows_net_raw && author.confined_to.is_none();
    let has_host_access = lookup.state().fleet.settings.host_access && scope.service().is_none_or(is_trusted);
    let Url { host, port, .. } = url;
    let address = if host == "localhost" { Ok(IpAddr::from([127, 0, 0, 1])) } else { host.parse::<IpAddr>() };
    if let Ok(ip) = address {
        if !has_host_access {
            return Err(format!("the address {host} needs host access: name a service, or deploy with such a key"));
        }
        if ip.to_canonical().is_loopback() || ip.is_unspecified() {
            return Err(format!("{host} would be the proxy's own container: name a service or a host's address"));
        }
        targets.addresses.push(Backend { address: SocketAddr::new(ip, *port), weight: weight.unwrap_or(1) });
        return Ok(());
    }
    let services = services(lookup, scope, rights, host)?;
    if services.is_empty() {
        let (name, weight) = (host.clone(), weight.unwrap_or(1));
        targets.names.push(NamedBackend { name, port: *port, weight, is_unrestricted: has_host_access });
    }
    for service in services {
        let mut target = entry::target(service, *port)?;
        target.weight = weight.unwrap_or(target.weight);
        targets.services.push(target);
    }
    Ok(())
}

/// Empty for a name outside the fleet.
fn services<'a>(
    lookup: &mut Lookup<'_, 'a>,
    scope: Scope<'a>,
    rights: Rights,
    host: &str,
) -> Result<Vec<&'a Service>, String> {
    let name = host.strip_prefix("tasks.").unwrap_or(host);
    let all = lookup.indexed(&Topic::Address(name));
    let is_own = |service: &&Service| scope.service().is_some_and(|user| user.stack == service.stack);
    // `STACK_SERVICE` and `STACK-SERVICE-1` can also be any other service's name, so a limited key could choose them.
    let is_full = |one: &&Service| match one.confined_to.is_some() && !is_own(one) {
        true => name.eq_ignore_ascii_case(&format!("{}.{}", one.name, one.stack)),
        false => full_names(one).any(|own| own == name),
    };
    let is_named =
        |one: &&Service| bare_names(one).any(|own| own == name) || (!is_full(one) && names(one).any(|own| own == name));
    let bare: Vec<&Service> = all.iter().copied().filter(is_named).collect();
    let full: Vec<&Service> = all.iter().copied().filter(is_full).collect();
    let own: Vec<&Service> = bare.iter().copied().filter(is_own).collect();
    let (mut found, is_bare) = match (own.is_empty(), full.is_empty()) {
        (false, _) => (own, true),
        (true, false) => (full, false),
        (true, true) => (bare, true),
    };
    found.retain(|holder| lookup.borrow(scope, rights, &holder.name, holder, is_bare));
    let Some(first) = found.first() else {
        let is_outside = is_bare && host.contains('.');
        let error =
            || format!("there is no service {name:?} that it may use: write SERVICE.STACK, or share the service");
        return if is_outside { Ok(Vec::new()) } else { Err(error()) };
    };
    match found.iter().find(|other| other.stack != first.stack) {
        Some(second) => Err(format!("{name:?} can mean {} or {}: write SERVICE.STACK", first.path(), second.path())),
        None => Ok(found),
    }
}
