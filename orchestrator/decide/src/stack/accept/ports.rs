//! Which ports may be published: none twice in the fleet, none of ours, none of a host's own.

use std::collections::BTreeMap;
use std::net::IpAddr;

use remuda_api::names;
use remuda_api::network::{PORT_PER_ADDRESS_FEATURE, SHARED_TABLES_FEATURE};
use remuda_api::spec::{NetworkMode, PortSpec, PublishMode, ServiceSpec, StackSpec};

use super::{Faults, shown};
use crate::placement::place;
use crate::stack::declare::ports::{
    address, has_address, outdated_host, overlap, reserved, share_address, unbindable6,
};
use crate::state::{HostPort, Node, Service, State};

/// The limit of a stack in the releases that have a Maglev table for each port.
const OLDER_AGENT_PORTS_MAX: usize = 4_096;

/// The ports that use each number, with their services.
type Holders<'a> = BTreeMap<HostPort, Vec<(String, &'a PortSpec)>>;

pub(super) fn check(
    state: &State,
    stack: &str,
    spec: &StackSpec,
    prune: bool,
    sharing: &[String],
    faults: &mut Faults,
) {
    let foreign = published_elsewhere(state, stack, spec, prune);
    let held = held_by_hosts(state);
    let mut seen = Holders::new();
    for (name, service) in &spec.services {
        let before = state.service(stack, name);
        if let Some(why) = ignored_firewall(state, service) {
            faults.add(format!("services.{name}.traffic.host_firewall"), why);
        }
        if let Some(why) = too_many_ports(state, service, before.map(|stored| &stored.spec)) {
            faults.add(format!("services.{name}.ports"), why);
        }
        for (index, port) in service.ports.iter().enumerate() {
            let base = format!("services.{name}.ports[{index}]");
            if port.target == 0 {
                faults.add(format!("{base}.target"), "0 is not a valid port: use 1 to 65535");
            }
            check_words(port, &base, faults);
            if let Some(why) = unbindable(state, port) {
                faults.add(format!("{base}.host_ip"), why);
            }
            let Some(published) = HostPort::of(port) else { continue };
            let field = format!("{base}.published");
            if let Some(why) = reserved(state, port) {
                faults.add(&field, why);
            }
            // The scheduler keeps services with the same `mode: host` port apart.
            let has_ingress = |other: &PortSpec| [other.mode, port.mode].contains(&PublishMode::Ingress);
            let earlier = seen.entry(published).or_default();
            let mut overlapping = earlier.iter().filter(|(_, other)| overlap(state, port, other));
            if let Some((holder, other)) = overlapping.find(|(holder, other)| holder == name || has_ingress(other)) {
                let note = upgrade_note(state, port, other);
                faults
                    .add(&field, format!("{published} is already published by service `{holder}` of this stack{note}"));
            }
            earlier.push((name.clone(), port));
            let mut others = foreign.get(&published).into_iter().flatten();
            if let Some((holder, other)) = others.find(|(_, other)| overlap(state, port, other) && has_ingress(other)) {
                let note = upgrade_note(state, port, other);
                faults.add(&field, format!("{published} is already published by {holder}{note}"));
            }
            let is_ours = || before.is_some_and(|service| publishes(&service.spec.ports, port));
            let is_affected = |node: &Node| address(port).is_none_or(|ip| has_address(state, node, ip));
            if port.mode == PublishMode::Ingress
                && !sharing.contains(&format!("{stack}/{name}"))
                && let Some((node, process)) =
                    held.get(&published).into_iter().flatten().find(|held| is_affected(held.0))
                && !is_ours()
            {
                let holder = format!("{process} on host {}", node.name);
                faults.add(&field, format!("{published} is in use by {holder}: stop it or publish another port"));
            }
        }
    }
}

/// The error for a service that gets more published ports than an older agent can serve.
fn too_many_ports(state: &State, service: &ServiceSpec, before: Option<&ServiceSpec>) -> Option<String> {
    let count = |spec: &ServiceSpec| spec.ports.iter().filter(|port| port.published.is_some()).count();
    if count(service) <= OLDER_AGENT_PORTS_MAX.max(before.map_or(0, count)) {
        return None;
    }
    let host = state.host_without(SHARED_TABLES_FEATURE)?;
    Some(format!(
        "the agent on host {host} cannot serve more than {OLDER_AGENT_PORTS_MAX} published ports: upgrade it first"
    ))
}

