//! Finds the mistakes in a deployment that would interrupt working routes.

use std::collections::BTreeSet;

use remuda_api::resource::FieldError;
use remuda_decide::network::targets::{self, Targets};
use remuda_decide::state::{Service, State};

use crate::entry::{Entry, Source, Standing};
use crate::table::Table;
use crate::traefik;

/// `old` has the routes of `before`, and `table` those of `state`.
pub(super) fn errors(before: &State, state: &State, old: &Table, table: &Table, stack: &str) -> Vec<FieldError> {
    let mut errors: Vec<_> = state.services_of(stack).filter_map(|service| merged_ports(before, service)).collect();
    if !state.ingress.is_enabled {
        return errors;
    }
    errors.extend(state.services_of(stack).filter_map(|service| mistyped_switch(old, service)));
    let mut foreign = Vec::new();
    for entry in table.entries() {
        let Standing::Disabled(error) = &entry.standing else { continue };
        if !was_active(old, entry) || !is_in_use(before, entry.service_id) {
            continue;
        }
        if entry.stack != stack {
            foreign.push(error.as_str());
        } else if entry.source == Source::Traefik {
            let message = format!("route {}: {error}", entry.route.name);
            errors.push(FieldError { field: format!("services.{}", entry.service), message });
        }
    }
    if !foreign.is_empty() {
        errors.extend(broken_middlewares(before, state, stack, &foreign));
    }
    errors
}

/// An error for each middleware that the deployment makes invalid, if that causes one of the `foreign` routes' errors.
///
/// A stack may always remove a middleware or give it another valid definition, so that its users cannot block the stack.
fn broken_middlewares(before: &State, state: &State, stack: &str, foreign: &[&str]) -> Vec<FieldError> {
    let known = traefik::invalid_middlewares(before, stack);
    let mut broken = traefik::invalid_middlewares(state, stack);
    broken.retain(|key, error| !known.contains_key(key) && foreign.iter().any(|text| text.contains(error.as_str())));
    let describe = |((service, name), error): ((String, String), String)| FieldError {
        field: format!("services.{service}"),
        message: format!("middleware {name:?} would disable the routes of other stacks: {error}"),
    };
    broken.into_iter().map(describe).collect()
}

/// Whether `old` served this route, under its name or else with its rule.
fn was_active(old: &Table, entry: &Entry) -> bool {
    let known = || old.services.get(&entry.service_id).into_iter().flat_map(|service| &service.entries);
    let same = known().find(|known| known.route.name == entry.route.name);
    let same = same.or_else(|| known().find(|known| known.route.rule == entry.route.rule));
    same.is_some_and(|known| known.standing == Standing::Active)
}

/// Whether a service answers requests, or would wake up for one.
fn is_in_use(state: &State, service_id: u32) -> bool {
    state.containers_of(service_id).any(|container| container.is_serving())
        || state.services.get(&service_id).is_some_and(|service| service.is_asleep())
}

/// An error if routes move from several ports to a new one. Proxies could not send each to its old port meanwhile.
fn merged_ports(before: &State, service: &Service) -> Option<FieldError> {
    let old = before.services.get(&service.id).filter(|old| old.spec != service.spec)?;
    let earlier = |revision| targets::earlier_targets(Targets::as_of(old, revision), Targets::of(service));
    let serving = before.containers_of(service.id).filter(|container| container.is_serving());
    let revisions: BTreeSet<u64> = serving.map(|container| container.spec_revision).collect();
    let mut moves = revisions.into_iter().flat_map(earlier);
    let port = moves.find(|(_, sources)| sources.len() > 1)?.0.port;
    let message = format!(
        "routes that lead to different ports cannot all move to port {port} at once: move one of them first, and the \
         others in a second deployment"
    );
    Some(FieldError { field: format!("services.{}", service.name), message })
}

/// An error if a value of `traefik.enable` that is not a boolean would remove working routers.
fn mistyped_switch(old: &Table, service: &Service) -> Option<FieldError> {
    let value = traefik::invalid_switch(&service.spec)?;
    let mut entries = old.services.get(&service.id)?.entries.iter();
    entries.find(|entry| entry.source == Source::Traefik && entry.standing == Standing::Active)?;
    let message = format!("`traefik.enable` must be true or false, not {value:?}");
    Some(FieldError { field: format!("services.{}", service.name), message })
}
