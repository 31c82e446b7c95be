//! The network policy part of assignments.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::{Identity, Policy};
use remuda_api::ingress;
use remuda_policy::{Compiled, Limits, Membership, Model, Proxy, Workload};

use super::records::Records;
use super::{DEFAULT_NETWORK, attachments, full_network};
use crate::access::ownership::{Kind, may_reach};
use crate::network::targets::{self, Targets};
use crate::rollouts::rollout;
use crate::state::{Service, State};

/// The compiler's input. A service that is being removed keeps its policy until its containers are gone.
pub fn model(state: &State) -> Model<'_> {
    let proxy = state.service(ingress::STACK, ingress::SERVICE);
    Model {
        workloads: state.services.values().map(|service| workload(state, service)).collect(),
        isolation: state.fleet.settings.isolation,
        mode: state.fleet.settings.policy_mode,
        environment: state.fleet.policy.as_deref(),
        proxy: proxy.map(|proxy| Proxy { service_id: proxy.id, targets: &state.ingress.targets }),
    }
}

pub(crate) fn workload<'a>(state: &State, service: &'a Service) -> Workload<'a> {
    let membership = |(key, _): (String, Vec<String>)| {
        let (network, is_internal) = full_network(state, &service.stack, &key);
        Membership { network, is_default: key == DEFAULT_NETWORK, is_internal }
    };
    Workload {
        id: service.id,
        stack: &service.stack,
        name: &service.name,
        spec: &service.spec,
        sidekick_of: service.sidekick_of,
        networks: attachments(service).map(membership).collect(),
        is_isolated: state.stacks.get(&service.stack).is_some_and(|stack| stack.is_isolated),
    }
}

pub fn compile(state: &State) -> Compiled {
    let (targets, mut model) = (proxy_targets(state), model(state));
    model.proxy.iter_mut().for_each(|proxy| proxy.targets = &targets);
    remuda_policy::compile_within(&model, &Confinement { state, skipped: None })
}

/// The IDs of each limited key's service and of another service that its labels would connect it to, if that were shared.
pub fn skipped_matches(state: &State) -> BTreeSet<(u32, u32)> {
    let skipped = RefCell::default();
    let policies = state.services.values().map(|service| &service.spec.policy);
    let mut rules = policies.flat_map(|policy| policy.ingress.iter().chain(&policy.egress).flatten());
    let can_match_labels = state.fleet.policy.as_ref().is_some_and(|policy| !policy.rules.is_empty())
        || rules.any(|rule| rule.selector.is_some());
    if can_match_labels && state.services.values().any(|service| service.is_fully_confined) {
        remuda_policy::compile_within(&model(state), &Confinement { state, skipped: Some(&skipped) });
    }
    skipped.into_inner()
}

struct Confinement<'a> {
    state: &'a State,
    skipped: Option<&'a RefCell<BTreeSet<(u32, u32)>>>,
}

impl Confinement<'_> {
    fn may_reach(&self, user: u32, other: u32, kind: Kind) -> bool {
        let both = self.state.services.get(&user).zip(self.state.services.get(&other));
        both.is_some_and(|(user, other)| may_reach(self.state, user, &other.stack, kind, &other.name))
    }
}

impl Limits for Confinement<'_> {
    fn is_limited(&self, id: u32) -> bool {
        self.state.services.get(&id).is_some_and(|service| service.is_fully_confined)
    }

    fn may_match(&self, limited: u32, other: u32) -> bool {
        let is_allowed = self.may_reach(limited, other, Kind::Selector);
        if let Some(skipped) = self.skipped.filter(|_| !is_allowed) {
            skipped.borrow_mut().insert((limited, other));
        }
        is_allowed
    }

    fn may_target(&self, user: u32, target: u32) -> bool {
        self.may_reach(user, target, Kind::Service) && self.may_reach(target, user, Kind::Selector)
    }
}

/// The ports that routes lead to, by service ID. During an update, those of the old containers count too.
fn proxy_targets(state: &State) -> BTreeMap<u32, BTreeSet<u16>> {
    let mut all = state.ingress.targets.clone();
    for (id, ports) in &mut all {
        let Some(service) = state.services.get(id).filter(|service| rollout::is_open(service)) else { continue };
        let revisions = service.history.iter().map(|revision| Targets::as_of(service, revision.spec_revision));
        let earlier = revisions.flat_map(|old| targets::earlier_routes(old, Targets::of(service)));
        ports.extend(earlier.filter_map(|(_, own)| u16::try_from(own.port).ok()));
    }
    all
}

/// The compiled policy, record by record. It is compiled again only if its input changed.
#[derive(Default)]
pub(super) struct Published {
    /// The parts of the last state that [`model`] reads.
    input: State,
    pub identities: Records<u32, Identity>,
    pub policies: Records<String, Policy>,
}

impl Published {
    pub fn follow(&mut self, state: &State) {
        let held = &mut self.input;
        let mut is_current = held.fleet.settings == state.fleet.settings
            && held.fleet.policy == state.fleet.policy
            && (Arc::ptr_eq(&held.ingress, &state.ingress) || held.ingress.targets == state.ingress.targets);
        (held.fleet, held.ingress) = (state.fleet.clone(), state.ingress.clone());
        is_current &= update(&mut held.networks, &state.networks, |old, new| old.internal == new.internal);
        is_current &= update(&mut held.stacks, &state.stacks, |old, new| {
            old.networks == new.networks && old.is_isolated == new.is_isolated
        });
        is_current &= update(&mut held.services, &state.services, |old, new| {
            (&old.stack, &old.name, old.sidekick_of, &old.spec) == (&new.stack, &new.name, new.sidekick_of, &new.spec)
                && (&old.confined_to, old.is_fully_confined) == (&new.confined_to, new.is_fully_confined)
                && old.removing == new.removing
                && (!state.ingress.targets.contains_key(&new.id) || rollout::is_open(old) == rollout::is_open(new))
        });
        if !is_current {
            let Compiled { identities, policies } = compile(state);
            self.identities.follow(state.revision, identities.into_iter().map(|identity| (identity.id, identity)));
            self.policies.follow(state.revision, policies.into_iter().map(|policy| (policy.name.clone(), policy)));
        }
    }
}

/// Makes `held` equal to `now`. Returns whether they had the same keys, and records that `is_alike` accepts.
fn update<K: Ord + Clone, V>(
    held: &mut BTreeMap<K, Arc<V>>,
    now: &BTreeMap<K, Arc<V>>,
    is_alike: impl Fn(&V, &V) -> bool,
) -> bool {
    if !held.keys().eq(now.keys()) {
        held.clone_from(now);
        return false;
    }
    let mut are_alike = true;
    for (old, new) in held.values_mut().zip(now.values()).filter(|(old, new)| !Arc::ptr_eq(old, new)) {
        are_alike &= is_alike(old, new);
        *old = new.clone();
    }
    are_alike
}
