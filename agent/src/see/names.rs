//! Who has an address, an id, a frontend: what a host was told, turned round.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use remuda_abi::addr::Ip6;
use remuda_abi::frontend::FrontendKey;
use remuda_abi::plain::Plain;
use remuda_agent_model::attachment;
use remuda_api::assignment::{Assignment, Service, ServicePort};

use super::resolve::container_name;
use super::underlay::Underlay;
use crate::action::{from_prefix, in_prefix, masquerade_address, routed_address};

/// How many near addresses are named.
const NEAR_MAX: usize = 3;

/// Names for what maps and packets hold. Everything else prints as it is.
#[derive(Default)]
pub(crate) struct Names {
    pub(crate) host: String,
    /// The fleet's, in which addresses end with the IPv4 address they stand for.
    pub(crate) prefix6: Option<Ipv6Addr>,
    pub(super) underlay: Underlay,
    hosts: HashMap<u32, String>,
    hosts_by_ip: HashMap<IpAddr, String>,
    containers: HashMap<Ipv4Addr, String>,
    containers_by_id: HashMap<u32, String>,
    services_by_container: HashMap<String, (String, String)>,
    vips: HashMap<Ipv4Addr, (String, String)>,
    published: HashMap<(u8, u16), (String, String)>,
    /// The ports of single addresses.
    external: HashMap<(Ipv4Addr, u8, u16), (String, String)>,
    rules: HashMap<u32, String>,
}

impl Names {
    pub(crate) fn of(assignment: &Assignment) -> Names {
        let prefix6 = assignment.fleet.as_ref().and_then(|fleet| fleet.overlay_prefix6.split('/').next()?.parse().ok());
        let mut names =
            Names { prefix6, rules: crate::connections::rule_names(&assignment.policies), ..Names::default() };
        names.underlay = Underlay::of(assignment);
        for node in &assignment.nodes {
            names.hosts.insert(node.id, node.name.clone());
            let ips = node.frontend_ips.iter().chain([&node.underlay_ip, &node.underlay_ip6]);
            names.hosts_by_ip.extend(ips.filter_map(|ip| Some((ip.parse().ok()?, node.name.clone()))));
            names.containers_by_id.insert(node.host_endpoint_id, format!("host {}", node.name));
            if let Some(ip) = first_address(&node.blocks) {
                names.containers.insert(ip, format!("host {}", node.name));
            }
            if let Some(block) = node.blocks.first().and_then(|block| block.parse().ok()) {
                names.hosts_by_ip.insert(masquerade_address(&block).into(), format!("masqueraded by {}", node.name));
                names.hosts_by_ip.insert(routed_address(&block).into(), format!("routed by {}", node.name));
            }
        }
        names.host = names.hosts.get(&assignment.node_id).cloned().unwrap_or_default();
        names.add_endpoints(assignment);
        for service in &assignment.services {
            if let Ok(vip) = service.vip.parse() {
                names.vips.insert(vip, named(service));
            }
            // A service lists its `mode: host` ports too. This host's containers decide whose they are here.
            for port in service.ports.iter().filter(|port| port.mode != "host") {
                names.add_port(port, named(service));
            }
        }
        for container in &assignment.containers {
            for port in &container.host_ports {
                names.add_port(port, (container.stack.clone(), container.service.clone()));
            }
        }
        for service in &assignment.services {
            service
                .ports
                .iter()
                .filter(|port| port.mode == "host")
                .for_each(|port| names.add_port(port, named(service)));
        }
        names
    }

    /// As in the maps, the first port with a number has the entry that all addresses share.
    fn add_port(&mut self, port: &ServicePort, owner: (String, String)) {
        let (Some(protocol), Ok(number @ 1..)) = (proto(&port.protocol), u16::try_from(port.published)) else { return };
        if let Ok(ip) = port.external_ip.parse().or_else(|_| port.host_ip.parse()).map(crate::action::frontend_address)
        {
            self.external.entry((ip, protocol, number)).or_insert_with(|| owner.clone());
        }
        if port.external_ip.is_empty() {
            self.published.entry((protocol, number)).or_insert(owner);
        }
    }

    fn add_endpoints(&mut self, assignment: &Assignment) {
        let mut services: HashMap<u32, &Service> = assignment.services.iter().map(|s| (s.id, s)).collect();
        // A group of backends without a record of its own belongs to the service that leads to it.
        for service in &assignment.services {
            for group in service.ports.iter().flat_map(|port| &port.backend_services) {
                services.entry(*group).or_insert(service);
            }
        }
        // The owner of an address comes after its backend-only records, so its name wins.
        let (backends, owners): (Vec<_>, Vec<_>) = assignment.endpoints.iter().partition(|e| e.is_backend_only);
        for endpoint in backends.into_iter().chain(owners) {
            let name = container_name(&endpoint.name);
            self.containers_by_id.insert(endpoint.id, name.to_owned());
            if let (Ok(ip), false) = (endpoint.ip.parse(), endpoint.host_network) {
                self.containers.insert(ip, name.to_owned());
                if endpoint.is_backend_only {
                    self.containers_by_id.insert(attachment::endpoint_id(ip), name.to_owned());
                }
            }
            if let Some(service) = services.get(&endpoint.service_id) {
                self.services_by_container.insert(name.to_owned(), named(service));
            }
        }
    }

