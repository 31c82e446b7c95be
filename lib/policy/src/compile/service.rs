//! The ingress and egress rules of a service.

use std::collections::BTreeSet;

use remuda_api::assignment::{Policy, PolicyAction, PolicyCidr, PolicyPorts, PolicyRule};
use remuda_api::policy::{PolicyMode, ServiceRule};

use super::names::{PUBLISHED_PORTS, service_policy_name, service_rule_name};
use super::{Catalog, Priority, Sets, Workload, policy, rule, single_port};
use crate::check::{parse_cidr, service_path};

pub(super) fn policies(workload: &Workload<'_>, catalog: &Catalog<'_>, sets: &mut Sets) -> Vec<Policy> {
    let source = &workload.spec.policy;
    let mut policies = Vec::new();
    for (is_egress, written) in [(false, &source.ingress), (true, &source.egress)] {
        let Some(written) = written.as_ref().filter(|_| workload.has_endpoints()) else { continue };
        let name = service_policy_name(workload, is_egress);
        let mut rules = Vec::new();
        for (position, one) in written.iter().enumerate() {
            let ports = one.ports.iter().map(|range| range.0).collect();
            let base = PolicyRule { ports, ..rule(service_rule_name(&name, position, one), PolicyAction::Allow) };
            match &one.service {
                Some(path) => {
                    let (stack, service) = service_path(workload.stack, path);
                    let peers = catalog.named(stack, service).into_iter().flat_map(|peer| catalog.behind(peer));
                    rules.extend(peers.flat_map(|peer| for_service(peer, is_egress, &base, catalog)));
                }
                None => rules.push(with_peer(workload, one, base, catalog, sets)),
            }
        }
        if !is_egress {
            rules.extend(published_ports(&name, written));
        }
        policies.push(Policy {
            is_egress,
            subjects: vec![workload.id],
            rules,
            is_audit: source.mode == PolicyMode::Audit,
            ..policy(name, Priority::Service, PolicyAction::Deny)
        });
    }
    policies
}

/// Adds a peer other than a service to `base`.
fn with_peer(
    subject: &Workload<'_>,
    written: &ServiceRule,
    base: PolicyRule,
    catalog: &Catalog<'_>,
    sets: &mut Sets,
) -> PolicyRule {
    match written {
        ServiceRule { stack: Some(stack), .. } => {
            let set = format!("stack:{}", stack.to_ascii_lowercase());
            PolicyRule { sets: vec![sets.fill(set, || catalog.of_stack(stack))], ..base }
        }
        ServiceRule { selector: Some(selector), .. } => {
            let matching = catalog.limited.iter().filter(|one| one.matches(selector)).map(|one| one.id);
            let skipped: BTreeSet<u32> = matching.filter(|id| !catalog.limits.may_match(*id, subject.id)).collect();
            let kind = if skipped.is_empty() { "selector".to_owned() } else { format!("selector{}", subject.id) };
            let members = || catalog.selected(selector).into_iter().filter(|one| !skipped.contains(&one.id)).collect();
            PolicyRule { sets: vec![sets.fill(format!("{kind}:{selector}"), members)], ..base }
        }
        ServiceRule { cidr: Some(cidr), except, .. } => {
            let except = except.iter().filter_map(|range| canonical(range)).collect();
            PolicyRule { cidrs: canonical(cidr).map(|cidr| PolicyCidr { cidr, except }).into_iter().collect(), ..base }
        }
        ServiceRule { dns: Some(name), .. } => PolicyRule { dns_names: vec![dns_name(name)], ..base },
        _ => PolicyRule { any_endpoint: true, any_outside: true, ..base },
    }
}

/// The rules that match one service. A service without containers stands for the servers that it leads to.
fn for_service(peer: &Workload<'_>, is_egress: bool, base: &PolicyRule, catalog: &Catalog<'_>) -> Vec<PolicyRule> {
    match (&peer.spec.balancer, &peer.spec.external) {
        (None, None) => vec![PolicyRule { identities: vec![peer.identity()], ..base.clone() }],
        _ if !is_egress => Vec::new(),
        (Some(balancer), _) => {
            let covers = |port: PolicyPorts| {
                let is_in = |range: &PolicyPorts| {
                    range.protocol == port.protocol && (range.first..=range.last).contains(&port.first)
                };
                base.ports.is_empty() || base.ports.iter().any(is_in)
            };
            let allowed = balancer.rules.iter().filter(|rule| covers(single_port(rule.protocol, rule.source_port)));
            let rules = allowed.map(|rule| PolicyRule {
                identities: catalog.backends(peer, rule).into_iter().map(Workload::identity).collect(),
                ports: vec![single_port(rule.protocol, rule.target_port)],
                ..base.clone()
            });
            rules.collect()
        }
        (None, Some(external)) => {
            let ranges = external.addresses.iter().filter_map(|address| canonical(address));
            vec![PolicyRule {
                cidrs: ranges.map(|cidr| PolicyCidr { cidr, except: Vec::new() }).collect(),
                dns_names: external.hostname.iter().map(|name| dns_name(name)).collect(),
                ..base.clone()
            }]
        }
    }
}

/// Clients outside the fleet arrive only through published ports. They are admitted, except on the ports that a `cidr`
/// rule restricts.
fn published_ports(policy_name: &str, written: &[ServiceRule]) -> Vec<PolicyRule> {
    let restricting = || written.iter().filter(|one| one.cidr.is_some());
    if restricting().any(|one| one.ports.is_empty()) {
        return Vec::new();
    }
    let ports: BTreeSet<PolicyPorts> = restricting().flat_map(|one| &one.ports).map(|range| range.0).collect();
    let outside = |name, action| PolicyRule { any_outside: true, ..rule(name, action) };
    let denied = (!ports.is_empty())
        .then(|| PolicyRule { ports: ports.into_iter().collect(), ..outside(policy_name, PolicyAction::Deny) });
    denied.into_iter().chain([outside(PUBLISHED_PORTS, PolicyAction::Allow)]).collect()
}

fn canonical(cidr: &str) -> Option<String> {
    parse_cidr(cidr).ok().map(|range| range.to_string())
}

fn dns_name(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}
