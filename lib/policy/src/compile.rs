//! The compiler from networks, the environment's policy and service rules to identities and policies.
//!
//! Each service is one identity. A server's ingress policies are evaluated in the order of [`Priority`].

mod catalog;
mod environment;
mod labels;
pub(crate) mod names;
mod networks;
mod service;

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::{Identity, Policy, PolicyAction, PolicyPorts, PolicyRule};
use remuda_api::policy::{EnvironmentPolicy, Isolation, PolicyMode};
use remuda_api::spec::Protocol;

use catalog::{Catalog, Sets};
pub use catalog::{Membership, Workload};

/// Everything that policy depends on.
#[derive(Clone, Debug, Default)]
pub struct Model<'a> {
    pub workloads: Vec<Workload<'a>>,
    pub isolation: Isolation,
    pub mode: PolicyMode,
    pub environment: Option<&'a EnvironmentPolicy>,
    pub proxy: Option<Proxy<'a>>,
}

/// The built-in HTTP ingress, which reaches the targets of its routes regardless of other policy.
#[derive(Clone, Copy, Debug)]
pub struct Proxy<'a> {
    pub service_id: u32,
    /// TCP ports by service ID.
    pub targets: &'a BTreeMap<u32, BTreeSet<u16>>,
}

/// Restricts what labels achieve for the services of authors who are limited to some stacks. The arguments are service IDs.
pub trait Limits {
    /// Whether [`Limits::may_match`] can be false for this service.
    fn is_limited(&self, id: u32) -> bool;
    /// Whether the labels of a limited service may open a path between it and `other`.
    fn may_match(&self, limited: u32, other: u32) -> bool;
    /// Whether the selector of a load balancer or alias may choose `target`.
    fn may_target(&self, user: u32, target: u32) -> bool;
}

struct Unlimited;

impl Limits for Unlimited {
    fn is_limited(&self, _: u32) -> bool {
        false
    }

    fn may_match(&self, _: u32, _: u32) -> bool {
        true
    }

    fn may_target(&self, _: u32, _: u32) -> bool {
        true
    }
}

/// The policy part of an assignment, sorted by key. Both lists are empty if nothing is restricted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Compiled {
    pub identities: Vec<Identity>,
    pub policies: Vec<Policy>,
}

#[derive(Clone, Copy)]
enum Priority {
    Proxy = 100,
    Networks = 200,
    EnvironmentRules = 300,
    Service = 400,
    EnvironmentDefault = 500,
}

impl Model<'_> {
    /// Whether any service is off the flat network.
    pub fn has_separate_networks(&self) -> bool {
        networks::are_separate(self)
    }

    /// Whether any connection can be denied.
    pub fn is_restricted(&self) -> bool {
        networks::are_separate(self)
            || self.environment.is_some_and(EnvironmentPolicy::denies_any)
            || self.workloads.iter().any(Workload::has_rules)
    }
}

pub fn compile(model: &Model<'_>) -> Compiled {
    compile_within(model, &Unlimited)
}

/// As [`compile`], but selectors skip what `limits` excludes.
pub fn compile_within(model: &Model<'_>, limits: &dyn Limits) -> Compiled {
    if !model.is_restricted() {
        return Compiled::default();
    }
    let catalog = Catalog::new(&model.workloads, limits);
    let mut sets = Sets::default();
    let mut policies = networks::policies(model, &catalog, &mut sets);
    policies.extend(model.environment.iter().flat_map(|policy| environment::policies(policy, &catalog, &mut sets)));
    policies.extend(model.workloads.iter().flat_map(|workload| service::policies(workload, &catalog, &mut sets)));
    policies.extend(model.proxy.iter().flat_map(|proxy| proxy_policies(proxy, &catalog)));
    policies.iter_mut().for_each(|policy| policy.is_audit |= model.mode == PolicyMode::Audit);
    policies.sort_by(|one, other| one.name.cmp(&other.name));
    Compiled { identities: sets.into_identities(&catalog), policies }
}

fn proxy_policies(proxy: &Proxy<'_>, catalog: &Catalog<'_>) -> Vec<Policy> {
    let mut ports: BTreeMap<u32, BTreeSet<PolicyPorts>> = BTreeMap::new();
    for (target, numbers) in proxy.targets.iter().filter_map(|(id, numbers)| Some((catalog.get(*id)?, numbers))) {
        let ranges = numbers.iter().map(|number| single_port(Protocol::Tcp, *number));
        ports.entry(target.identity()).or_default().extend(ranges);
    }
    let policy = |(identity, ports): (u32, BTreeSet<PolicyPorts>)| Policy {
        subjects: vec![identity],
        rules: vec![PolicyRule {
            identities: vec![proxy.service_id],
            ports: ports.into_iter().collect(),
            ..rule("http-ingress", PolicyAction::Allow)
        }],
        ..policy(format!("http-ingress:{identity}"), Priority::Proxy, PolicyAction::Pass)
    };
    ports.into_iter().filter(|(_, ports)| !ports.is_empty()).map(policy).collect()
}

/// An ingress policy without subjects or rules.
fn policy(name: impl Into<String>, priority: Priority, otherwise: PolicyAction) -> Policy {
    Policy { name: name.into(), priority: priority as u32, otherwise: otherwise.name().into(), ..Policy::default() }
}

/// A rule without peers.
fn rule(name: impl Into<String>, action: PolicyAction) -> PolicyRule {
    PolicyRule { name: name.into(), action: action.name().into(), ..PolicyRule::default() }
}

fn single_port(protocol: Protocol, port: u16) -> PolicyPorts {
    PolicyPorts { protocol: protocol.number().into(), first: port.into(), last: port.into() }
}
