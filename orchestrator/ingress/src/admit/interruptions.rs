//! Finds the mistakes in a deployment that would interrupt working routes.

use std::collections::BTreeSet;

use remuda_api::resource::FieldError;
use remuda_decide::network::targets::{self, Targets};
use remuda_decide::state::{Service, State};

use crate::entry::{Entry, InvalidMiddleware, Source, Standing};
use crate::table::Table;
use crate::traefik;

/// `old` has the routes of `before`, and `affected` those of `state` that the deployment may have changed.
pub(super) fn errors(before: &State, state: &State, old: &Table, affected: &[&Entry], stack: &str) -> Vec<FieldError> {
    let mut errors: Vec<_> = state.services_of(stack).filter_map(|service| merged_ports(before, service)).collect();
    if !state.ingress.is_enabled {
        return errors;
    }
    errors.extend(state.services_of(stack).filter_map(|service| mistyped_switch(old, service)));
    let mut invalid = BTreeSet::new();
    for entry in affected {
        let Standing::Disabled(error) = &entry.standing else { continue };
        if !was_active(old, entry) || !is_in_use(before, entry.service_id) {
            continue;
        }
        if entry.stack != stack {
            invalid.extend(&entry.invalid_middleware);
        } else if entry.source == Source::Traefik {
            let message = format!("route {}: {error}", entry.route.name);
            errors.push(FieldError { field: format!("services.{}", entry.service), message });
        }
    }
    errors.extend(invalid.into_iter().filter_map(|middleware| broken_middleware(state, stack, middleware)));
    errors
}

/// An error if `stack` defines the middleware that would disable a working route of another stack.
///
/// A stack may always remove a middleware or give it another valid definition, so that its users cannot block the stack.
fn broken_middleware(state: &State, stack: &str, middleware: &InvalidMiddleware) -> Option<FieldError> {
    let InvalidMiddleware { service_id, name, error } = middleware;
    let definer = state.services.get(service_id).filter(|definer| definer.stack == stack)?;
    let message = format!("middleware {name:?} would disable the routes of other stacks: {error}");
    Some(FieldError { field: format!("services.{}", definer.name), message })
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
