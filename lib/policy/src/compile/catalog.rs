//! The services of an environment as the compiler sees them, and the sets that they belong to.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use remuda_api::assignment::Identity;
use remuda_api::dns::Link;
use remuda_api::selector::Selector;
use remuda_api::spec::{BalancerRule, NetworkMode, ServiceSpec};

use super::Limits;
use super::labels::LabelIndex;

/// A service.
#[derive(Clone, Debug)]
pub struct Workload<'a> {
    pub id: u32,
    pub stack: &'a str,
    pub name: &'a str,
    pub spec: &'a ServiceSpec,
    /// The ID of its primary if it is a sidekick, and otherwise 0.
    pub sidekick_of: u32,
    pub networks: Vec<Membership>,
    /// False if its stack was last deployed before networks isolated.
    pub is_isolated: bool,
}

/// A service's attachment to a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The network's name in the environment.
    pub network: String,
    /// Whether it is the stack's `default` network.
    pub is_default: bool,
    pub is_internal: bool,
}

impl Workload<'_> {
    /// The identity of its traffic. A sidekick in its primary's network namespace has the primary's.
    pub(super) fn identity(&self) -> u32 {
        let is_shared = self.spec.network_mode == NetworkMode::Shared && self.sidekick_of != 0;
        if is_shared { self.sidekick_of } else { self.id }
    }

    /// Whether its containers have overlay addresses of their own.
    pub(crate) fn has_endpoints(&self) -> bool {
        self.spec.has_containers() && self.spec.network_mode == NetworkMode::Managed
    }

    pub(super) fn has_rules(&self) -> bool {
        self.has_endpoints() && (self.spec.policy.ingress.is_some() || self.spec.policy.egress.is_some())
    }

    pub(super) fn matches(&self, selector: &Selector) -> bool {
        selector.matches(&self.spec.labels) || selector.matches(&self.spec.service_labels)
    }

    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.stack, self.name)
    }
}

/// Finds services by ID, name and label.
pub(super) struct Catalog<'a> {
    pub all: &'a [Workload<'a>],
    pub limits: &'a dyn Limits,
    /// Those for which [`Limits::is_limited`] holds.
    pub limited: Vec<&'a Workload<'a>>,
    by_id: HashMap<u32, &'a Workload<'a>>,
    by_path: HashMap<String, &'a Workload<'a>>,
    by_stack: HashMap<String, Vec<&'a Workload<'a>>>,
    labels: OnceCell<LabelIndex>,
}

impl<'a> Catalog<'a> {
    pub fn new(all: &'a [Workload<'a>], limits: &'a dyn Limits) -> Self {
        let by_id = all.iter().map(|workload| (workload.id, workload)).collect();
        let by_path = all.iter().map(|workload| (workload.path().to_ascii_lowercase(), workload)).collect();
        let mut by_stack: HashMap<String, Vec<_>> = HashMap::new();
        all.iter().for_each(|workload| by_stack.entry(workload.stack.to_ascii_lowercase()).or_default().push(workload));
        let limited = all.iter().filter(|workload| limits.is_limited(workload.id)).collect();
        Self { all, limits, limited, by_id, by_path, by_stack, labels: OnceCell::new() }
    }

    pub fn get(&self, id: u32) -> Option<&'a Workload<'a>> {
        self.by_id.get(&id).copied()
    }

    pub fn named(&self, stack: &str, name: &str) -> Option<&'a Workload<'a>> {
        self.by_path.get(&format!("{stack}/{name}").to_ascii_lowercase()).copied()
    }

    /// The target of a link that `from` declares.
    pub fn linked(&self, from: &Workload<'_>, link: &Link) -> Option<&'a Workload<'a>> {
        self.named(if link.stack.is_empty() { from.stack } else { &link.stack }, &link.service)
    }

    /// The backends of one rule of a load balancer.
    pub fn backends(&self, balancer: &Workload<'_>, rule: &BalancerRule) -> Vec<&'a Workload<'a>> {
        match &rule.selector {
            Some(selector) => self.labelled(balancer, selector),
            None => self.named(rule.stack.as_deref().unwrap_or(balancer.stack), &rule.service).into_iter().collect(),
        }
    }

    /// The services that a name leads to: the service itself, or for an alias its targets, transitively.
    pub fn behind(&self, start: &'a Workload<'a>) -> Vec<&'a Workload<'a>> {
        let (mut seen, mut pending, mut found) = (BTreeSet::new(), vec![start], Vec::new());
        while let Some(workload) = pending.pop() {
            if !seen.insert(workload.id) {
                continue;
            }
            match workload.spec.external.as_ref().filter(|external| external.is_alias()) {
                Some(alias) => {
                    pending.extend(alias.services.iter().filter_map(|link| self.linked(workload, link)));
                    pending.extend(alias.selector.iter().flat_map(|selector| self.labelled(workload, selector)));
                }
                None => found.push(workload),
            }
        }
        found
    }

    /// The services whose container labels or service labels match.
    pub fn selected(&self, selector: &Selector) -> Vec<&'a Workload<'a>> {
        let (all, index) = (self.all, self.labels.get_or_init(|| LabelIndex::new(self.all)));
        let candidates = index.candidates(selector).into_iter().map(|position| &all[position]);
        candidates.filter(|one| one.matches(selector)).collect()
    }

    pub fn of_stack(&self, stack: &str) -> Vec<&'a Workload<'a>> {
        self.by_stack.get(&stack.to_ascii_lowercase()).cloned().unwrap_or_default()
    }

    /// What the selector of a load balancer or an alias selects. Those consider container labels only.
    fn labelled(&self, user: &Workload<'_>, selector: &Selector) -> Vec<&'a Workload<'a>> {
        let selected = self.selected(selector).into_iter().filter(|one| self.limits.may_target(user.id, one.id));
        selected.filter(|workload| workload.has_endpoints() && selector.matches(&workload.spec.labels)).collect()
    }
}

/// The set memberships that the policies so far refer to.
#[derive(Default)]
pub(super) struct Sets {
    by_identity: BTreeMap<u32, BTreeSet<String>>,
    filled: BTreeSet<String>,
}

impl Sets {
    pub fn add(&mut self, workload: &Workload<'_>, set: impl Into<String>) {
        self.by_identity.entry(workload.identity()).or_default().insert(set.into());
    }

    /// Adds those of `members` that have containers, unless the set was already filled. Returns the set's name.
    pub fn fill<'a>(&mut self, set: String, members: impl FnOnce() -> Vec<&'a Workload<'a>>) -> String {
        if self.filled.insert(set.clone()) {
            members().into_iter().filter(|one| one.spec.has_containers()).for_each(|one| self.add(one, &set));
        }
        set
    }

    /// One identity for each service that has an address of its own or belongs to a set.
    pub fn into_identities(mut self, catalog: &Catalog<'_>) -> Vec<Identity> {
        for workload in catalog.all.iter().filter(|workload| workload.has_endpoints()) {
            self.by_identity.entry(workload.id).or_default();
        }
        self.by_identity.into_iter().map(|(id, sets)| Identity { id, sets: sets.into_iter().collect() }).collect()
    }
}
