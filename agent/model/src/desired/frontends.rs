//! Who can be dialled, and who serves it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use ipnetwork::IpNetwork;
use remuda_api::assignment::{Assignment, Container, Service, ServicePort};
use remuda_api::traffic::PortHandover;

use super::addresses;
use super::check::{Checker, Name};
use crate::action::{Backend, FleetRing, Frontend, FrontendKey, FrontendSettings, HOST_PORT_ID, Members, Policy};

/// A frontend for each VIP, each port of a balancer's VIP, each port published on every host and each host port of this host's containers.
pub(super) fn frontends(
    assignment: &Assignment,
    backends: &BTreeMap<u32, Backend>,
    check: &mut Checker,
) -> BTreeMap<FrontendKey, Frontend> {
    let floating = assignment.environment.iter().flat_map(|environment| &environment.floating);
    let floating = floating.filter_map(|floating| floating.address.parse().ok()).collect();
    let mut found = Frontends { rings: rings(assignment), floating, ..Frontends::default() };
    for endpoint in &assignment.endpoints {
        let Some(backend) = backends.get(&endpoint.id) else { continue };
        let members = if backend.draining { &mut found.draining } else { &mut found.members };
        members.entry(endpoint.service_id).or_default().push(endpoint.id);
        if endpoint.node_id == 0 {
            found.foreign.insert(endpoint.id);
        } else if endpoint.node_id == assignment.node_id {
            found.local.insert(endpoint.id, endpoint.is_running);
        }
        if endpoint.node_id == 0 || endpoint.host_network {
            found.off_overlay.insert(endpoint.id);
        }
        if endpoint.weight != 0 {
            found.weights.insert(endpoint.id, endpoint.weight);
        }
        if endpoint.silent {
            found.silent.entry(endpoint.service_id).or_default().push(endpoint.id);
        }
    }
    for members in [&mut found.members, &mut found.draining, &mut found.silent] {
        members.values_mut().for_each(|ids| ids.sort_unstable());
    }
    for service in &assignment.services {
        found.of_service(service, check);
        found.at_floating_addresses(service, &assignment.containers, check);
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
    let ranges = ranges(&service.source_ranges, name, check);
    let mut at = check.record(name);
    let affinity_s = at.range("affinity_s", service.affinity_s, 0..=u32::from(u16::MAX)) as u16;
    let (policy, host_firewall) = (policy(&service.balance), service.host_firewall);
    let (dsr, port_handover) = (service.dsr, port_handover(service));
    let client_rate = service.client_rate;
    FrontendSettings {
        policy,
        affinity_s,
        dsr,
        ranges,
        host_firewall,
        port_handover,
        client_rate,
        ..Default::default()
    }
}

fn port_handover(service: &Service) -> Option<PortHandover> {
    PortHandover::ALL.into_iter().find(|step| step.name() == service.port_handover)
}

fn ranges(texts: &[String], name: Name, check: &mut Checker) -> Vec<IpNetwork> {
    let mut at = check.record(name);
    let mut ranges: Vec<_> = texts.iter().map(|range| at.block("source_ranges", range)).collect();
    ranges.sort_unstable();
    ranges.dedup();
    ranges
}

/// A balancer's port may leave the target to its backends.
fn target_port(port: &ServicePort, name: Name, check: &mut Checker) -> u16 {
    let is_of_backends = port.target == 0 && !port.backend_services.is_empty();
    if is_of_backends { 0 } else { check.record(name).port("ports.target", port.target) }
}

/// The only address at which a port answers, if it names one.
fn host_ip(port: &ServicePort, name: Name, check: &mut Checker) -> Option<Ipv4Addr> {
    (!port.host_ip.is_empty())
        .then(|| crate::action::frontend_address(check.record(name).address("ports.host_ip", &port.host_ip)))
}

/// The VIP and port that lead to the backends of a published `port`, if its clients wait for a sleeping service.
fn waits_at(service: &Service, port: &ServicePort, is_balancer: bool) -> Option<SocketAddrV4> {
    if !service.wakes || port.protocol != "tcp" {
        return None;
    }
    // If a balancer publishes a port under several numbers, only one of these records has the port at the VIP.
    let is_at_vip = |other: &&ServicePort| {
        other.source != 0
            && (&other.protocol, other.target, &other.backend_services)
                == (&port.protocol, port.target, &port.backend_services)
    };
    let number = if is_balancer { service.ports.iter().find(is_at_vip)?.source } else { port.target };
    Some(SocketAddrV4::new(service.vip.parse().ok()?, number.try_into().ok()?))
}

/// A port of one container leaves nothing to choose; who may use it is said by its service, which has been checked.
fn host_port_settings(service: Option<&Service>) -> FrontendSettings {
    let ranges = service.iter().flat_map(|service| &service.source_ranges);
    let mut ranges: Vec<_> = ranges.filter_map(|range| range.parse().ok()).collect();
    ranges.sort_unstable();
    ranges.dedup();
    let host_firewall = service.is_some_and(|service| service.host_firewall);
    let (port_handover, client_rate) = (service.and_then(port_handover), service.map_or(0, |one| one.client_rate));
    FrontendSettings { ranges, host_firewall, port_handover, client_rate, ..Default::default() }
}

fn policy(word: &str) -> Policy {
    match word {
        "maglev" => Policy::Maglev,
        "random" => Policy::Random,
        "source" => Policy::Source,
        "least" => Policy::Least,
        "adaptive" => Policy::Adaptive,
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
    /// The weights of backends during canary steps.
    weights: BTreeMap<u32, u32>,
    /// The backends outside the fleet.
    foreign: BTreeSet<u32>,
    /// Those, and the backends in a host's own network.
    off_overlay: BTreeSet<u32>,
    /// This host's backends, and whether each runs.
    local: BTreeMap<u32, bool>,
    rings: BTreeMap<u32, FleetRing>,
    /// The environment's floating IPv4 addresses.
    floating: Vec<Ipv4Addr>,
    frontends: BTreeMap<FrontendKey, Frontend>,
    ids: BTreeSet<u32>,
}

impl Frontends {
    fn of_service(&mut self, service: &Service, check: &mut Checker) {
        let name = Name::Service(&service.name, &service.stack);
        let outside = FrontendSettings { wakes: service.wakes, ..settings(service, name, check) };
        let inside = FrontendSettings { policy: outside.policy, affinity_s: outside.affinity_s, ..Default::default() };
        let inside = FrontendSettings { wakes: service.wakes, ..inside };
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
        self.of_published_ports(service, &outside, is_balancer, check);
    }

    fn of_published_ports(
        &mut self,
        service: &Service,
        outside: &FrontendSettings,
        is_balancer: bool,
        check: &mut Checker,
    ) {
        let name = Name::Service(&service.name, &service.stack);
        let shared = crate::told::shared_table_id(service).and_then(|id| self.rings.get(&id)).cloned();
        // The server sends copies of a shared table for older agents. The original has the seed of the next step.
        let is_own = |ring: &&FleetRing| ring.0.before != 0 || Some(*ring) != shared.as_ref();
        for port in service.ports.iter().filter(|port| port.published != 0 && port.mode != "host") {
            let (protocol, published, target_port) = self.port(port, name, check);
            let external = Some(&port.external_ip).filter(|text| !text.is_empty());
            let external = external.map(|text| check.record(name).address("ports.external_ip", text));
            let key = match external.map(crate::action::frontend_address) {
                None => FrontendKey::Published { protocol, port: published },
                Some(ip) => FrontendKey::External { ip, protocol, port: published },
            };
            let id = check.record(name).range("frontend_id", port.frontend_id, 1..=HOST_PORT_ID - 1);
            let services = if is_balancer { port.backend_services.clone() } else { vec![service.id] };
            let [backends, draining, silent] =
                [&self.members, &self.draining, &self.silent].map(|all| of(all, &services));
            let ring = self.rings.get(&id).filter(is_own).or(shared.as_ref()).filter(|_| !port.is_local).cloned();
            let mut settings = FrontendSettings {
                host_ip: host_ip(port, name, check),
                dedicated6: match external {
                    Some(IpAddr::V6(ip)) if port.host_ip.is_empty() => Some(ip),
                    _ => None,
                },
                outside: self.for_outside(port, &backends, &draining).map(Box::new),
                is_local: port.is_local,
                waits_at: waits_at(service, port, is_balancer),
                ..outside.clone()
            };
            let is_empty = |members: &Members| members.backends.is_empty();
            settings.is_elsewhere =
                port.is_local && !backends.is_empty() && settings.outside.as_deref().is_some_and(is_empty);
            if !port.source_ranges.is_empty() {
                settings.ranges = ranges(&port.source_ranges, name, check);
            }
            self.add(
                Frontend { key, by_port: false, id, target_port, backends, draining, silent, ring, settings },
                name,
                check,
            );
        }
    }

    /// A host serves a `mode: host` port at a floating address with its own containers, or else with those of other hosts.
    fn at_floating_addresses(&mut self, service: &Service, containers: &[Container], check: &mut Checker) {
        let name = Name::Service(&service.name, &service.stack);
        if !service.ports.iter().any(|port| port.is_floating) {
            return;
        }
        // The local container gets the connections, and during an update its target can differ from the service's.
        let serving = of(&self.members, &[service.id]);
        let mut local: BTreeMap<(&str, u32), &ServicePort> = BTreeMap::new();
        for own in containers.iter().filter(|one| serving.contains(&one.endpoint_id)).flat_map(|one| &one.host_ports) {
            local.entry((own.protocol.as_str(), own.published)).or_insert(own);
        }
        for record in service.ports.iter().filter(|port| port.is_floating) {
            let own = local.get(&(record.protocol.as_str(), record.published)).copied();
            let (protocol, port, target_port) = self.port(own.unwrap_or(record), name, check);
            for ip in self.floating.clone() {
                let [backends, draining, silent] =
                    [&self.members, &self.draining, &self.silent].map(|all| of(all, &[service.id]));
                let (key, id) = (FrontendKey::External { ip, protocol, port }, addresses::local_id(ip, protocol, port));
                let settings = FrontendSettings {
                    host_ip: Some(ip),
                    policy: Policy::PreferLocal,
                    ..host_port_settings(Some(service))
                };
                let frontend =
                    Frontend { key, by_port: false, id, target_port, backends, draining, silent, ring: None, settings };
                self.add(frontend, name, check);
            }
        }
    }

    /// The backends that outside clients of `port` reach, if that is not all of them. They reach one outside the fleet
    /// only if the port's Maglev table lists it.
    fn for_outside(&self, port: &ServicePort, backends: &[u32], draining: &[u32]) -> Option<Members> {
        let listed = self.rings.get(&port.frontend_id).map_or(&[][..], |ring| &ring.0.members);
        let is_reached = |id: &u32| match port.is_local {
            true => self.local.contains_key(id),
            false => !self.foreign.contains(id) || listed.iter().any(|member| member.id == *id),
        };
        if !port.is_local && backends.iter().chain(draining).all(is_reached) {
            return None;
        }
        let [mut backends, mut draining] =
            [backends, draining].map(|ids| ids.iter().copied().filter(is_reached).collect::<Vec<_>>());
        if port.is_local && backends.is_empty() {
            backends = draining.extract_if(.., |id| self.local.get(id) == Some(&true)).collect();
        }
        Some(Members { backends, draining })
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
            let target_port = target_port(port, name, check);
            let key = FrontendKey::VipPort { ip, protocol, port: source };
            let backends = self.behind_vip(service, &port.backend_services);
            let mut one = Frontend { key, by_port: false, target_port, backends, ..vip.clone() };
            if port.is_local && port.published == 0 {
                let draining = of(&self.draining, &port.backend_services);
                let local = self.for_outside(port, &one.backends, &draining).unwrap_or_default().backends;
                one.settings.is_elsewhere = local.is_empty() && !one.backends.is_empty();
                one.backends = local;
            }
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
        if container.host_ports.is_empty() {
            return;
        }
        let mut by_number: BTreeMap<u32, Vec<&ServicePort>> = BTreeMap::new();
        for port in service.iter().flat_map(|service| &service.ports) {
            by_number.entry(port.published).or_default().push(port);
        }
        let numbered = |published: u32| by_number.get(&published).into_iter().flatten().copied();
        // A container keeps the ports of its revision. One that the service now publishes on every host is the service's.
        let is_replaced = |port: &ServicePort| {
            let overlaps = |new: &&ServicePort| {
                (&new.protocol, new.published) == (&port.protocol, port.published)
                    && (new.host_ip == port.host_ip || new.host_ip.is_empty() || port.host_ip.is_empty())
            };
            numbered(port.published).filter(overlaps).any(|new| new.mode != "host")
        };
        for port in container.host_ports.iter().filter(|port| port.published != 0 && !is_replaced(port)) {
            let (protocol, published, target_port) = self.port(port, name, check);
            let id = HOST_PORT_ID | u32::from(protocol) << 16 | u32::from(published);
            let own = backends.get(&container.endpoint_id).map(|backend| backend.draining);
            let only_if = |drains| if own == Some(drains) { vec![container.endpoint_id] } else { Vec::new() };
            let (backends, draining, silent) = (only_if(false), only_if(true), Vec::new());
            let key = FrontendKey::HostPort { protocol, port: published };
            let ring = None;
            let settings = FrontendSettings { host_ip: host_ip(port, name, check), ..host_port_settings(service) };
            let is_floating = |own: &ServicePort| {
                own.is_floating && (&own.protocol, own.published) == (&port.protocol, port.published)
            };
            let by_port = numbered(port.published).any(is_floating);
            self.add(
                Frontend { key, by_port, id, target_port, backends, draining, silent, ring, settings },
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
            target_port(port, name, check),
        )
    }

    fn add(&mut self, frontend: Frontend, name: Name, check: &mut Checker) {
        let mut frontend = addresses::beside_others(frontend, |key| self.frontends.get(&key));
        // The server does not check the ports of a container that is about to be replaced.
        let is_derived = matches!(frontend.key, FrontendKey::External { .. }) && frontend.id & HOST_PORT_ID != 0;
        if is_derived && self.frontends.contains_key(&frontend.key) {
            return;
        }
        frontend.id = addresses::free_id(frontend.id, |id| self.ids.contains(&id));
        frontend.settings.is_off_overlay =
            frontend.backends.iter().chain(&frontend.draining).any(|id| self.off_overlay.contains(id));
        super::weights::repeat(&mut frontend.backends, &self.weights);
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

#[cfg(test)]
mod tests {
    use remuda_api::assignment::Ring;

    use super::*;
    use crate::desired::desired;
    use crate::desired::fixtures::two_hosts;
    use crate::told::Told;

    /// Service 100 has a table. Of its ports, 700 has its own, 701 has a copy and 702 has none.
    fn assignment(shared_number: u64) -> Assignment {
        let port = |frontend_id: u32| ServicePort {
            protocol: "udp".into(),
            mode: "ingress".into(),
            published: 10_000 + frontend_id,
            target: 80,
            frontend_id,
            ..ServicePort::default()
        };
        let ring = |frontend_id, number| Ring { frontend_id, number, checkpoint: vec![1].into(), ..Ring::default() };
        let mut assignment = two_hosts();
        let (name, stack, ports) = ("media".into(), "s".into(), [700, 701, 702].map(port).into());
        assignment.services.push(Service { id: 100, name, stack, ports, ..Service::default() });
        assignment.rings = vec![ring(100, shared_number), ring(700, 2), ring(701, 5)];
        assignment
    }

    #[test]
    fn a_port_without_a_table_of_its_own_uses_that_of_its_service() {
        let desired = desired(&assignment(5), &[]).expect("valid");
        let table = |port: u16| {
            let frontend = desired.frontends.get(&FrontendKey::Published { protocol: 17, port })?;
            Some(frontend.ring.as_ref()?.0.frontend_id)
        };
        assert_eq!([10_700, 10_701, 10_702].map(table), [Some(700), Some(100), Some(100)]);
    }

    #[test]
    fn a_change_of_the_shared_table_is_a_change_of_its_service() {
        let (before, after) = (Told::from(assignment(5)), Told::from(assignment(6)));
        let touched = after.touched(&before, []);
        assert!(touched.contains(&100));
        assert!(after.alone(&touched).rings.iter().any(|ring| (ring.frontend_id, ring.number) == (100, 6)));
    }
}
