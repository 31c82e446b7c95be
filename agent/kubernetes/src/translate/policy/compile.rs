//! Compiles one NetworkPolicy.
//!
//! NetworkPolicies only add permissions. Each direction therefore becomes a policy that allows or passes, and a later
//! one that denies whatever all policies of the first kind have passed.

use std::collections::{BTreeMap, BTreeSet};

use ipnetwork::{IpNetwork, Ipv4Network};
use remuda_api::assignment::{Policy, PolicyAction, PolicyCidr, PolicyPorts, PolicyRule};

use super::sets::{Block, Membership, PodSet, set_name};
use crate::objects::{IpBlock, NetworkPolicy, Peer, Port, PortOrName, Protocol, Rule, split};
use crate::translate::common::ids::digest;
use crate::translate::common::output::{Findings, Reason};

const ALLOW_PRIORITY: u32 = 0;
const ISOLATE_PRIORITY: u32 = 1;

#[derive(Default)]
pub(super) struct Compiled {
    pub(super) policies: Vec<Policy>,
    /// The sets that it names, by digest. They do not depend on `named_ports`.
    pub(super) sets: BTreeMap<u64, PodSet>,
    pub(super) findings: Findings,
}

pub(super) fn compile(
    key: &str,
    policy: &NetworkPolicy,
    pod_pools: &[Ipv4Network],
    named_ports: &BTreeSet<Membership>,
) -> Compiled {
    let subjects = PodSet { namespace: split(key).0.into(), pods: policy.pods.clone(), ..PodSet::default() };
    let mut compiler = Compiler { key, subjects, pod_pools, named_ports, compiled: Compiled::default() };
    for (is_egress, rules) in [(false, &policy.ingress), (true, &policy.egress)] {
        if let Some(rules) = rules {
            compiler.direction(is_egress, rules);
        }
    }
    compiler.compiled
}

struct Compiler<'a> {
    key: &'a str,
    subjects: PodSet,
    pod_pools: &'a [Ipv4Network],
    named_ports: &'a BTreeSet<Membership>,
    compiled: Compiled,
}

/// The peers of one rule.
#[derive(Default)]
struct Peers {
    sets: Vec<PodSet>,
    has_all_pods: bool,
    has_all_outside: bool,
    cidrs: Vec<PolicyCidr>,
}