    pub(crate) fn host(&self, node_id: u16) -> String {
        self.hosts.get(&u32::from(node_id)).cloned().unwrap_or_else(|| format!("node {node_id}"))
    }

    /// The name of the policy rule with this number. `None` for 0, which is no rule.
    pub(crate) fn rule(&self, id: u32) -> Option<String> {
        (id != 0).then(|| self.rules.get(&id).cloned().unwrap_or_else(|| "(removed)".to_owned()))
    }

    pub(crate) fn container(&self, ip: Ipv4Addr) -> Option<&String> {
        self.containers.get(&ip)
    }

    pub(crate) fn container_by_id(&self, endpoint_id: u32) -> String {
        self.containers_by_id.get(&endpoint_id).cloned().unwrap_or_else(|| format!("endpoint {endpoint_id}"))
    }

    /// Stack and service of a container.
    pub(crate) fn service_of(&self, container: &str) -> Option<&(String, String)> {
        self.services_by_container.get(container)
    }

    /// Stack and service of a frontend.
    pub(crate) fn frontend(&self, key: &FrontendKey) -> Option<&(String, String)> {
        match key.addr_be {
            0 => self.published.get(&(key.proto, u16::from_be(key.port_be))),
            ip_be => {
                let external = || self.external.get(&(ip_of(ip_be), key.proto, u16::from_be(key.port_be)));
                // A `mode: host` port has entries at the floating addresses.
                let floating = || self.published.get(&(key.proto, u16::from_be(key.port_be)));
                self.vips.get(&ip_of(ip_be)).or_else(external).or_else(floating)
            }
        }
    }

    /// Stack and service behind what was dialled: a VIP, or a published port at any other address.
    pub(crate) fn dialled(&self, ip: Option<Ipv4Addr>, protocol: u8, port: u16) -> Option<&(String, String)> {
        ip.and_then(|ip| self.vips.get(&ip).or_else(|| self.external.get(&(ip, protocol, port))))
            .or_else(|| self.published.get(&(protocol, port)))
    }

    /// The address with whose it is, as far as that is known: `10.42.0.5 (shop-web-1)`.
    pub(crate) fn address(&self, ip: impl Into<IpAddr>) -> String {
        let ip = ip.into();
        self.whose(ip).map_or_else(|| ip.to_string(), |whose| format!("{ip} ({whose})"))
    }

    fn whose(&self, ip: IpAddr) -> Option<String> {
        let inside = self.inside(ip);
        let named = inside.and_then(|ip| self.containers.get(&ip)).or_else(|| self.hosts_by_ip.get(&ip));
        let vip = || inside.and_then(|ip| self.vips.get(&ip));
        named.cloned().or_else(|| vip().map(|(stack, service)| format!("VIP of {stack}/{service}")))
    }

    /// The address by which the fleet's maps know it: of the fleet's IPv6 prefix the IPv4 address it stands for.
    pub(crate) fn inside(&self, ip: IpAddr) -> Option<Ipv4Addr> {
        from_prefix(self.prefix6, ip)
    }

    /// The addresses next to one that nobody has, with their names; None if somebody has it, or it is outside of the fleet's
    /// IPv6 prefix.
    pub(crate) fn near(&self, ip: IpAddr) -> Option<Vec<String>> {
        let inside = self.inside(ip).filter(|_| self.whose(ip).is_none())?;
        let mut all: Vec<Ipv4Addr> = self.containers.keys().chain(self.vips.keys()).copied().collect();
        all.sort_by_key(|other| (u32::from(*other).abs_diff(u32::from(inside)), *other));
        let like_it = |near| match self.prefix6.filter(|_| ip.is_ipv6()) {
            Some(prefix) => self.address(in_prefix(prefix, near)),
            None => self.address(near),
        };
        Some(all.into_iter().take(NEAR_MAX).map(like_it).collect())
    }
}

fn named(service: &Service) -> (String, String) {
    (service.stack.clone(), service.name.clone())
}

fn proto(name: &str) -> Option<u8> {
    match name {
        "tcp" => Some(6),
        "udp" => Some(17),
        _ => None,
    }
}

/// The host endpoint's: the first of the first block.
fn first_address(blocks: &[String]) -> Option<Ipv4Addr> {
    let block: ipnetwork::Ipv4Network = blocks.first()?.parse().ok()?;
    Some(Ipv4Addr::from(u32::from(block.network()).saturating_add(1)))
}

pub(crate) fn ip_of(ip_be: u32) -> Ipv4Addr {
    Ipv4Addr::from(ip_be.to_ne_bytes())
}

/// An address as maps of its width hold it.
pub(crate) trait Held: Plain {
    fn ip(self) -> IpAddr;
}
impl Held for u32 {
    fn ip(self) -> IpAddr {
        ip_of(self).into()
    }
}
impl Held for Ip6 {
    fn ip(self) -> IpAddr {
        Ipv6Addr::from(self.octets()).into()
    }
}

pub(crate) fn proto_name(proto: u8) -> String {
    match proto {
        1 => "icmp".to_owned(),
        6 => "tcp".to_owned(),
        17 => "udp".to_owned(),
        58 => "icmpv6".to_owned(),
        other => other.to_string(),
    }
}
