//! The container ports to which a spec sends the clients of its published ports and routes, and how two specs differ in them.

use std::collections::BTreeMap;

use remuda_api::assignment::TargetPort;
use remuda_api::spec::{BackendProtocol, PortSpec, Protocol, ServiceSpec};

/// A published port or route that two specs both have, with different targets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move {
    pub is_route: bool,
    pub old: TargetPort,
    pub new: TargetPort,
}

/// The published ports and routes whose target port or scheme differs between two specs.
pub fn moves(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Move> {
    let mut found = Vec::new();
    if old.ports != new.ports {
        let target = |port: &PortSpec, number| TargetPort::new(number, port.protocol.name());
        let published = new.ports.iter().filter_map(|port| Some((port, published_target(old, port)?)));
        let published = published.map(|(port, before)| (target(port, before), target(port, port.target)));
        found.extend(published.map(|(old, new)| Move { is_route: false, old, new }));
    }
    found.extend(route_moves(old, new));
    found.retain(|one| one.old != one.new);
    found
}

/// For each target of the routes of `new`, the target of the same routes in `old`, if that is another one.
///
/// Proxies distinguish a service's routes only by their target. If routes with different targets now share one, an
/// unchanged route decides.
pub fn earlier_routes(old: &ServiceSpec, new: &ServiceSpec) -> BTreeMap<TargetPort, TargetPort> {
    let (unchanged, moved): (Vec<_>, Vec<_>) = route_moves(old, new).into_iter().partition(|one| one.old == one.new);
    let mut earlier: BTreeMap<_, _> = moved.into_iter().map(|one| (one.new, one.old)).collect();
    earlier.retain(|target, _| !unchanged.iter().any(|one| one.new == *target));
    earlier
}

/// The target in `spec` of the port that is published with the same number as `port`.
pub(crate) fn published_target(spec: &ServiceSpec, port: &PortSpec) -> Option<u16> {
    let is_same =
        |own: &&PortSpec| own.published.is_some() && (own.published, own.protocol) == (port.published, port.protocol);
    // One number can be published at several addresses.
    spec.ports.iter().filter(is_same).min_by_key(|own| own.host_ip != port.host_ip).map(|own| own.target)
}

/// Every route that both specs have, even if its target is the same.
fn route_moves(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Move> {
    let mut pairs = Vec::new();
    let (before, after) = (native_routes(old), native_routes(new));
    pairs.extend(after.into_iter().filter_map(|(key, target)| Some((before.get(&key)?.clone(), target))));
    if let Some((before, after)) = Traefik::of(old).zip(Traefik::of(new)) {
        let mut names: Vec<&str> = before.service_names().chain(after.service_names()).collect();
        names.sort_unstable();
        names.dedup();
        if names.is_empty() {
            // Without a definition, routers use an implicit service.
            names.push("");
        }
        // A service that one spec defines takes the place of the implicit one, but not of another definition.
        names.retain(|name| before.has(name) && after.has(name));
        pairs.extend(names.into_iter().filter_map(|name| before.target(name).zip(after.target(name))));
    }
    pairs.into_iter().map(|(old, new)| Move { is_route: true, old, new }).collect()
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

/// The targets of `x-remuda.http`, by host name and path.
fn native_routes(spec: &ServiceSpec) -> BTreeMap<(String, &str), TargetPort> {
    let mut routes = BTreeMap::new();
    for route in &spec.http {
        let Some(port) = route.port.or_else(|| default_route_port(spec)) else { continue };
        let target = TargetPort::new(port, if route.protocol == BackendProtocol::H2c { "h2c" } else { "http" });
        let path = route.path.as_deref().unwrap_or_default().trim_end_matches('/');
        routes.extend(route.hosts.iter().map(|host| ((host.to_ascii_lowercase(), path), target.clone())));
    }
    routes
}

/// The Traefik labels of a service, with keys in lower case. Service labels override container labels.
struct Traefik<'a> {
    labels: BTreeMap<String, &'a str>,
    default_port: Option<u16>,
}

impl<'a> Traefik<'a> {
    /// `None` unless Traefik is enabled for the service.
    fn of(spec: &'a ServiceSpec) -> Option<Traefik<'a>> {
        let all = spec.labels.iter().chain(&spec.service_labels);
        let all = all.map(|(key, value)| (key.to_ascii_lowercase(), value.trim()));
        let labels: BTreeMap<_, _> = all.filter(|(key, _)| key.starts_with("traefik.")).collect();
        is_true(labels.get("traefik.enable")?)
            .then(|| Traefik { labels, default_port: known_ports(spec).first().copied() })
    }

    /// The prefixes of its service definitions, such as `traefik.http.services.web`, with repetitions.
    fn service_names(&self) -> impl Iterator<Item = &str> {
        let defined = self.labels.keys().filter(|key| key.split('.').nth(2) == Some("services"));
        defined.filter_map(|key| Some(key.split_once(".loadbalancer.")?.0))
    }

    fn has(&self, name: &str) -> bool {
        self.service_names().next().is_none() || self.service_names().any(|own| own == name)
    }

    /// `None` if the definition leads elsewhere, or only the image knows the port.
    fn target(&self, name: &str) -> Option<TargetPort> {
        let server = |key: &str| self.labels.get(&format!("{name}.loadbalancer.server.{key}")).copied();
        if server("url").or(server("address")).is_some() {
            return None;
        }
        let port = server("port").map_or(self.default_port, |text| text.parse().ok())?;
        let scheme = if server("tls").is_some_and(is_true) { "https" } else { server("scheme").unwrap_or("http") };
        ["http", "h2c", "https"].contains(&scheme).then(|| TargetPort::new(port, scheme))
    }
}

fn is_true(text: &str) -> bool {
    ["true", "t", "1"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn moved(old: Value, new: Value) -> Vec<String> {
        let [old, new] = [old, new].map(|spec| serde_json::from_value::<ServiceSpec>(spec).expect("a spec"));
        let text = |one: Move| format!("{}:{} -> {}:{}", one.old.scheme, one.old.port, one.new.scheme, one.new.port);
        moves(&old, &new).into_iter().map(text).collect()
    }

    fn traefik(labels: &[(&str, &str)]) -> Value {
        let mut spec = json!({"ports": [{"target": 80}], "service_labels": {"traefik.enable": "true"}});
        for (key, value) in labels {
            spec["service_labels"][format!("traefik.http.services.{key}")] = (*value).into();
        }
        spec
    }

    #[test]
    fn a_published_port_moves_if_its_number_stays_and_its_target_changes() {
        let port = |published: u16, target: u16| json!({"ports": [{"published": published, "target": target}]});
        assert_eq!(moved(port(8080, 80), port(8080, 3000)), ["tcp:80 -> tcp:3000"]);
        assert!(moved(port(8080, 80), port(8081, 80)).is_empty());
        assert!(moved(json!({"ports": [{"target": 80}]}), json!({"ports": [{"target": 81}]})).is_empty());
    }

    #[test]
    fn a_route_moves_with_its_port_its_scheme_or_the_default_port() {
        let route = |route: Value, target: u16| json!({"http": [route], "ports": [{"target": target}]});
        let old = || route(json!({"hosts": ["a.test"]}), 80);
        assert_eq!(moved(old(), route(json!({"hosts": ["A.test"], "port": 81}), 80)), ["http:80 -> http:81"]);
        assert_eq!(moved(old(), route(json!({"hosts": ["a.test"], "protocol": "h2c"}), 80)), ["http:80 -> h2c:80"]);
        assert_eq!(moved(old(), route(json!({"hosts": ["a.test"]}), 82)), ["http:80 -> http:82"]);
        assert!(moved(old(), route(json!({"hosts": ["b.test"], "port": 81}), 80)).is_empty());
    }

    #[test]
    fn a_traefik_service_moves_with_its_port_or_scheme_but_not_to_another_service() {
        let web = || traefik(&[("web.loadbalancer.server.port", "80")]);
        assert_eq!(moved(web(), traefik(&[("web.loadBalancer.server.port", "81")])), ["http:80 -> http:81"]);
        assert_eq!(
            moved(traefik(&[]), traefik(&[("web.loadbalancer.server.scheme", "https")])),
            ["http:80 -> https:80"]
        );
        let both = traefik(&[("web.loadbalancer.server.port", "80"), ("admin.loadbalancer.server.port", "81")]);
        assert!(moved(web(), both).is_empty());
    }

    #[test]
    fn an_unchanged_route_keeps_its_port_if_another_one_moves_there() {
        let spec = |port: u16| {
            let routes = json!({"http": [{"hosts": ["a.test"], "port": 80}, {"hosts": ["b.test"], "port": port}]});
            serde_json::from_value::<ServiceSpec>(routes).expect("a spec")
        };
        assert_eq!(
            earlier_routes(&spec(81), &spec(82)),
            [(TargetPort::new(82, "http"), TargetPort::new(81, "http"))].into()
        );
        assert!(earlier_routes(&spec(81), &spec(80)).is_empty());
    }
}