impl Compiler<'_> {
    fn direction(&mut self, is_egress: bool, rules: &[Rule]) {
        let name = format!("{} {}", self.key, if is_egress { "egress" } else { "ingress" });
        let subjects = self.name_of(self.subjects.clone());
        let policy = |name: String, subjects: String, priority, otherwise: PolicyAction, rules| Policy {
            name,
            priority,
            is_egress,
            subject_sets: vec![subjects],
            rules,
            otherwise: otherwise.name().into(),
            ..Default::default()
        };
        // The rules by the set of their subjects. An ingress rule with a named port applies to a part of them.
        let mut allowed: BTreeMap<String, Vec<PolicyRule>> = BTreeMap::new();
        for (index, rule) in rules.iter().enumerate() {
            for (part, rule) in self.rule(format!("{name} rule {}", index + 1), is_egress, rule) {
                allowed.entry(part.unwrap_or_else(|| subjects.clone())).or_default().push(rule);
            }
        }
        for (part, rules) in allowed {
            let name = if part == subjects { name.clone() } else { format!("{name} for {part}") };
            self.compiled.policies.push(policy(name, part, ALLOW_PRIORITY, PolicyAction::Pass, rules));
        }
        let isolation = policy(format!("{name} isolation"), subjects, ISOLATE_PRIORITY, PolicyAction::Deny, Vec::new());
        self.compiled.policies.push(isolation);
    }

    /// Returns rules, each with the set of its subjects unless it applies to all of them.
    fn rule(&mut self, name: String, is_egress: bool, rule: &Rule) -> Vec<(Option<String>, PolicyRule)> {
        let peers = self.peers(&rule.peers);
        let bare = PolicyRule { name, action: PolicyAction::Allow.name().into(), ..Default::default() };
        let any_port = PolicyRule {
            sets: peers.sets.iter().map(|set| self.name_of(set.clone())).collect(),
            any_endpoint: peers.has_all_pods,
            any_outside: peers.has_all_outside,
            cidrs: peers.cidrs,
            ..bare.clone()
        };
        let mut rules = Vec::new();
        let ports: Vec<_> = rule.ports.iter().filter_map(|port| self.numbered(port)).collect();
        // An empty list matches every port, so it must not result from leaving ports out.
        if rule.ports.is_empty() || !ports.is_empty() {
            rules.push((None, PolicyRule { ports, ..any_port.clone() }));
        }
        for port in rule.ports.iter().filter(|port| port.protocol.is_supported()) {
            let Some(PortOrName::Name(port_name)) = &port.port else { continue };
            // A name is resolved in the pod that accepts the connection.
            let servers = match (is_egress, peers.has_all_pods) {
                (false, _) => vec![self.subjects.clone()],
                (true, false) => peers.sets.clone(),
                (true, true) => vec![PodSet::default()],
            };
            for set in servers {
                let digest = self.add(PodSet { port: Some((port.protocol, port_name.clone())), ..set });
                for membership in self.named_ports.range((digest, 1)..=(digest, u16::MAX)) {
                    let (servers, ports) =
                        (set_name(*membership), vec![range(port.protocol, membership.1, membership.1)]);
                    rules.push(match is_egress {
                        false => (Some(servers), PolicyRule { ports, ..any_port.clone() }),
                        true => (None, PolicyRule { ports, sets: vec![servers], ..bare.clone() }),
                    });
                }
            }
        }
        rules
    }

    /// `None` for a named port and for one that cannot be enforced.
    fn numbered(&mut self, port: &Port) -> Option<PolicyPorts> {
        match (&port.port, port.protocol) {
            (None, Protocol::Tcp | Protocol::Udp | Protocol::Sctp) => Some(range(port.protocol, 0, u16::MAX)),
            (Some(PortOrName::Number(first)), Protocol::Tcp | Protocol::Udp) => {
                Some(range(port.protocol, *first, port.end_port.unwrap_or(0).max(*first)))
            }
            (_, Protocol::Tcp | Protocol::Udp) => None,
            (_, protocol) => {
                let protocol = protocol.name().to_uppercase();
                let message = format!("a rule cannot allow single {protocol} ports, so they stay closed");
                self.compiled.findings.push((Reason::UnsupportedProtocol, message));
                None
            }
        }
    }

    fn peers(&mut self, peers: &[Peer]) -> Peers {
        let mut found = Peers { has_all_pods: peers.is_empty(), has_all_outside: peers.is_empty(), ..Peers::default() };
        for peer in peers {
            if let Some(block) = &peer.ip_block {
                self.add_block(block, &mut found);
                continue;
            }
            let pods = PodSet { pods: peer.pod_selector.clone().unwrap_or_default(), ..PodSet::default() };
            let set = match (&peer.namespace_selector, &peer.pod_selector) {
                (Some(namespaces), _) => PodSet { namespaces: namespaces.clone(), ..pods },
                (None, Some(_)) => PodSet { namespace: self.subjects.namespace.clone(), ..pods },
                // A kind of peer from a later API version. The API requires that it matches nothing.
                (None, None) => {
                    let message = "a peer of an unknown kind matches nothing".into();
                    self.compiled.findings.push((Reason::UnsupportedSetting, message));
                    continue;
                }
            };
            if set == PodSet::default() {
                found.has_all_pods = true;
            } else {
                found.sets.push(set);
            }
        }
        found
    }

    /// The dataplane matches ranges only against outside addresses, so the pods in a range become a set.
    fn add_block(&mut self, block: &IpBlock, found: &mut Peers) {
        let parse =
            |text: &String| text.parse().and_then(|cidr: IpNetwork| IpNetwork::new(cidr.network(), cidr.prefix()));
        let (Ok(cidr), Ok(except)) =
            (parse(&block.cidr), block.except.iter().map(parse).collect::<Result<Vec<_>, _>>())
        else {
            let message = format!("ipBlock {} has an invalid range and matches nothing", block.cidr);
            return self.compiled.findings.push((Reason::UnsupportedAddress, message));
        };
        found
            .cidrs
            .push(PolicyCidr { cidr: cidr.to_string(), except: except.iter().map(ToString::to_string).collect() });
        let IpNetwork::V4(range) = cidr else { return };
        let has_pods = |other: &IpNetwork| matches!(other, IpNetwork::V4(other) if self.pod_pools.iter().any(|pool| pool.overlaps(*other)));
        if self.pod_pools.iter().all(|pool| pool.is_subnet_of(range)) && !except.iter().any(has_pods) {
            found.has_all_pods = true;
        } else if has_pods(&cidr) {
            found.sets.push(PodSet { block: Some(Block { cidr, except }), ..PodSet::default() });
        }
    }

    fn add(&mut self, set: PodSet) -> u64 {
        let digest = digest(&set);
        self.compiled.sets.insert(digest, set);
        digest
    }

    fn name_of(&mut self, set: PodSet) -> String {
        set_name((self.add(set), 0))
    }
}

fn range(protocol: Protocol, first: u16, last: u16) -> PolicyPorts {
    let protocol = match protocol {
        Protocol::Tcp => 6,
        Protocol::Udp => 17,
        Protocol::Sctp | Protocol::Unknown => 132,
    };
    PolicyPorts { protocol, first: first.into(), last: last.into() }
}
