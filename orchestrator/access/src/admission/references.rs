//! Finds the objects that a spec names, and their owners. The ingress does the same for HTTP routes.
//!
//! The server test `access_control::spec_fields` lists the rule of every field, and fails for a field without one.

use remuda_api::blob::{BlobKind, BlobSpec};
use remuda_api::selector::Selector;
use remuda_api::spec::{ServiceSpec, StackSpec, VolumeSpec};
use remuda_decide::network::balancer;
use remuda_decide::ownership::{Kind, Owners, Reference, Target, volume_pattern};
use remuda_decide::state::{Service, State};
use remuda_decide::{blobs, volumes};

use super::names::{self, Networks};

const SOCKET: Target = Target::Environment("the read-only Docker socket, which lists every stack,");
const VOLUME_PATTERN: Target =
    Target::Environment("a templated or per-container volume whose name does not start with `STACK_`");
const DEFAULT_CERTIFICATE: Target = Target::Environment("replacing the default certificate of the ingress");

/// Looks up owners in one state.
pub(super) struct Finder<'a> {
    state: &'a State,
    owners: Owners<'a>,
    networks: Networks<'a>,
    /// The load balancers and aliases that select services of any stack by their labels.
    selectors: Vec<(&'a Service, &'a Selector)>,
}

/// The selectors that choose the targets of a load balancer or alias.
fn selectors(spec: &ServiceSpec) -> impl Iterator<Item = &Selector> {
    let balanced = spec.balancer.iter().flat_map(|balancer| &balancer.rules).map(|rule| &rule.selector);
    let proxied = spec.proxy.iter().flat_map(|proxy| &proxy.rules).map(|rule| &rule.selector);
    balanced.chain(proxied).chain(spec.external.iter().map(|external| &external.selector)).flatten()
}

/// The services that a spec names, as stack and name. An empty stack is the spec's own.
fn named_services(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &str)> {
    let balanced = spec.balancer.iter().flat_map(|balancer| &balancer.rules).map(|rule| (&rule.stack, &rule.service));
    let proxied = spec.proxy.iter().flat_map(|proxy| &proxy.rules).map(|rule| (&rule.stack, &rule.service));
    let rules = balanced.chain(proxied).filter(|(_, name)| !name.is_empty());
    let links = spec.links.iter().chain(spec.external.iter().flat_map(|external| &external.services));
    let peers = spec.policy.ingress.iter().chain(&spec.policy.egress).flatten();
    (rules.map(|(stack, name)| (stack.as_deref().unwrap_or_default(), name.as_str())))
        .chain(links.map(|link| (link.stack.as_str(), link.service.as_str())))
        .chain(peers.filter_map(|rule| rule.service.as_deref()?.split_once('/')))
}

impl<'a> Finder<'a> {
    pub(super) fn new(state: &'a State) -> Finder<'a> {
        let open = state.services.values().filter(|service| !service.removing && service.confined_to.is_none());
        let selectors = open.flat_map(|service| selectors(&service.spec).map(move |one| (&**service, one))).collect();
        Finder { state, owners: Owners::of(state), networks: Networks::of(state), selectors }
    }

    /// The references of a stack as `state` stores it.
    pub(super) fn of_stored(&self, state: &State, name: &str) -> Vec<Reference> {
        let services = state.services_of(name).filter(|service| !service.removing);
        self.of_services(state, name, services.map(|service| (&service.name, &service.spec)))
    }

    /// The references of these services, with the networks and volumes that `state` stores for the stack `name`.
    pub(super) fn of_services<'s>(
        &self,
        state: &State,
        name: &str,
        services: impl IntoIterator<Item = (&'s String, &'s ServiceSpec)>,
    ) -> Vec<Reference> {
        let Some(stack) = state.stacks.get(name) else { return Vec::new() };
        let mut spec = StackSpec { name: name.to_owned(), networks: stack.networks.clone(), ..StackSpec::default() };
        for (service_name, service) in services {
            // A stack keeps the entries of volumes that it no longer mounts.
            let entry = |key: &str| (key.to_owned(), stack.volumes.get(key).cloned().unwrap_or_default());
            spec.volumes.extend(volumes::keys(service).into_iter().map(entry));
            spec.services.insert(service_name.clone(), service.clone());
        }
        blobs::name_again(&mut spec);
        self.of_spec(&spec)
    }

