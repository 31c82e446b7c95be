//! Derives service rules from observed connections.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::PolicyPorts;
use remuda_api::ingress;
use remuda_api::policy::{Connection, PortRange, ServicePolicy, ServiceRule};
use remuda_api::spec::{NetworkMode, StackSpec};

use crate::check::ITEMS_MAX;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Peer {
    Service(String),
    Dns(String),
    Address(String),
}

/// The ports that were used with each peer. `None` stands for a protocol that rules cannot name.
type Used = BTreeMap<Peer, BTreeSet<Option<PolicyPorts>>>;

/// The smallest policy for each service of a stack that allows the connections that succeeded, and no other peer or port.
///
/// Published ports and the HTTP ingress need no rule. Services that cannot have a policy are left out.
pub fn suggest(stack: &StackSpec, connections: &[Connection]) -> BTreeMap<String, ServicePolicy> {
    let prefix = format!("{}/", stack.name);
    let proxy = format!("{}/{}", ingress::STACK, ingress::SERVICE);
    let relative = |path: &String| path.strip_prefix(&prefix).unwrap_or(path).to_owned();
    // By service and whether it is the client.
    let mut used: BTreeMap<(String, bool), Used> = BTreeMap::new();
    // Each denial can hide one attempt that is still counted as allowed. An audited connection did pass.
    let has_succeeded = |seen: &&Connection| seen.audited > 0 || seen.allowed.saturating_sub(seen.failed) > seen.denied;
    for connection in connections.iter().filter(|seen| seen.allowed > seen.failed).filter(has_succeeded) {
        let Some(client) = connection.client.as_ref().filter(|client| **client != proxy).map(relative) else {
            continue;
        };
        let mut add = |service: String, is_egress, peer| {
            used.entry((service, is_egress)).or_default().entry(peer).or_default().insert(port(connection));
        };
        let server = match (&connection.server, &connection.dns_name, &connection.address) {
            (Some(server), ..) => {
                add(relative(server), false, Peer::Service(client.clone()));
                Peer::Service(relative(server))
            }
            (None, Some(name), _) => Peer::Dns(name.clone()),
            (None, None, Some(address)) => Peer::Address(address.clone()),
            (None, None, None) => continue,
        };
        add(client, true, server);
    }
    let services = stack.services.iter();
    let eligible = services.filter(|(_, spec)| spec.has_containers() && spec.network_mode == NetworkMode::Managed);
    let policies = eligible.map(|(name, _)| {
        let mut list = |is_egress| Some(rules(used.remove(&(name.clone(), is_egress)).unwrap_or_default()));
        (name.clone(), ServicePolicy { ingress: list(false), egress: list(true), ..ServicePolicy::default() })
    });
    policies.collect()
}

fn port(connection: &Connection) -> Option<PolicyPorts> {
    let Connection { protocol, port, .. } = connection;
    let range = format!("{port}/{protocol}").parse::<PortRange>().or_else(|_| protocol.parse());
    range.ok().map(|range| range.0)
}

fn rules(used: Used) -> Vec<ServiceRule> {
    let mut rules = Vec::new();
    for (peer, ports) in used {
        let rule = match peer {
            Peer::Service(name) => ServiceRule { service: Some(name), ..ServiceRule::default() },
            Peer::Dns(name) => ServiceRule { dns: Some(name), ..ServiceRule::default() },
            Peer::Address(address) => ServiceRule { cidr: Some(address), ..ServiceRule::default() },
        };
        if ports.contains(&None) {
            rules.push(rule);
            continue;
        }
        let ranges = merged(ports.into_iter().flatten());
        rules.extend(ranges.chunks(ITEMS_MAX).map(|ports| ServiceRule { ports: ports.to_vec(), ..rule.clone() }));
    }
    rules
}

/// Joins adjacent ranges. The input is sorted.
fn merged(ports: impl Iterator<Item = PolicyPorts>) -> Vec<PortRange> {
    let mut ranges: Vec<PortRange> = Vec::new();
    for next in ports {
        match ranges.last_mut() {
            Some(PortRange(range)) if range.protocol == next.protocol && next.first <= range.last + 1 => {
                range.last = range.last.max(next.last);
            }
            _ => ranges.push(PortRange(next)),
        }
    }
    ranges
}