/// Every host is told of them.
fn check_words(port: &PortSpec, base: &str, faults: &mut Faults) {
    if let Some(name) = &port.name
        && let Err(why) = names::check_port(name)
    {
        faults.add(format!("{base}.name"), format!("`{}` {why}", shown(name)));
    }
    if let Some(spoken) = port.app_protocol.as_ref().filter(|spoken| spoken.len() > names::LABEL_MAX_BYTES) {
        let why = format!("is {} bytes long; the limit is {}", spoken.len(), names::LABEL_MAX_BYTES);
        faults.add(format!("{base}.app_protocol"), why);
    }
}

/// Whether `ports` already cover the port and the addresses of `wanted`.
fn publishes(ports: &[PortSpec], wanted: &PortSpec) -> bool {
    let covers = |port: &PortSpec| port.host_ip.is_none() || port.host_ip == wanted.host_ip;
    ports.iter().any(|port| HostPort::of(port) == HostPort::of(wanted) && covers(port))
}

/// The error for a `host_ip` that hosts cannot bind.
fn unbindable(state: &State, port: &PortSpec) -> Option<String> {
    let text = port.host_ip.as_deref()?;
    match text.parse::<IpAddr>() {
        _ if port.published.is_none() => Some("has no effect, because the port is not published: remove it".into()),
        Ok(IpAddr::V6(ip)) if !ip.is_unspecified() => {
            unbindable6(state, ip).map(|why| format!("the port cannot be published at {ip}, because {why}"))
        }
        // Multicast and reserved addresses begin at 224.0.0.0.
        Ok(IpAddr::V4(ip)) if !ip.is_unspecified() && ip.octets()[0] < 224 => {
            let host = outdated_host(state)?;
            Some(format!("the agent on host {host} would publish the port at all addresses: upgrade it first"))
        }
        _ => Some(format!("`{}` is not an address of a host: omit it to use all addresses", shown(text))),
    }
}

/// The error for a `host_firewall` setting that would have no effect.
fn ignored_firewall(state: &State, service: &ServiceSpec) -> Option<String> {
    match (service.traffic.host_firewall, service.network_mode) {
        (false, _) => None,
        (true, NetworkMode::Host) => {
            Some("cannot be combined with `network_mode: host`: use `mode: host` ports, which pass the firewall".into())
        }
        (true, _) => outdated_host(state)
            .map(|host| format!("the agent on host {host} would bypass the firewall: upgrade it first")),
    }
}

/// Published by services that stay beside `spec`: those of other stacks, and those of its own that it does not name
/// and does not prune.
fn published_elsewhere<'a>(state: &'a State, stack: &str, spec: &StackSpec, prune: bool) -> Holders<'a> {
    let mut found = Holders::new();
    let stays = |service: &Service| match service.stack == stack {
        true => !prune && !service.removing && !spec.services.contains_key(&service.name),
        false => true,
    };
    for service in state.services.values().filter(|service| stays(service)) {
        for port in &service.spec.ports {
            let Some(published) = HostPort::of(port) else { continue };
            let holder = format!("service `{}` of stack `{}`", service.name, service.stack);
            found.entry(published).or_default().push((holder, port));
        }
    }
    found
}

/// The end of the error about two ports that overlap, if they do so only because of an older agent.
fn upgrade_note(state: &State, one: &PortSpec, other: &PortSpec) -> String {
    let host = state.host_without(PORT_PER_ADDRESS_FEATURE).filter(|_| !share_address(one, other));
    host.map(|host| format!("; to use it at another address, upgrade the agent on host {host}")).unwrap_or_default()
}

/// Ports with a listener of a host's own, with each such host and process.
fn held_by_hosts(state: &State) -> BTreeMap<HostPort, Vec<(&Node, String)>> {
    let mut held: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in state.nodes.values() {
        for (port, process) in place::listening(&node.facts) {
            held.entry(port).or_default().push((&**node, process));
        }
    }
    held
}
