//! Published ports before a declaration: the reserved ones, and the choice of a port for `ports: ["80"]`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use remuda_api::network::{HOST_IP_FEATURE, PORT_PER_ADDRESS_FEATURE};
use remuda_api::resource::FieldError;
use remuda_api::spec::reserved::{METRICS_MOVED_FEATURE, NAT6_FEATURE, ReservedPorts};
use remuda_api::spec::{PortSpec, Protocol, PublishMode, StackSpec};

pub(crate) use crate::network::host_address::address;
use crate::placement::place;
use crate::publish::TUNNEL_PORT;
use crate::state::{HostPort, Node, State};

/// The ports that the server chooses from. Swarm uses the same range, so existing firewall rules still apply.
pub const AUTOMATIC: RangeInclusive<u16> = 30_000..=32_767;
const SSH: HostPort = HostPort { protocol: Protocol::Tcp, port: 22 };

/// The result of [`prepare`].
#[derive(Debug, Default, PartialEq)]
pub struct Prepared {
    pub faults: Vec<FieldError>,
    pub warnings: Vec<String>,
}

/// The first port that was published on every host, and is now published only where a container runs.
fn moved_to_host_mode(old: &[PortSpec], new: &[PortSpec]) -> Option<u16> {
    let numbers = |ports: &[PortSpec], mode| -> BTreeSet<_> {
        ports
            .iter()
            .filter(|port| port.mode == mode)
            .filter_map(|port| Some((port.published?, port.protocol)))
            .collect()
    };
    let closed = &numbers(old, PublishMode::Ingress) - &numbers(new, PublishMode::Ingress);
    closed.intersection(&numbers(new, PublishMode::Host)).next().map(|(port, _)| *port)
}

/// Gives every port with `auto_publish` a number, and checks the ports against the server's `api_address` (`ADDR:PORT`).
///
/// A port keeps the number that it has. A port that is stored as private stays private unless `publish_private` is set,
/// because release 0.1.0 exported `expose` as a `ports` item.
pub fn prepare(state: &State, spec: &mut StackSpec, publish_private: bool, api_address: &str) -> Prepared {
    let api: Option<SocketAddr> = api_address.parse().ok();
    let mut prepared = Prepared::default();
    for (name, service) in &mut spec.services {
        let unbound = unpublish_unbindable(state, &mut service.ports);
        prepared.warnings.extend(unbound.iter().map(|port| format!("service {name} does not publish {port}")));
        let Some(stored) = state.service(&spec.name, name) else { continue };
        prepared.warnings.extend(moved_to_host_mode(&stored.spec.ports, &service.ports).map(|port| {
            format!(
                "service {name} moves port {port} to `mode: host`: the port closes at once, and opens on each host when a new \
                 container runs there"
            )
        }));
        let private = keep_stored(&stored.spec.ports, &mut service.ports, publish_private);
        if !private.is_empty() {
            prepared.warnings.push(format!(
                "service {name} keeps {} private, as deployed: to publish it on a port that Remuda chooses, pass \
                 --publish-private-ports; to silence this warning, move it from `ports` to `expose`",
                private.join(", ")
            ));
        }
    }
    choose(state, spec, api, &mut prepared.faults);
    for (name, service) in &spec.services {
        for (index, port) in service.ports.iter().enumerate() {
            if let Some(api) = api.filter(|api| takes_api_port(state, port, *api)) {
                let message =
                    format!("{} is reserved for the API and agent connections: publish another port", api.port());
                prepared.faults.push(FieldError { field: field(name, index), message });
            }
            prepared.warnings.extend(warning(state, port).map(|warning| format!("service {name} {warning}")));
        }
    }
    prepared
}

