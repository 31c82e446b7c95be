//! Who can be dialled, and who serves it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use remuda_api::assignment::{Assignment, Container, Endpoint, Service, ServicePort};

use super::CheckedNode;
use super::check::{Checker, Name};
use crate::action::{Backend, FleetRing, Frontend, FrontendKey, FrontendSettings, HOST_PORT_ID, Policy};

/// One backend for each endpoint that serves or drains.
pub(super) fn backends(
    assignment: &Assignment,
    nodes: &BTreeMap<u16, CheckedNode>,
    check: &mut Checker,
) -> BTreeMap<u32, Backend> {
    let mut backends = BTreeMap::new();
    for endpoint in &assignment.endpoints {
        let mut at = check.record(Name::Of("endpoint", &endpoint.name));
        let id = at.endpoint_id("id", endpoint.id);
        let node = u16::try_from(endpoint.node_id).ok().and_then(|id| nodes.get(&id));
        if node.is_none() {
            at.problem("node_id", format!("is {}, but no entry in `nodes` has this id", endpoint.node_id));
        }
        if endpoint.serving && endpoint.draining {
            at.problem("draining", "and `serving` are both true: a draining endpoint cannot accept new connections");
        }
        let in_service = endpoint.serving || endpoint.draining;
        if endpoint.ip.is_empty() && !in_service {
            continue;
        }
        let ip = at.ip("ip", &endpoint.ip);
        let Some(CheckedNode { node, .. }) = node.filter(|_| in_service) else { continue };
        at.range("id", id, 1..=remuda_abi::frontend::BACKEND_ID_MAX);
        // The server names the host's public address. Behind 1:1 NAT, this host may reach it at its private one.
        let ip = if endpoint.host_network && is_advertised(assignment, endpoint) { node.underlay_ip } else { ip };
        let backend = Backend {
            id,
            ip,
            node_id: node.id,
            node_underlay_ip: node.underlay_ip,
            host_network: endpoint.host_network,
            draining: endpoint.draining,
        };
        backends.insert(id, backend);
    }
    backends
}

/// Is the endpoint's address the one that its host advertises?
fn is_advertised(assignment: &Assignment, endpoint: &Endpoint) -> bool {
    assignment.nodes.iter().any(|node| node.id == endpoint.node_id && node.underlay_ip == endpoint.ip)
}

/// A frontend for each VIP, each port of a balancer's VIP, each port published on every host and each host port of this host's containers.
pub(super) fn frontends(
    assignment: &Assignment,
    backends: &BTreeMap<u32, Backend>,
    check: &mut Checker,
) -> BTreeMap<FrontendKey, Frontend> {
    let mut found = Frontends { rings: rings(assignment), ..Frontends::default() };
    for endpoint in &assignment.endpoints {
        let Some(backend) = backends.get(&endpoint.id) else { continue };
        let members = if backend.draining { &mut found.draining } else { &mut found.members };
        members.entry(endpoint.service_id).or_default().push(endpoint.id);
        if endpoint.silent {
            found.silent.entry(endpoint.service_id).or_default().push(endpoint.id);
        }
    }
    for members in [&mut found.members, &mut found.draining, &mut found.silent] {
        members.values_mut().for_each(|ids| ids.sort_unstable());
    }
    for service in &assignment.services {
        found.of_service(service, check);
    }
    let with_ports: BTreeSet<_> = assignment
        .containers
        .iter()
        .filter(|one| !one.host_ports.is_empty())
        .map(|one| (&one.stack, &one.service))
        .collect();
    let services =
        assignment.services.iter().filter(|_| !with_ports.is_empty()).map(|one| ((&one.stack, &one.name), one));
    let services: BTreeMap<_, _> = services.filter(|(name, _)| with_ports.contains(name)).collect();
    for container in &assignment.containers {
        let service = services.get(&(&container.stack, &container.service)).copied();
        found.of_container(container, service, backends, check);
    }
    found.frontends
}

