//! The container ports to which a spec sends the clients of its published ports and routes, and how two specs differ in them.

mod routes;

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::TargetPort;
use remuda_api::spec::{PortSpec, ServiceSpec};

use self::routes::Route;
pub use self::routes::{default_route_port, enables_traefik, known_ports};
use crate::state::Service;

/// What decides the target ports of one revision.
#[derive(Clone, Copy)]
pub struct Targets<'a> {
    pub(crate) spec: &'a ServiceSpec,
    pub(crate) image_port: Option<u16>,
}

impl<'a> Targets<'a> {
    pub fn of(service: &'a Service) -> Targets<'a> {
        Targets { spec: &service.spec, image_port: service.image_port }
    }

    pub fn as_of(service: &'a Service, spec_revision: u64) -> Targets<'a> {
        Targets { spec: service.spec_as_of(spec_revision), image_port: service.image_port_as_of(spec_revision) }
    }

    /// Everything that [`routes::of`] reads.
    fn route_inputs(self) -> impl PartialEq {
        let ServiceSpec { http, labels, service_labels, ports, health_check, .. } = self.spec;
        (http, labels, service_labels, ports, health_check, self.image_port)
    }
}

/// A published port or route that two specs both have, with different targets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move {
    pub is_route: bool,
    pub old: TargetPort,
    pub new: TargetPort,
}

/// The published ports and routes whose target port or scheme differs between two specs.
pub fn moves<'a>(old: Targets<'a>, new: Targets<'a>) -> Vec<Move> {
    all_moves(old.spec, new.spec, &routes_to_compare(old, new))
}

fn all_moves(old: &ServiceSpec, new: &ServiceSpec, routes: &[Vec<Route>; 2]) -> Vec<Move> {
    let mut found = Vec::new();
    if old.ports != new.ports {
        let target = |port: &PortSpec, number| TargetPort::new(number, port.protocol.name());
        let published = new.ports.iter().filter_map(|port| Some((port, published_target(old, port)?)));
        let published = published.map(|(port, before)| (target(port, before), target(port, port.target)));
        found.extend(published.map(|(old, new)| Move { is_route: false, old, new }));
    }
    found.extend(route_moves(routes));
    found.retain(|one| one.old != one.new);
    found
}

/// The routes of both specs. Empty if none can differ.
fn routes_to_compare<'a>(old: Targets<'a>, new: Targets<'a>) -> [Vec<Route>; 2] {
    if old.route_inputs() == new.route_inputs() {
        return Default::default();
    }
    [old, new].map(|one| routes::of(one.spec, one.image_port))
}

/// The target of a published port or a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    pub is_route: bool,
    /// It is the new target of a port or route that both specs have.
    pub has_moved: bool,
    pub target: TargetPort,
}

/// The new targets of the [`moves`], and of the published ports and routes that `new` adds in place of removed ones with
/// other targets.
///
/// The latter are not moves: their clients never reach the old target, which may have been a protected one.
pub(crate) fn changed<'a>(old: Targets<'a>, new: Targets<'a>) -> Vec<Destination> {
    let routes = routes_to_compare(old, new);
    let moves = all_moves(old.spec, new.spec, &routes).into_iter();
    let mut changed: Vec<_> =
        moves.map(|one| Destination { is_route: one.is_route, has_moved: true, target: one.new }).collect();
    let (before, mut added) = (by_frontend(old.spec, &routes[0]), by_frontend(new.spec, &routes[1]));
    let removed = before.into_iter().filter(|(name, _)| added.remove(name).is_none());
    let removed: BTreeSet<TargetPort> = removed.map(|(_, one)| one.target).collect();
    if !removed.iter().all(|target| added.values().any(|one| one.target == *target)) {
        changed.extend(added.into_values().filter(|one| !removed.contains(&one.target)));
    }
    changed
}

/// The target of each published port, by number and protocol, and of each route, by name.
fn by_frontend(spec: &ServiceSpec, routes: &[Route]) -> BTreeMap<String, Destination> {
    let published = spec.ports.iter().filter_map(|port| {
        let protocol = port.protocol.name();
        let target = TargetPort::new(port.target, protocol);
        Some((format!("{}/{protocol}", port.published?), Destination { is_route: false, has_moved: false, target }))
    });
    let routed = routes.iter().filter(|route| route.rule.is_some());
    let routed = routed.map(|route| {
        (route.name.clone(), Destination { is_route: true, has_moved: false, target: route.target.clone() })
    });
    published.chain(routed).collect()
}

/// For each target of the routes of `new`, the targets of the same routes in `old`, unless a route already had it.
pub fn earlier_targets<'a>(old: Targets<'a>, new: Targets<'a>) -> BTreeMap<TargetPort, BTreeSet<TargetPort>> {
    let mut earlier: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for one in route_moves(&routes_to_compare(old, new)) {
        earlier.entry(one.new).or_default().insert(one.old);
    }
    earlier.retain(|target, before| !before.contains(target));
    earlier
}

/// Where the routes of `new` reach a container of `old`, by their target.
///
/// Proxies distinguish a service's routes only by their target. Of several earlier targets none is chosen, because a
/// public route could then reach the port of a protected one.
pub(crate) fn earlier_routes<'a>(old: Targets<'a>, new: Targets<'a>) -> BTreeMap<TargetPort, TargetPort> {
    let unique = earlier_targets(old, new).into_iter().filter(|(_, before)| before.len() == 1);
    unique.filter_map(|(target, mut before)| Some((target, before.pop_first()?))).collect()
}

