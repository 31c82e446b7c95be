//! Admission: a caller that is limited to stacks may use only what those stacks own, what no stack owns, and what the
//! owner shares.
//!
//! [`check`] compares the state before and after a request, so it covers every route and adapter that changes a spec.

mod names;
mod references;
mod warnings;

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::access::{HookAction, Role};
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_decide::ownership::{self, Kind, Reference, SHARE_LABEL, Target};
use remuda_decide::state::{Service, State};

use crate::caller::{Caller, Denied};
use references::Finder;
pub use warnings::warnings;

/// Rejected references in one error message.
const SHOWN_MAX: usize = 5;
/// The longest valid name of any object.
const NAME_MAX_CHARS: usize = 255;

/// A reference that a limited caller may not deploy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rejection {
    pub stack: String,
    pub reference: Reference,
}

/// A name that has not been validated yet, for a message.
fn shown(name: &str) -> String {
    name.chars().filter(|c| !c.is_control()).take(NAME_MAX_CHARS).collect()
}

impl Rejection {
    pub fn reason(&self) -> String {
        match &self.reference.target {
            Target::Owned { kind: Kind::Alias, name, owner } => {
                format!("the name `{}` on a shared network would take traffic of stack `{}`", shown(name), shown(owner))
            }
            Target::Owned { kind, name, owner } => {
                format!("{} `{}` belongs to stack `{}`", kind.name(), shown(name), shown(owner))
            }
            Target::Redefined { kind, name, owner } => {
                format!("{} `{}` belongs to stack `{}` and cannot be redefined", kind.name(), shown(name), shown(owner))
            }
            Target::Environment(what) => format!("{what} needs a key that is not limited to stacks"),
        }
    }

    pub fn fix(&self) -> String {
        match &self.reference.target {
            Target::Owned { kind, name, owner } => {
                let label = format!("{SHARE_LABEL}{}.{}={}", kind.name(), shown(name), self.stack);
                format!("remove the reference, or add the label `{label}` to a service of stack {}", shown(owner))
            }
            Target::Redefined { .. } => "choose another name, or set `external: true`".to_owned(),
            Target::Environment(_) => "remove it, or deploy the stack with another key".to_owned(),
        }
    }
}

/// Those of `references` that a caller limited to `stacks` may not deploy in `stack`.
fn rejected(state: &State, stacks: &BTreeSet<String>, stack: &str, references: Vec<Reference>) -> BTreeSet<Rejection> {
    let is_allowed = |reference: &Reference| match &reference.target {
        Target::Owned { kind, name, owner } => ownership::may_use(state, stacks, stack, owner, *kind, name),
        Target::Redefined { owner, .. } => stacks.contains(owner),
        Target::Environment(_) => false,
    };
    let rejected = references.into_iter().filter(|reference| !is_allowed(reference));
    rejected.map(|reference| Rejection { stack: stack.to_owned(), reference }).collect()
}

fn deny(rejected: &BTreeSet<Rejection>) -> Result<(), Denied> {
    let Some(first) = rejected.first() else { return Ok(()) };
    let line = |one: &Rejection| match one.reference.service.as_str() {
        "" => one.reason(),
        service => format!("service {}: {}", shown(service), one.reason()),
    };
    let mut lines: Vec<String> = rejected.iter().take(SHOWN_MAX).map(line).collect();
    lines[0] += &format!(" ({})", first.fix());
    lines.extend((rejected.len() > SHOWN_MAX).then(|| format!("and {} more", rejected.len() - SHOWN_MAX)));
    Err(Denied(format!("the key is limited to stacks: {}", lines.join("; "))))
}

/// Checks a spec before it is validated, so that validation errors reveal nothing about other stacks.
pub(crate) fn check_spec(state: &State, stacks: &BTreeSet<String>, spec: &StackSpec) -> Result<(), Denied> {
    deny(&rejected(state, stacks, &spec.name, Finder::new(state).of_spec(spec)))
}