/// Those that are here with all their slots, by frontend id.
fn rings(assignment: &Assignment) -> BTreeMap<u32, FleetRing> {
    let whole = assignment.rings.iter().filter(|ring| !ring.checkpoint.is_empty());
    whole.map(|ring| (ring.frontend_id, FleetRing(Arc::new(ring.clone())))).collect()
}

/// Those of `members` that are of these services, sorted.
fn of(members: &BTreeMap<u32, Vec<u32>>, services: &[u32]) -> Vec<u32> {
    if let [service] = services {
        return members.get(service).cloned().unwrap_or_default();
    }
    let services: BTreeSet<&u32> = services.iter().collect();
    let mut ids: Vec<u32> = services.into_iter().filter_map(|id| members.get(id)).flatten().copied().collect();
    ids.sort_unstable();
    ids
}

/// What the service asks of its frontends. A policy that a newer server knows and we do not is the default one.
fn settings(service: &Service, name: Name, check: &mut Checker) -> FrontendSettings {
    let mut at = check.record(name);
    let mut ranges: Vec<_> = service.source_ranges.iter().map(|range| at.block("source_ranges", range)).collect();
    ranges.sort_unstable();
    ranges.dedup();
    let affinity_s = at.range("affinity_s", service.affinity_s, 0..=u32::from(u16::MAX)) as u16;
    let (policy, host_firewall) = (policy(&service.balance), service.host_firewall);
    FrontendSettings { policy, affinity_s, dsr: service.dsr, ranges, host_ip: None, host_firewall }
}

/// The only address at which a port answers, if it names one.
fn host_ip(port: &ServicePort, name: Name, check: &mut Checker) -> Option<Ipv4Addr> {
    (!port.host_ip.is_empty()).then(|| check.record(name).ip("ports.host_ip", &port.host_ip))
}

/// A port of one container leaves nothing to choose; who may use it is said by its service, which has been checked.
fn host_port_settings(service: Option<&Service>) -> FrontendSettings {
    let ranges = service.iter().flat_map(|service| &service.source_ranges);
    let mut ranges: Vec<_> = ranges.filter_map(|range| range.parse().ok()).collect();
    ranges.sort_unstable();
    ranges.dedup();
    let host_firewall = service.is_some_and(|service| service.host_firewall);
    FrontendSettings { ranges, host_firewall, ..FrontendSettings::default() }
}

fn policy(word: &str) -> Policy {
    match word {
        "maglev" => Policy::Maglev,
        "random" => Policy::Random,
        "source" => Policy::Source,
        "least" => Policy::Least,
        "local" => Policy::Local,
        "prefer-local" => Policy::PreferLocal,
        _ => Policy::Default,
    }
}

#[derive(Default)]
struct Frontends {
    /// Backend ids by service, sorted: who serves, who drains, and whose host is dead.
    members: BTreeMap<u32, Vec<u32>>,
    draining: BTreeMap<u32, Vec<u32>>,
    silent: BTreeMap<u32, Vec<u32>>,
    rings: BTreeMap<u32, FleetRing>,
    frontends: BTreeMap<FrontendKey, Frontend>,
    ids: BTreeSet<u32>,
}

impl Frontends {
    fn of_service(&mut self, service: &Service, check: &mut Checker) {
        let name = Name::Service(&service.name, &service.stack);
        let outside = settings(service, name, check);
        let inside = FrontendSettings { policy: outside.policy, affinity_s: outside.affinity_s, ..Default::default() };
        let mut at = check.record(name);
        at.range("id", service.id, 1..=HOST_PORT_ID - 1);
        let known = [("", false), ("balancer", true), ("external", false)];
        let is_balancer = at.word("kind", &service.kind, &known, false);
        if !service.vip.is_empty() {
            let ip = at.ip("vip", &service.vip);
            let backends = if is_balancer { Vec::new() } else { self.behind_vip(service, &[service.id]) };
            let any_port = Frontend {
                key: FrontendKey::Vip(ip),
                by_port: is_balancer,
                id: service.id,
                target_port: 0,
                backends,
                draining: Vec::new(),
                silent: Vec::new(),
                ring: None,
                settings: inside,
            };
            if is_balancer {
                self.of_vip_ports(service, &any_port, ip, name, check);
            }
            self.add(any_port, name, check);
        }
        for port in service.ports.iter().filter(|port| port.published != 0 && port.mode != "host") {
            let (protocol, published, target_port) = self.port(port, name, check);
            let key = FrontendKey::Published { protocol, port: published };
            let id = check.record(name).range("frontend_id", port.frontend_id, 1..=HOST_PORT_ID - 1);
            let services = if is_balancer { port.backend_services.clone() } else { vec![service.id] };
            let [backends, draining, silent] =
                [&self.members, &self.draining, &self.silent].map(|all| of(all, &services));
            let ring = self.rings.get(&id).cloned();
            let settings = FrontendSettings { host_ip: host_ip(port, name, check), ..outside.clone() };
            self.add(
                Frontend { key, by_port: false, id, target_port, backends, draining, silent, ring, settings },
                name,
                check,
            );
        }
    }

