//! Validation of a service's network policy against the other services and the fleet's address pools.

use ipnetwork::IpNetwork;
use remuda_api::policy::{PortRange, PublishedPolicy, ServiceRule};
use remuda_api::spec::{NetworkMode, PortSpec, ServiceSpec, StackSpec};
use remuda_policy::check::{self, RULES_MAX};

use super::{Faults, shown};
use crate::network::host_address::is_at_host_address;
use crate::state::State;

pub(super) fn check(state: &State, spec: &StackSpec, faults: &mut Faults) {
    for (name, service) in &spec.services {
        for error in check::service(service) {
            faults.add(format!("services.{}.{}", shown(name), error.field), error.message);
        }
        let stored = state.service(&spec.name, name).map(|held| &held.spec);
        for (direction, position, rule) in rules(service) {
            let field = |key: &str| format!("services.{}.policy.{direction}[{position}].{key}", shown(name));
            if let Some(pool) = rule.cidr.as_deref().and_then(|cidr| enclosing_pool(state, cidr)) {
                let advice = "match containers with `service`, `stack` or `selector`";
                faults.add(field("cidr"), format!("is within the fleet's pool {pool}: {advice}"));
            }
            let Some(path) = &rule.service else { continue };
            // A stored rule stays valid if its peer is removed, so that the service can still be updated and rolled back.
            let is_stored = || stored.into_iter().flat_map(rules).any(|(_, _, old)| old.service == rule.service);
            let why = match find(state, spec, path) {
                // A request can list part of a stack, so a name in the same stack gets only a warning.
                None if !path.contains('/') || is_stored() => continue,
                None => "does not exist: deploy it first, or use `stack` or `selector`",
                Some(peer) if peer.network_mode == NetworkMode::Host && direction == "egress" => {
                    "uses the host's network: match the addresses of its hosts with `cidr`"
                }
                Some(peer) if !peer.has_containers() && direction == "ingress" => {
                    "has no containers and opens no connections: name the clients that use it"
                }
                Some(_) => continue,
            };
            faults.add(field("service"), format!("service `{}` {why}", shown(path)));
        }
    }
}

/// One line for each rule whose peer does not exist at present, and for each port that escapes the rules.
pub(super) fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let has_stack = |name: &str| state.stacks.keys().chain([&spec.name]).any(|one| one.eq_ignore_ascii_case(name));
    let mut lines = Vec::new();
    for (name, service) in &spec.services {
        lines.extend(open_host_ports(state, service).map(|port| {
            format!(
                "service {}: published_policy=identity does not cover port {port}, which has `mode: host`: containers on \
                 other hosts reach it as outside clients; restrict it with a `cidr` rule, or remove `mode: host`",
                shown(name)
            )
        }));
        for (direction, position, rule) in rules(service) {
            let missing = match (&rule.service, &rule.stack) {
                (Some(path), _) if find(state, spec, path).is_none() => format!("service `{}`", shown(path)),
                (_, Some(stack)) if !has_stack(stack) => format!("stack `{}`", shown(stack)),
                _ => continue,
            };
            let name = shown(name);
            lines.push(format!("service {name}: {direction}[{position}] allows nothing until {missing} is deployed"));
        }
    }
    lines
}

/// The container ports with `mode: host` that any container of another host can reach despite `published_policy=identity`.
fn open_host_ports<'a>(state: &State, service: &'a ServiceSpec) -> impl Iterator<Item = u16> + use<'a> {
    let is_by_identity = state.fleet.settings.published_policy == PublishedPolicy::Identity;
    let is_restricted = |port: &PortSpec| {
        let has_port = |range: &PortRange| {
            range.0.protocol == u32::from(port.protocol.number())
                && (range.0.first..=range.0.last).contains(&u32::from(port.target))
        };
        let mut by_address = service.policy.ingress.iter().flatten().filter(|rule| rule.cidr.is_some());
        by_address.any(|rule| rule.ports.is_empty() || rule.ports.iter().any(has_port))
    };
    let is_open = move |port: &&PortSpec| {
        is_by_identity && is_at_host_address(port) && service.traffic.source_ranges.is_empty() && !is_restricted(port)
    };
    service.ports.iter().filter(is_open).map(|port| port.target)
}

fn rules(service: &ServiceSpec) -> impl Iterator<Item = (&'static str, usize, &ServiceRule)> {
    [("ingress", &service.policy.ingress), ("egress", &service.policy.egress)].into_iter().flat_map(
        |(direction, rules)| {
            rules.iter().flatten().take(RULES_MAX).enumerate().map(move |(position, rule)| (direction, position, rule))
        },
    )
}

fn find<'a>(state: &'a State, spec: &'a StackSpec, path: &str) -> Option<&'a ServiceSpec> {
    let (stack, name) = check::service_path(&spec.name, path);
    let listed = spec.services.get(name).filter(|_| stack == spec.name);
    listed.or_else(|| state.service(stack, name).filter(|held| !held.removing).map(|held| &held.spec))
}

/// The pool that contains all of a range. A `cidr` rule never matches such addresses.
fn enclosing_pool(state: &State, cidr: &str) -> Option<IpNetwork> {
    let range = check::parse_cidr(cidr).ok()?;
    let mut pools = state.fleet.pools().into_iter().map(IpNetwork::V4).chain(state.fleet.prefix6.map(IpNetwork::V6));
    pools.find(|pool| check::is_within(range, *pool))
}
