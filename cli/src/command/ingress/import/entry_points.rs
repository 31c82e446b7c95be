//! Imports Traefik's entry points, and those of their options that the ingress has once for all ports.

use std::collections::BTreeSet;

use remuda_api::ingress::{EntryPointOptions, EntryPointRedirect, IngressSettings};
use remuda_api::spec::{NetworkMode, Protocol};

use super::installation::Installation;
use super::tree::Tree;
use crate::command::ingress::options::milliseconds;

/// Traefik's own API. Routers do not get it by default.
const INTERNAL: &str = "traefik";
const ALL_ADDRESSES: [&str; 4] = ["", "0.0.0.0", "[::]", "::"];
/// Traefik's limit for headers is 1 MiB by default, and it accepts any other.
const HEADER_BYTES: (u32, u32) = (4 << 10, 1 << 20);

/// Returns the resolvers that the entry points name.
pub fn convert(
    installation: &Installation,
    all: &mut Tree,
    settings: &mut IngressSettings,
    notes: &mut Vec<String>,
) -> Result<Vec<String>, String> {
    let mut points = all.children("entryPoints");
    if points.is_empty() {
        let mut only = Tree::default();
        only.push("address", ":80");
        points.push(("http".into(), only));
    }
    settings.entry_points.clear();
    settings.entry_point_options.clear();
    let (mut resolvers, mut shared) = (Vec::new(), Shared::default());
    for (name, mut tree) in points {
        let address = tree.take("address").unwrap_or_default();
        if address.ends_with("/udp") {
            notes.push(format!("entry point {name}: UDP is not proxied; publish the port on the service"));
            continue;
        }
        let has_tls = tree.flag("http.tls")?.unwrap_or(tree.has_section("http.tls"));
        let kind = match public_port(installation, &address) {
            Ok(80) if !has_tls => "http".to_owned(),
            Ok(443) => "https".to_owned(),
            Ok(port) if has_tls => format!("https:{port}"),
            Ok(port) => port.to_string(),
            Err(reason) => {
                notes.push(format!(
                    "entry point {name} is off, because {reason}; to open it on all addresses of all hosts, pass \
                     `--entry-point {name}=PORT`"
                ));
                "off".to_owned()
            }
        };
        let resolver = tree.take("http.tls.certResolver");
        let options = EntryPointOptions {
            is_default: tree.flag("asDefault")?.unwrap_or(false),
            middlewares: tree.list("http.middlewares"),
            redirect: redirect(&mut tree)?,
            has_resolver: resolver.is_some(),
            tls_domains: tree.domains("http.tls.domains"),
            tls_options: tree.take("http.tls.options"),
        };
        if kind != "off" {
            shared.add(&mut tree).map_err(|error| format!("entry point {name}: {error}"))?;
            all.restore(&format!("entryPoints.{name}"), tree);
        }
        resolvers.extend(resolver);
        settings.entry_points.insert(name.clone(), kind);
        settings.entry_point_options.insert(name, options);
    }
    if !settings.entry_point_options.values().any(|options| options.is_default) {
        settings.entry_point_options.iter_mut().for_each(|(name, options)| options.is_default = name != INTERNAL);
    }
    shared.apply(settings, notes);
    Ok(resolvers)
}

/// The port at which clients reach `address`, or why they do not reach it on all addresses.
fn public_port(installation: &Installation, address: &str) -> Result<u16, String> {
    let parts = address.trim_end_matches("/tcp").rsplit_once(':');
    let parsed = parts.and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    let (host, port) = parsed.ok_or("it has no address such as :80")?;
    if !ALL_ADDRESSES.contains(&host) {
        return Err(format!("it listens only on {host}"));
    }
    let Some(service) = installation.service.as_ref().filter(|own| own.network_mode != NetworkMode::Host) else {
        return Ok(port);
    };
    let mut published = service.ports.iter().filter(|own| own.target == port && own.protocol == Protocol::Tcp);
    let open = published.clone().filter(|own| own.host_ip.as_deref().is_none_or(|ip| ALL_ADDRESSES.contains(&ip)));
    open.filter_map(|own| own.published).min().ok_or_else(|| match published.find_map(|own| own.host_ip.as_ref()) {
        Some(ip) => format!("its port is published only on {ip}"),
        None => format!("the stack file does not publish port {port}"),
    })
}

fn redirect(tree: &mut Tree) -> Result<Option<EntryPointRedirect>, String> {
    let key = |name: &str| format!("http.redirections.entryPoint.{name}");
    let Some(to) = tree.take(&key("to")) else { return Ok(None) };
    Ok(Some(EntryPointRedirect {
        to,
        scheme: tree.take(&key("scheme")).unwrap_or_else(|| "https".into()),
        permanent: tree.flag(&key("permanent"))?.unwrap_or(true),
        priority: tree.number(&key("priority"))?,
    }))
}

/// The values of all open entry points.
#[derive(Default)]
struct Shared {
    trusted: Vec<BTreeSet<String>>,
    proxy_protocol: Vec<BTreeSet<String>>,
    idle_ms: Option<u64>,
    drain_ms: Option<u64>,
    header_bytes: Option<u32>,
    keeps_slashes: bool,
}

impl Shared {
    fn add(&mut self, tree: &mut Tree) -> Result<(), String> {
        self.trusted.push(tree.list("forwardedHeaders.trustedIPs").into_iter().collect());
        self.proxy_protocol.push(tree.list("proxyProtocol.trustedIPs").into_iter().collect());
        let idle = tree.duration("transport.respondingTimeouts.idleTimeout")?.filter(|time| !time.is_zero());
        self.idle_ms = self.idle_ms.max(idle.map(milliseconds));
        self.drain_ms = self.drain_ms.max(tree.duration("transport.lifeCycle.graceTimeOut")?.map(milliseconds));
        self.header_bytes = self.header_bytes.max(tree.number("http.maxHeaderBytes")?);
        self.keeps_slashes |= tree.flag("http.sanitizePath")? == Some(false);
        Ok(())
    }

    fn apply(self, settings: &mut IngressSettings, notes: &mut Vec<String>) {
        for (key, sets, list) in [
            ("forwardedHeaders", self.trusted, &mut settings.trusted_proxies),
            ("proxyProtocol", self.proxy_protocol, &mut settings.proxy_protocol_from),
        ] {
            let union: BTreeSet<String> = sets.iter().flatten().cloned().collect();
            if sets.iter().any(|set| *set != union) {
                notes.push(format!("{key}.trustedIPs differs between entry points: all its ranges apply to all ports"));
            }
            if !union.is_empty() {
                *list = union.into_iter().collect();
            }
        }
        settings.idle_timeout_ms = self.idle_ms.or(settings.idle_timeout_ms);
        settings.drain_timeout_ms = self.drain_ms.or(settings.drain_timeout_ms);
        let header_bytes = self.header_bytes.map(|bytes| bytes.clamp(HEADER_BYTES.0, HEADER_BYTES.1));
        if header_bytes != self.header_bytes {
            notes.push("http.maxHeaderBytes: the limit stays between 4 KiB and 1 MiB".into());
        }
        settings.max_header_bytes = header_bytes.or(settings.max_header_bytes);
        settings.keep_repeated_slashes |= self.keeps_slashes;
    }
}