/// Checks that the caller could deploy `spec`, which is a revision of `service`. `routes` returns the references of the
/// HTTP routes of its stack.
pub(crate) fn require_deployable(
    caller: &Caller,
    state: &State,
    (service, spec): (&Service, &ServiceSpec),
    routes: &dyn Fn() -> Vec<Reference>,
    what: &str,
) -> Result<(), Denied> {
    let Some(stacks) = &caller.grant.stacks else { return Ok(()) };
    let mut references = Finder::new(state).of_services(state, &service.stack, [(&service.name, spec)]);
    references.extend(routes().into_iter().filter(|reference| reference.service == service.name));
    // Selectors skip a confined service, so these give it nothing.
    let is_selector = |one: &Reference| matches!(one.target, Target::Owned { kind: Kind::Selector, .. });
    references.retain(|one| service.confined_to.is_none() || !is_selector(one));
    deny(&rejected(state, stacks, &service.stack, references))
        .map_err(|why| Denied(format!("{what} needs the rights to deploy {}, but {why}", service.path())))
}

/// Whether the change gave the service a new spec, or deployed the same one again.
fn is_deployed(before: &State, service: &Arc<Service>) -> bool {
    let differs = |old: &Arc<Service>| {
        let is_forced = service.rollout.is_forced && old.spec_revision != service.spec_revision;
        // A forced deployment also adds a revision, which a restart does not.
        let is_revised = old.about.number != service.about.number;
        !Arc::ptr_eq(old, service) && (old.removing || is_forced || is_revised || old.spec != service.spec)
    };
    !service.removing && before.services.get(&service.id).is_none_or(differs)
}

/// Checks the change from `before` to `after` by a caller that is limited to `stacks`. A service that the change does
/// not deploy keeps the references that it has.
///
/// `routes` returns the references of a stack's HTTP routes in the given state, to the owners in `before`.
pub fn check(
    stacks: &BTreeSet<String>,
    before: &State,
    after: &State,
    routes: &dyn Fn(&State, &str) -> Vec<Reference>,
) -> Result<(), Denied> {
    for stack in stacks {
        let deployed = after.services_of(stack).filter(|service| is_deployed(before, service));
        let deployed: BTreeSet<&String> = deployed.map(|service| &service.name).collect();
        if deployed.is_empty() && before.stacks.get(stack) == after.stacks.get(stack) {
            continue;
        }
        let finder = Finder::new(before);
        let rejected_in = |state: &State| {
            rejected(before, stacks, stack, [finder.of_stored(state, stack), routes(state, stack)].concat())
        };
        let mut found = rejected_in(after);
        if !found.is_empty() {
            let old = rejected_in(before);
            found.retain(|one| deployed.contains(&one.reference.service) || !old.contains(one));
        }
        deny(&found)?;
    }
    Ok(())
}

/// Records the caller's limit in the services that it deployed. See [`ownership::may_reach`].
///
/// An unlimited caller lifts the limit only by changing labels or targets, and not by updating an image.
pub fn confine(stacks: Option<&BTreeSet<String>>, before: &State, after: &mut State) {
    for service in after.services.values_mut() {
        let is_recorded = service.confined_to.as_ref() == stacks && service.is_fully_confined == stacks.is_some();
        if is_recorded || !is_deployed(before, service) {
            continue;
        }
        let has_same_links = before.services.get(&service.id).is_some_and(|old| {
            let (a, b) = (&old.spec, &service.spec);
            (&a.labels, &a.service_labels) == (&b.labels, &b.service_labels)
                && (&a.balancer, &a.proxy, &a.external) == (&b.balancer, &b.proxy, &b.external)
        });
        if stacks.is_some() || !has_same_links {
            let service = Arc::make_mut(service);
            (service.confined_to, service.is_fully_confined) = (stacks.cloned(), stacks.is_some());
        }
    }
}

/// The references of stored stacks that would be rejected if one of their limited keys or hooks deployed them again.
pub fn stored(state: &State, routes: &dyn Fn(&str) -> Vec<Reference>) -> BTreeSet<Rejection> {
    let hooks = state.access.hooks.values().filter(|hook| hook.action == HookAction::Redeploy);
    let grants = state.access.keys.values().map(|key| &key.grant).chain(hooks.map(|hook| &hook.grant));
    let limits: BTreeSet<&BTreeSet<String>> =
        grants.filter(|grant| grant.role >= Role::Restricted).filter_map(|grant| grant.stacks.as_ref()).collect();
    if limits.is_empty() {
        return BTreeSet::new();
    }
    let (finder, mut found) = (Finder::new(state), BTreeSet::new());
    for stacks in limits {
        for stack in stacks.iter().filter(|stack| state.stacks.contains_key(*stack)) {
            found.extend(rejected(state, stacks, stack, [finder.of_stored(state, stack), routes(stack)].concat()));
        }
    }
    found
}
