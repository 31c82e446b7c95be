//! The routes that lead to a service's own containers, from `x-remuda.http` and from Traefik labels.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::TargetPort;
use remuda_api::spec::{BackendProtocol, Protocol, ServiceSpec};

pub(super) struct Route {
    /// Unique within a spec.
    pub name: String,
    /// The requests that it takes, as a Traefik rule without spaces or capitals. `None` for a Traefik service, which
    /// the routers of other services can use too.
    pub rule: Option<String>,
    pub target: TargetPort,
}

pub(super) fn of(spec: &ServiceSpec, image_port: Option<u16>) -> Vec<Route> {
    let mut routes = native(spec);
    let all = spec.labels.iter().chain(&spec.service_labels);
    let all = all.map(|(key, value)| (key.to_ascii_lowercase(), value.trim()));
    let labels: BTreeMap<_, _> = all.filter(|(key, _)| key.starts_with("traefik.")).collect();
    // The containers of a service do not depend on the ingress's settings, which can expose it at any time.
    if enables_traefik(spec, true) {
        let default_port = known_ports(spec).first().copied().or(image_port);
        for protocol in ["http", "tcp"] {
            routes.extend(Traefik { labels: &labels, protocol, default_port }.routes());
        }
    }
    routes
}

/// Whether the ingress reads the Traefik labels of a service. Service labels override container labels.
///
/// With `is_exposed_by_default`, a service without `traefik.enable` counts if it has labels of Traefik v2 or v3.
pub fn enables_traefik(spec: &ServiceSpec, is_exposed_by_default: bool) -> bool {
    let labels = || spec.labels.iter().chain(&spec.service_labels);
    let is_definition = |key: &String| {
        let starts_with = |prefix: &&str| key.get(..prefix.len()).is_some_and(|own| own.eq_ignore_ascii_case(prefix));
        ["traefik.http.", "traefik.tcp.", "traefik.udp."].iter().any(starts_with)
    };
    match labels().rfind(|(key, _)| key.eq_ignore_ascii_case("traefik.enable")) {
        Some((_, value)) => is_true(value.trim()),
        None => is_exposed_by_default && labels().any(|(key, _)| is_definition(key)),
    }
}

/// The TCP ports that a service lists under `ports` and `expose`, or else the port of its health check. Sorted.
pub fn known_ports(spec: &ServiceSpec) -> Vec<u16> {
    let tcp = spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let mut ports: Vec<u16> = tcp.map(|port| port.target).collect();
    ports.sort_unstable();
    ports.dedup();
    if ports.is_empty() {
        ports.extend(spec.health_check.as_ref().map(|check| check.port));
    }
    ports
}

/// The port of an `x-remuda.http` route that names none. `None` if the service has several to choose from.
pub fn default_route_port(spec: &ServiceSpec) -> Option<u16> {
    match known_ports(spec)[..] {
        [port] => Some(port),
        ref ports => (ports.is_empty() || ports.contains(&80)).then_some(80),
    }
}

fn native(spec: &ServiceSpec) -> Vec<Route> {
    let mut routes = Vec::new();
    for route in &spec.http {
        let Some(port) = route.port.or_else(|| default_route_port(spec)) else { continue };
        let target = TargetPort::new(port, if route.protocol == BackendProtocol::H2c { "h2c" } else { "http" });
        let path = route.path.as_deref().unwrap_or_default().trim_end_matches('/');
        let prefix = if path.is_empty() { String::new() } else { format!("&&pathprefix(`{path}`)") };
        for name in route.hosts.iter().map(|host| format!("host(`{}`){prefix}", host.to_ascii_lowercase())) {
            routes.push(Route { rule: Some(name.to_ascii_lowercase()), name, target: target.clone() });
        }
    }
    routes
}

/// The HTTP or TCP part of a service's Traefik labels.
struct Traefik<'a> {
    /// With keys in lower case. Service labels override container labels.
    labels: &'a BTreeMap<String, &'a str>,
    protocol: &'a str,
    default_port: Option<u16>,
}

impl Traefik<'_> {
    fn routes(&self) -> Vec<Route> {
        let services = self.names("services");
        let of_service = |name: &&str| {
            Some(Route { name: format!("{}.services.{name}", self.protocol), rule: None, target: self.target(name)? })
        };
        let of_router = |name: &str| {
            let option = |key: &str| self.label(&format!("routers.{name}.{key}")).map(str::to_ascii_lowercase);
            let reference = option("service");
            let service = match reference.as_deref().map(|text| text.split_once('@').unwrap_or((text, ""))) {
                Some((_, "internal" | "file")) => return None,
                Some((name, _)) => services.get(name)?,
                // Without a definition, a router uses an implicit service.
                None => services.first().unwrap_or(&""),
            };
            // Most TCP routers match every connection of their entry point.
            let entry_points = option("entrypoints").filter(|_| self.protocol == "tcp").unwrap_or_default();
            let rule = option("rule").map(|rule| (rule + &entry_points).replace(' ', ""));
            Some(Route { name: format!("{}.routers.{name}", self.protocol), rule, target: self.target(service)? })
        };
        services.iter().filter_map(of_service).chain(self.names("routers").into_iter().filter_map(of_router)).collect()
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(&format!("traefik.{}.{key}", self.protocol)).copied()
    }

    fn names(&self, section: &str) -> BTreeSet<&str> {
        let prefix = format!("traefik.{}.{section}.", self.protocol);
        self.labels.keys().filter_map(|key| key.strip_prefix(&prefix)?.split('.').next()).collect()
    }

    /// `None` if the definition leads elsewhere, or its port is unknown.
    fn target(&self, service: &str) -> Option<TargetPort> {
        let server = |key: &str| self.label(&format!("services.{service}.loadbalancer.server.{key}"));
        if server("url").or(server("address")).is_some() {
            return None;
        }
        let port = server("port").map_or(self.default_port, |text| text.parse().ok())?;
        let scheme =
            if server("tls").is_some_and(is_true) { "https" } else { server("scheme").unwrap_or(self.protocol) };
        [self.protocol, "h2c", "https"].contains(&scheme).then(|| TargetPort::new(port, scheme))
    }
}

fn is_true(text: &str) -> bool {
    ["true", "t", "1"].iter().any(|word| text.eq_ignore_ascii_case(word))
}