/// The target in `spec` of the port that is published with the same number as `port`.
pub(crate) fn published_target(spec: &ServiceSpec, port: &PortSpec) -> Option<u16> {
    let is_same =
        |own: &&PortSpec| own.published.is_some() && (own.published, own.protocol) == (port.published, port.protocol);
    // In a range, the distance of two ports is the difference of their numbers, so the search ends at its first port.
    let in_range = |(at, first): (usize, &PortSpec)| {
        let own = spec.ports.get(at + usize::from(port.published?.checked_sub(first.published?)?));
        own.filter(is_same).filter(|own| own.host_ip == port.host_ip).map(|own| own.target)
    };
    // One number can be published at several addresses.
    let at_any = || spec.ports.iter().find(is_same).map(|own| own.target);
    spec.ports.iter().enumerate().find_map(in_range).or_else(at_any)
}

/// Every route that both specs have. A renamed route is known by its rule.
fn route_moves([before, after]: &[Vec<Route>; 2]) -> Vec<Move> {
    let (mut by_name, mut added, mut pairs) = (BTreeMap::new(), Vec::new(), Vec::new());
    by_name.extend(before.iter().map(|route| (&route.name, route)));
    for route in after {
        match by_name.remove(&route.name) {
            Some(earlier) => pairs.push((earlier, route)),
            None => added.push(route),
        }
    }
    for route in added.into_iter().filter(|route| route.rule.is_some()) {
        pairs.extend(by_name.values().filter(|removed| removed.rule == route.rule).map(|removed| (*removed, route)));
    }
    pairs.iter().map(|(old, new)| Move { is_route: true, old: old.target.clone(), new: new.target.clone() }).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn moved(old: Value, new: Value) -> Vec<String> {
        let [old, new] = [old, new].map(|spec| serde_json::from_value::<ServiceSpec>(spec).expect("a spec"));
        let text = |one: Move| format!("{}:{} -> {}:{}", one.old.scheme, one.old.port, one.new.scheme, one.new.port);
        let unique: BTreeSet<String> = moves(targets(&old), targets(&new)).into_iter().map(text).collect();
        unique.into_iter().collect()
    }

    fn targets(spec: &ServiceSpec) -> Targets<'_> {
        Targets { spec, image_port: None }
    }

    fn labelled(labels: &str) -> Value {
        let pairs = labels.split(' ').chain(["enable=true"]).filter_map(|label| label.split_once('='));
        let labels: BTreeMap<_, _> = pairs.map(|(key, value)| (format!("traefik.{key}"), value)).collect();
        json!({"ports": [{"target": 80}], "service_labels": labels})
    }

    fn traefik(labels: &[(&str, &str)]) -> Value {
        let mut spec = labelled("http.routers.site.rule=Host(`a.test`)");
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
    fn an_added_port_is_a_substitute_only_if_one_with_another_target_is_removed() {
        let spec = |pairs: &[(u16, u16)]| {
            let ports: Vec<_> = pairs.iter().map(|pair| json!({"published": pair.0, "target": pair.1})).collect();
            serde_json::from_value::<ServiceSpec>(json!({"ports": ports})).expect("a spec")
        };
        let after = |pairs: &[(u16, u16)]| changed(targets(&spec(&[(8080, 80)])), targets(&spec(pairs)));
        assert_eq!(
            after(&[(8081, 8)]),
            [Destination { is_route: false, has_moved: false, target: TargetPort::new(8, "tcp") }]
        );
        assert!(after(&[(8081, 80)]).is_empty());
        assert!(after(&[(8080, 80), (8081, 8)]).is_empty());
        assert!(after(&[]).is_empty());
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
        let mut both = traefik(&[("web.loadbalancer.server.port", "80"), ("admin.loadbalancer.server.port", "81")]);
        both["service_labels"]["traefik.http.routers.site.service"] = "web".into();
        assert!(moved(web(), both).is_empty());
    }

    #[test]
    fn a_renamed_route_moves_if_it_takes_the_same_requests() {
        let old = || traefik(&[("web.loadbalancer.server.port", "80")]);
        let renamed = |host: &str| {
            labelled(&format!("http.routers.app.rule=Host(`{host}`) http.services.app.loadbalancer.server.port=81"))
        };
        let native = json!({"http": [{"hosts": ["a.test"], "port": 81}]});
        for new in [traefik(&[("app.loadbalancer.server.port", "81")]), renamed("a.test"), native] {
            assert_eq!(moved(old(), new), ["http:80 -> http:81"]);
        }
        assert!(moved(old(), renamed("b.test")).is_empty());
    }

    #[test]
    fn a_stream_may_speak_any_protocol_and_an_unused_port_is_no_target() {
        let at = |kind: &str, port: u16| labelled(&format!("{kind}.services.s.loadbalancer.server.port={port}"));
        assert_eq!(moved(at("tcp", 443), at("tcp", 8443)), ["tcp:443 -> tcp:8443"]);
        assert!(moved(at("udp", 53), at("udp", 54)).is_empty());
        let dashboard = "http.routers.api.service=api@internal";
        let dummy = format!("{dashboard} http.services.dummy.loadbalancer.server.port=9999");
        assert!(moved(labelled(dashboard), labelled(&dummy)).is_empty());
    }

    #[test]
    fn routes_that_move_to_one_port_never_reach_each_others_old_port() {
        let spec = |a: u16, b: u16| {
            let routes = json!({"http": [{"hosts": ["a.test"], "port": a}, {"hosts": ["b.test"], "port": b}]});
            serde_json::from_value::<ServiceSpec>(routes).expect("a spec")
        };
        let earlier = |a, b| earlier_routes(targets(&spec(80, 81)), targets(&spec(a, b)));
        assert_eq!(earlier(80, 82), [(TargetPort::new(82, "http"), TargetPort::new(81, "http"))].into());
        assert!(earlier(80, 80).is_empty() && earlier(82, 82).is_empty());
    }
}
