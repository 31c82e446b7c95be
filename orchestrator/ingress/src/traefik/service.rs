//! Converts the options of a Traefik service: its servers, the protocol that they speak, and stickiness.

use remuda_routes::part::Targets;
use remuda_routes::{BackendProtocol, BackendTls, Cookie, SameSite};
use sha2::{Digest, Sha256};

use super::address::{self, Url};
use super::labels::Options;
use super::lookup::{Found, Lookup, Rights, without_provider};
use super::secrets;
use crate::entry;
use crate::index::Kind;

/// Traefik's name for the `serversTransport` of its static configuration.
const DEFAULT_TRANSPORT: &str = "default@internal";

#[derive(Default)]
pub(super) struct Backends {
    pub targets: Targets,
    pub sticky: Option<Cookie>,
    pub rewrite_host: bool,
}

impl Backends {
    /// `found` has the definitions of the service that `reference` names.
    pub fn of<'a>(
        lookup: &mut Lookup<'_, 'a>,
        kind: Kind,
        rights: Rights,
        reference: &str,
        found: Vec<Found<'a>>,
    ) -> Result<Backends, String> {
        let first = found.first().ok_or_else(|| format!("no service defines {reference:?}"))?.scope;
        let stack = first.service().map(|service| &service.stack);
        if let Some(second) = found.iter().find(|other| other.scope.service().map(|service| &service.stack) != stack) {
            return Err(format!("both {} and {} define the service {reference:?}", first.path(), second.scope.path()));
        }
        let mut backends = Backends::default();
        for definition in found {
            let author = definition.scope;
            let added = backends.add(lookup, kind == Kind::TcpService, rights, without_provider(reference), definition);
            added.map_err(|error| secrets::hide_values(lookup.settings(), author, error))?;
        }
        Ok(backends)
    }

    fn add<'a>(
        &mut self,
        lookup: &mut Lookup<'_, 'a>,
        is_tcp: bool,
        rights: Rights,
        name: &str,
        found: Found<'a>,
    ) -> Result<(), String> {
        let Found { scope, mut options } = found;
        let servers = match scope.service() {
            Some(_) => vec![options.section("loadbalancer.server.")],
            None => options.objects("loadbalancer.servers"),
        };
        let mut protocols = Vec::new();
        for mut server in servers {
            let weight = server.number("weight")?;
            let (url, scheme) = if is_tcp {
                let scheme = if server.is_set("tls")? { "https" } else { "http" };
                (server.text("address").map(|address| format!("{scheme}://{address}")), scheme)
            } else {
                let url = server.owned("url");
                let scheme = if url.is_none() { server.text("scheme") } else { None };
                (url, scheme.unwrap_or("http"))
            };
            if let Some(url) = url {
                let url = Url::parse(&url)?;
                address::add(lookup, scope, rights, &url, weight, &mut self.targets)?;
                protocols.push(url.protocol);
            } else {
                let service = scope.service().ok_or_else(|| format!("a server of {name:?} has no address"))?;
                let port = server.number("port")?.or(entry::known_ports(&service.spec).first().copied());
                let port = port.or(service.image_port).filter(|port| *port != 0).ok_or_else(|| {
                    let kind = if is_tcp { "tcp" } else { "http" };
                    format!(
                        "its port is unknown until a container runs whose image exposes one: to choose it, add the label \
                         traefik.{kind}.services.{name}.loadbalancer.server.port"
                    )
                })?;
                let mut target = entry::target(service, port)?;
                target.weight = weight.unwrap_or(target.weight);
                self.targets.services.push(target);
                protocols.push(address::protocol(scheme)?);
            }
            server.finish()?;
        }
        protocols.dedup();
        if is_tcp {
            lookup.ignore(&mut options, &["loadbalancer.terminationDelay"], "each side closes its own half");
        } else {
            self.rewrite_host = options.flag("loadbalancer.passhostheader")? == Some(false);
            self.sticky = sticky(name, &mut options)?;
        }
        let reference = if is_tcp { None } else { options.text("loadbalancer.serverstransport") };
        let tls = transport(lookup, reference.unwrap_or(DEFAULT_TRANSPORT), is_tcp)?;
        let reason = match scope.service() {
            Some(_) => "the service's own health check selects backends",
            None => "the proxy does not check servers outside the fleet",
        };
        lookup.ignore(&mut options, &["loadbalancer.healthcheck"], reason);
        lookup.ignore(&mut options, &["loadbalancer.responseForwarding.flushInterval"], "responses are never buffered");
        options.finish()?;
        let [protocol] = protocols[..] else {
            return Err(format!("the service {name:?} needs servers that all have the same scheme"));
        };
        self.targets.protocol = protocol;
        self.targets.tls = if protocol == BackendProtocol::Https { tls } else { BackendTls::default() };
        Ok(())
    }
}

/// The static `serversTransport` does not apply to TCP services.
fn transport(lookup: &mut Lookup, reference: &str, is_tcp: bool) -> Result<BackendTls, String> {
    let is_default = reference == DEFAULT_TRANSPORT;
    let mut options = match lookup.imported(Kind::Transport, reference) {
        _ if is_tcp => return Ok(BackendTls::default()),
        Some(options) => options,
        None if is_default => Options::default(),
        None => return Err(format!("no imported file defines the servers transport {reference:?}")),
    };
    let is_skipped = is_default && lookup.settings().skip_backend_verification;
    let tls = BackendTls {
        server_name: options.owned("servername"),
        ca_pem: authorities(&options.list("rootcas"))?,
        insecure_skip_verify: options.is_set("insecureskipverify")? || is_skipped,
    };
    let keys = ["forwardingTimeouts", "maxIdleConnsPerHost", "disableHTTP2"];
    lookup.ignore(&mut options, &keys, "the proxy manages its backend connections itself");
    options.finish().map(|()| tls).map_err(|error| format!("servers transport {reference:?}: {error}"))
}

/// Traefik accepts certificates or the paths of files. The proxy has no files.
pub(super) fn authorities(items: &[&str]) -> Result<Option<String>, String> {
    match items.iter().all(|item| item.contains("-----BEGIN CERTIFICATE-----")) {
        true => Ok(Some(items.join("\n")).filter(|text| !text.is_empty())),
        false => Err("a CA must be given as PEM text, because the proxy reads no files".into()),
    }
}

fn sticky(service_name: &str, options: &mut Options) -> Result<Option<Cookie>, String> {
    let switch = options.flag("loadbalancer.sticky.cookie")?.or(options.flag("loadbalancer.sticky")?);
    let mut cookie = options.section("loadbalancer.sticky.cookie.");
    if !switch.unwrap_or(cookie.first_key().is_some()) {
        return Ok(None);
    }
    let default_name = || format!("_{}", hex::encode(&Sha256::digest(service_name)[..3]));
    let sticky = Cookie {
        name: cookie.text("name").map_or_else(default_name, str::to_owned),
        domain: cookie.text("domain").map(str::to_owned),
        max_age_seconds: cookie.number("maxage")?.filter(|seconds| *seconds != 0),
        secure: cookie.is_set("secure")?,
        http_only: cookie.is_set("httponly")?,
        same_site: match cookie.text("samesite").map(str::to_ascii_lowercase).as_deref() {
            None | Some("") => None,
            Some("none") => Some(SameSite::None),
            Some("lax") => Some(SameSite::Lax),
            Some("strict") => Some(SameSite::Strict),
            Some(other) => return Err(format!("`sameSite` must be none, lax or strict, not {other:?}")),
        },
    };
    cookie.finish().map(|()| Some(sticky))
}
