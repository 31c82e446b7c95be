//! Records who changed a service outside a deployment, and reports the changes that a deployment reverts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::moment::rfc3339_seconds;
use remuda_api::spec::StackSpec;

use super::{difference, rotations};
use crate::state::{DeploymentLog, Service, ServiceEdit, State};

/// Per stack. It bounds the record of a stack that is only ever edited. The oldest edits are dropped.
const EDITS_MAX: usize = 500;

/// Records what a request of `author` changed, except in a stack that it deployed.
pub fn record(before: &State, state: &mut State, author: &str, now_ms: u64) {
    add(before, state, author, now_ms, false);
}

/// Records what `author` changed by editing the stored file of a stack and deploying it.
pub fn record_in_source(before: &State, state: &mut State, author: &str, now_ms: u64) {
    add(before, state, author, now_ms, true);
}

fn add(before: &State, state: &mut State, author: &str, now_ms: u64, is_in_source: bool) {
    let is_deployed =
        |stack: &str| state.stacks.get(stack).is_none_or(|one| one.deployments.generation == state.revision);
    let mut edits: BTreeMap<String, Vec<ServiceEdit>> = BTreeMap::new();
    for service in state.services.values() {
        let old = before.services.get(&service.id);
        if old.is_some_and(|old| Arc::ptr_eq(old, service)) || (!is_in_source && is_deployed(&service.stack)) {
            continue;
        }
        for field in changed_fields(old.map(Arc::as_ref), service) {
            let mut edit = ServiceEdit::new(&service.name, field, author, now_ms);
            edit.is_in_source = is_in_source;
            edits.entry(service.stack.clone()).or_default().push(edit);
        }
    }
    for (stack, new) in edits {
        update_log(state, &stack, |log| {
            let replaced: BTreeSet<_> = new.iter().map(|edit| (&edit.service, &edit.field)).collect();
            log.edits.retain(|old| !replaced.contains(&(&old.service, &old.field)));
            log.edits.extend(new.iter().cloned());
            let surplus = log.edits.len().saturating_sub(EDITS_MAX);
            log.edits.drain(..surplus);
        });
    }
}

/// One warning for each service and author whose edits are lost when `before` becomes `after`.
/// `knows_source` omits the edits of the stored file.
pub fn reverted(before: &State, after: &State, stack: &str, knows_source: bool) -> Vec<String> {
    let Some(record) = before.stacks.get(stack) else { return Vec::new() };
    let mut warnings = Vec::new();
    for service in after.services_of(stack) {
        let edits = record.deployments.edits.iter().filter(|edit| !(knows_source && edit.is_in_source));
        let edits: Vec<_> = edits.filter(|edit| edit.service == service.name).collect();
        if edits.is_empty() {
            continue;
        }
        let changed = changed_fields(before.services.get(&service.id).map(Arc::as_ref), service);
        let mut by_author: BTreeMap<&str, (Vec<&str>, u64)> = BTreeMap::new();
        for edit in edits.into_iter().filter(|edit| changed.iter().any(|field| overlap(field, &edit.field))) {
            let (fields, at_ms) = by_author.entry(&edit.author).or_default();
            fields.push(match edit.field.as_str() {
                "" if service.removing => "creation of the service",
                "" => "removal of the service",
                field => field,
            });
            *at_ms = edit.at_ms;
        }
        warnings.extend(by_author.into_iter().map(|(author, (fields, at_ms))| {
            format!(
                "{}: this reverts a change by {author} at {}: {}",
                service.name,
                rfc3339_seconds(at_ms),
                fields.join(", ")
            )
        }));
    }
    warnings
}

/// Drops the edits that the deployment of `spec` has replaced or adopted. Rotations that it kept stay on record, and
/// so do the edits of the stored file if `spec` comes from it.
pub fn settle(state: &mut State, spec: &StackSpec, is_from_source: bool) {
    let others = state.services_of(&spec.name).filter(|one| !one.removing && !spec.services.contains_key(&one.name));
    let others: BTreeSet<String> = others.map(|service| service.name.clone()).collect();
    update_log(state, &spec.name, |log| {
        let DeploymentLog { edits, files, .. } = log;
        let is_rotated = |title: &str| files.get(title).is_some_and(|file| file.rotation.is_some());
        edits.retain(|edit| {
            others.contains(&edit.service) || is_rotated(&edit.field) || (is_from_source && edit.is_in_source)
        });
    });
}

/// Writes the stack's record only if `change` makes a difference.
pub(super) fn update_log(state: &mut State, stack: &str, change: impl FnOnce(&mut DeploymentLog)) {
    let Some(stored) = state.stacks.get(stack) else { return };
    let mut log = stored.deployments.clone();
    change(&mut log);
    if log != stored.deployments
        && let Some(stored) = state.stacks.get_mut(stack)
    {
        Arc::make_mut(stored).deployments = log;
    }
}

/// The differences, named as in [`ServiceEdit::field`].
fn changed_fields(old: Option<&Service>, new: &Service) -> Vec<String> {
    match (old.filter(|old| !old.removing), new.removing) {
        (None, true) => Vec::new(),
        (None, false) | (Some(_), true) => vec![String::new()],
        (Some(old), false) if old.scale == new.scale && old.spec == new.spec => Vec::new(),
        (Some(old), false) => {
            let is_version = |field: &String| {
                field.ends_with("].blob") && (field.starts_with("secrets[") || field.starts_with("configs["))
            };
            let fields = difference::fields(old, new).into_iter().map(|change| change.field);
            let (had, has) = (rotations::mounted(&old.spec), rotations::mounted(&new.spec));
            let rotated = has.into_iter().filter(|(title, id)| had.get(title).is_some_and(|old| old != id));
            fields.filter(|field| !is_version(field)).chain(rotated.map(|(title, _)| title)).collect()
        }
    }
}

/// Whether two paths are equal, or one is inside the other.
fn overlap(a: &str, b: &str) -> bool {
    let is_inside =
        |inner: &str, outer: &str| inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with(['.', '[']));
    a == b || is_inside(a, b) || is_inside(b, a)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_overlaps_only_with_itself_its_parents_and_its_children() {
        assert!(overlap("ports", "ports[0].published") && overlap("policy.ingress", "policy") && overlap("", ""));
        assert!(!overlap("environment.A", "environment.AB") && !overlap("", "image"));
    }
}