    pub(super) fn of_spec(&self, spec: &StackSpec) -> Vec<Reference> {
        let mut found = Vec::new();
        let mut add = |is_user: &dyn Fn(&String, &ServiceSpec) -> bool, targets: Vec<Target>| {
            for target in targets {
                if matches!(&target, Target::Owned { owner, .. } | Target::Redefined { owner, .. } if *owner == spec.name)
                {
                    continue;
                }
                let users = spec.services.iter().filter(|(name, service)| is_user(name, service));
                let mut users: Vec<String> = users.map(|(name, _)| name.clone()).collect();
                users.resize(users.len().max(1), String::new());
                found.extend(users.into_iter().map(|service| Reference { service, target: target.clone() }));
            }
        };
        for (key, volume) in &spec.volumes {
            add(&|_, service| volumes::keys(service).contains(key.as_str()), self.of_volume(&spec.name, key, volume));
        }
        for (kind, section) in [(BlobKind::Secret, &spec.secrets), (BlobKind::Config, &spec.configs)] {
            for (key, blob) in section {
                let is_user = |_: &String, service: &ServiceSpec| {
                    let files = if kind == BlobKind::Secret { &service.secrets } else { &service.configs };
                    files.iter().any(|file| file.source == *key)
                };
                add(&is_user, self.of_blob(kind.into(), &spec.name, key, blob));
            }
        }
        for (name, service) in &spec.services {
            add(&|other, _| other == name, self.of_service(spec, name, service));
        }
        found
    }

    fn owned(&self, kind: Kind, name: &str) -> Vec<Target> {
        self.owners.find(kind, name).iter().map(|(name, owner)| Target::owned(kind, name, owner)).collect()
    }

    fn of_blob(&self, kind: Kind, stack: &str, key: &str, blob: &BlobSpec) -> Vec<Target> {
        let full_name = blob.full_name(stack, key);
        let owners = self.owners.find(kind, full_name.split('@').next().unwrap_or_default());
        // A new version would reach every service that refers to it by name.
        let target = if blob.external { Target::owned } else { Target::redefined };
        owners.iter().map(|(name, owner)| target(kind, name, owner)).collect()
    }

    fn of_volume(&self, stack: &str, key: &str, volume: &VolumeSpec) -> Vec<Target> {
        let name = volume_pattern(stack, key, volume);
        // It could expand to the name of any volume that is created later.
        if name.ends_with('*') && self.owners.by_prefix(Kind::Volume, &name).is_none() {
            return vec![VOLUME_PATTERN];
        }
        let mut targets = self.owned(Kind::Volume, &name);
        if targets.is_empty() && self.owners.is_unclaimed_data(&name) {
            return vec![Target::Environment("a restored or imported volume that belongs to no stack")];
        }
        // Declaring an external volume without `external` would take it from the stacks that mount it.
        if !volume.external && self.state.volumes.get(&name).is_some_and(|stored| stored.is_external) {
            let users = self.state.stacks.values();
            let users = users.filter(|user| user.volumes.iter().any(|(key, it)| it.full_name(&user.name, key) == name));
            targets.extend(users.map(|user| Target::redefined(Kind::Volume, &name, &user.name)));
        }
        targets
    }

    fn of_service(&self, stack: &StackSpec, name: &str, spec: &ServiceSpec) -> Vec<Target> {
        let mut targets = Vec::from_iter(spec.has_read_only_socket().then_some(SOCKET));
        for (network, aliases) in names::attachments(&stack.name, Some(&stack.networks), spec) {
            targets.extend(self.owned(Kind::Network, &network));
            targets.extend(self.networks.taken(&network, &stack.name, name, spec, aliases));
        }
        for (owner, service) in named_services(spec).filter(|(owner, _)| !owner.is_empty()) {
            // Links and policies ignore case.
            let stored = self.state.stacks.keys().chain([&stack.name]).find(|one| one.eq_ignore_ascii_case(owner));
            targets.push(Target::owned(Kind::Service, service, stored.map_or(owner, String::as_str)));
        }
        // A selector that is already confined skips other stacks, so their labels cannot block this deployment.
        let confined = self.state.service(&stack.name, name).filter(|stored| stored.confined_to.is_some());
        let is_confined = |selector| confined.is_some_and(|stored| selectors(&stored.spec).any(|old| old == selector));
        for selector in selectors(spec).filter(|selector| !is_confined(*selector)) {
            let selected = balancer::selected(self.state, selector);
            targets.extend(selected.map(|other| Target::owned(Kind::Service, &other.name, &other.stack)));
        }
        let selecting = self.selectors.iter().filter(|(_, one)| spec.has_containers() && one.matches(&spec.labels));
        targets.extend(selecting.map(|(other, _)| Target::owned(Kind::Selector, &other.name, &other.stack)));
        if let Some(own) = default_certificate(spec) {
            let others = self.state.services.values().filter(|other| other.stack != stack.name && !other.removing);
            let mut defaults = others.filter_map(|other| default_certificate(&other.spec));
            targets.extend(defaults.any(|other| other != own).then_some(DEFAULT_CERTIFICATE));
        }
        targets
    }
}

fn default_certificate(spec: &ServiceSpec) -> Option<&str> {
    spec.proxy.as_ref()?.default_certificate.as_deref()
}