    /// Whoever was told the VIP of a service just before it began to leave connects now: its name has gone, and who drains
    /// serves such latecomers.
    fn behind_vip(&self, service: &Service, services: &[u32]) -> Vec<u32> {
        let serving = of(&self.members, services);
        if service.leaving && serving.is_empty() { of(&self.draining, services) } else { serving }
    }

    /// Ports of a balancer as they are at its VIP, where each leads to its own targets.
    fn of_vip_ports(&mut self, service: &Service, vip: &Frontend, ip: Ipv4Addr, name: Name, check: &mut Checker) {
        for port in service.ports.iter().filter(|port| port.source != 0) {
            let mut at = check.record(name);
            let protocol = at.protocol("ports.protocol", &port.protocol);
            let source = at.port("ports.source", port.source);
            let target_port = at.port("ports.target", port.target);
            let key = FrontendKey::VipPort { ip, protocol, port: source };
            let backends = self.behind_vip(service, &port.backend_services);
            let one = Frontend { key, by_port: false, target_port, backends, ..vip.clone() };
            self.add(one, name, check);
        }
    }

    fn of_container(
        &mut self,
        container: &Container,
        service: Option<&Service>,
        backends: &BTreeMap<u32, Backend>,
        check: &mut Checker,
    ) {
        let name = Name::Of("container", &container.name);
        if container.network_mode != "managed" {
            return; // its own sockets answer on the host
        }
        for port in container.host_ports.iter().filter(|port| port.published != 0) {
            let (protocol, published, target_port) = self.port(port, name, check);
            let id = HOST_PORT_ID | u32::from(protocol) << 16 | u32::from(published);
            let own = backends.get(&container.endpoint_id).map(|backend| backend.draining);
            let only_if = |drains| if own == Some(drains) { vec![container.endpoint_id] } else { Vec::new() };
            let (backends, draining, silent) = (only_if(false), only_if(true), Vec::new());
            let key = FrontendKey::HostPort { protocol, port: published };
            let ring = None;
            let settings = FrontendSettings { host_ip: host_ip(port, name, check), ..host_port_settings(service) };
            self.add(
                Frontend { key, by_port: false, id, target_port, backends, draining, silent, ring, settings },
                name,
                check,
            );
        }
    }

    fn port(&self, port: &ServicePort, name: Name, check: &mut Checker) -> (u8, u16, u16) {
        let mut at = check.record(name);
        at.word("ports.mode", &port.mode, &[("ingress", ()), ("host", ())], ());
        (
            at.protocol("ports.protocol", &port.protocol),
            at.port("ports.published", port.published),
            at.port("ports.target", port.target),
        )
    }

    fn add(&mut self, frontend: Frontend, name: Name, check: &mut Checker) {
        let (key, id) = (frontend.key, frontend.id);
        let has_own_id = !matches!(key, FrontendKey::VipPort { .. });
        if has_own_id && !self.ids.insert(id) {
            check.record(name).problem("frontend_id", format!("{id} is used by two frontends"));
        }
        if self.frontends.insert(key, frontend).is_some() {
            check.record(name).problem("ports", format!("{key} is already used by another service or container"));
        }
    }
}