/// Why no service may publish `port`, if Remuda uses it on every host.
pub(crate) fn reserved(state: &State, port: &PortSpec) -> Option<String> {
    if port.published? == 0 {
        return Some("0 is not a valid port: use 1 to 65535".into());
    }
    let is_etcd_port = |number| state.fleet.servers.iter().any(|server| server.etcd_ports.contains(&number));
    if let Some(number) = port.published.filter(|number| port.protocol == Protocol::Tcp && is_etcd_port(*number)) {
        return Some(format!("{number}/tcp is reserved for the servers' etcd: publish another port"));
    }
    if let Some(why) = crate::encryption::reserved_port(state, port) {
        return Some(why);
    }
    let has_moved_metrics = |node: &Node| node.facts.features.iter().any(|feature| feature == METRICS_MOVED_FEATURE);
    let has_old_nat6 = || state.nodes.keys().any(|id| !state.has_feature(*id, NAT6_FEATURE));
    let reserved = ReservedPorts {
        tunnel_port: state.fleet.tunnel_port.map_or(TUNNEL_PORT, u32::from),
        has_metrics_port: state.nodes.is_empty() || !state.nodes.values().all(|node| has_moved_metrics(node)),
        has_nat_range: (state.fleet.prefix6.is_some() && has_old_nat6()) || outdated_host(state).is_some(),
    };
    reserved.conflict(port).map(|why| format!("{why}: publish another port"))
}

/// Whether two published ports exclude each other. They need different numbers, protocols or addresses, and older agents
/// cannot tell addresses apart.
pub(crate) fn overlap(state: &State, one: &PortSpec, other: &PortSpec) -> bool {
    HostPort::of(one).is_some_and(|port| HostPort::of(other) == Some(port))
        && (share_address(one, other) || state.host_without(PORT_PER_ADDRESS_FEATURE).is_some())
}

/// Whether there is an address at which both ports answer.
pub(crate) fn share_address(one: &PortSpec, other: &PortSpec) -> bool {
    address(one).zip(address(other)).is_none_or(|(one, other)| one == other)
}

/// Whether `node` has the address `ip`. Every host has the loopback addresses and the fleet's external ones.
pub(crate) fn has_address(state: &State, node: &Node, ip: IpAddr) -> bool {
    let mut own = node.facts.frontend_ips.iter().chain([&node.facts.underlay_ip, &node.facts.private_ip]);
    ip.is_loopback() || state.fleet.external_ips.contains(&ip) || own.any(|text| text.parse() == Ok(ip))
}

/// A host whose agent ignores `host_ip` and `host_firewall`.
pub(crate) fn outdated_host(state: &State) -> Option<&str> {
    state.host_without(HOST_IP_FEATURE)
}

/// Why hosts cannot limit a port to this IPv6 address, as a clause.
///
/// Agents identify the address by a hash, so an address that is not the fleet's could stand for one that is.
pub(crate) fn unbindable6(state: &State, ip: Ipv6Addr) -> Option<String> {
    if ip.is_loopback() {
        return Some("a port can be published on the loopback interface only for IPv4".into());
    }
    if state.fleet.prefix6.is_none() {
        return Some("the fleet has no IPv6 prefix".into());
    }
    if let Some(host) = state.host_without(remuda_api::tunnel::family::FEATURE) {
        return Some(format!("the agent on host {host} must be upgraded first"));
    }
    let is_known = state.nodes.values().any(|node| has_address(state, node, ip.into()));
    (!is_known).then(|| "no host has that address".into())
}

fn field(service: &str, index: usize) -> String {
    format!("services.{service}.ports[{index}].published")
}

fn needs_number(port: &PortSpec) -> bool {
    port.auto_publish && port.published.is_none()
}

/// Makes a port private if hosts cannot limit it to its `host_ip`. Returns the address and the reason for each.
///
/// Neither case is an error: files often list a port at both `127.0.0.1` and `[::1]`, and a file that worked before must
/// keep working while agents are upgraded.
fn unpublish_unbindable(state: &State, ports: &mut Vec<PortSpec>) -> Vec<String> {
    let reason = |port: &PortSpec| match address(port).filter(|ip| !ip.is_unspecified())? {
        IpAddr::V6(ip) => Some(format!("{ip}, because {}", unbindable6(state, ip)?)),
        IpAddr::V4(ip) => {
            Some(format!("{ip}, because the agent on host {} must be upgraded first", outdated_host(state)?))
        }
    };
    let removed: Vec<PortSpec> = ports.extract_if(.., |port| reason(port).is_some()).collect();
    let mut lines = Vec::new();
    for port in removed {
        lines.extend(reason(&port).map(|reason| format!("{}/{} at {reason}", port.target, port.protocol.name())));
        if !ports.iter().any(|other| (other.target, other.protocol) == (port.target, port.protocol)) {
            ports.push(PortSpec { published: None, auto_publish: false, host_ip: None, ..port });
        }
    }
    lines
}

/// Copies earlier choices from `stored` to `wanted`. Returns the ports that stay private, such as `80/tcp`.
fn keep_stored(stored: &[PortSpec], wanted: &mut [PortSpec], publish_private: bool) -> Vec<String> {
    let mut taken: BTreeSet<HostPort> = wanted.iter().filter_map(HostPort::of).collect();
    let mut private = Vec::new();
    for port in wanted.iter_mut().filter(|port| needs_number(port)) {
        let (target, protocol) = (port.target, port.protocol);
        let same = || stored.iter().filter(|old| (old.target, old.protocol) == (target, protocol));
        let chosen = same().filter(|old| old.auto_publish).filter_map(HostPort::of).find(|old| !taken.contains(old));
        if let Some(chosen) = chosen {
            port.published = Some(chosen.port);
            taken.insert(chosen);
        } else if !publish_private && same().any(|old| old.published.is_none()) {
            (port.auto_publish, port.host_ip) = (false, None);
            private.push(format!("{target}/{}", protocol.name()));
        }
    }
    private
}

/// Assigns the lowest free numbers, so that a plan shows the ports that the deployment gets.
fn choose(state: &State, spec: &mut StackSpec, api: Option<SocketAddr>, faults: &mut Vec<FieldError>) {
    if !spec.services.values().flat_map(|service| &service.ports).any(needs_number) {
        return;
    }
    let mut used = numbers_in_use(state, spec);
    used.extend(api.map(|api| api.port()));
    let mut free = AUTOMATIC.filter(|number| !used.contains(number));
    for (name, service) in &mut spec.services {
        for (index, port) in service.ports.iter_mut().enumerate().filter(|(_, port)| needs_number(port)) {
            port.published = free.next();
            if port.published.is_none() {
                let (first, last) = AUTOMATIC.into_inner();
                let message = format!("all ports from {first} to {last} are in use: specify a published port");
                faults.push(FieldError { field: field(name, index), message });
                break;
            }
        }
    }
}

/// Includes the ports of earlier revisions, so that a rollback finds its port free.
fn numbers_in_use(state: &State, spec: &StackSpec) -> BTreeSet<u16> {
    let stored = state.services.values();
    let stored = stored.flat_map(|service| service.history.iter().map(|old| &old.spec).chain([&service.spec]));
    let published = stored.chain(spec.services.values()).flat_map(|spec| &spec.ports).filter_map(|port| port.published);
    let listening = state.nodes.values().flat_map(|node| place::listening(&node.facts).into_keys());
    published.chain(listening.map(|listener| listener.port)).chain(state.fleet.tunnel_port).collect()
}

/// A `mode: host` port is safe if the scheduler knows the server's listener, because it then picks another host.
fn takes_api_port(state: &State, port: &PortSpec, api: SocketAddr) -> bool {
    let listener = HostPort { protocol: Protocol::Tcp, port: api.port() };
    let hides_server = |node: &Node| {
        let runs_server = node.facts.is_manager || has_address(state, node, api.ip());
        runs_server && !place::listening(&node.facts).contains_key(&listener)
    };
    HostPort::of(port) == Some(listener)
        && (port.mode == PublishMode::Ingress || state.nodes.values().any(|node| hides_server(node)))
}

fn warning(state: &State, port: &PortSpec) -> Option<String> {
    let published = HostPort::of(port)?;
    match address(port) {
        Some(ip) if !ip.is_loopback() && !state.nodes.values().any(|node| has_address(state, node, ip)) => {
            Some(format!("publishes {published} at {ip}, but no host has that address"))
        }
        None if published == SSH && port.mode == PublishMode::Ingress => Some(format!(
            "publishes {SSH} on every host: an SSH server on that port will be unreachable, also on hosts that join later"
        )),
        _ => None,
    }
}
