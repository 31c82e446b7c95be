//! The services of an imported Swarm: their origin and the meaning of their constraints.
//!
//! The import declares each service stopped, with [`ORIGIN_LABEL`] and with its ports held, and ends the handover last.
//! What follows from that is stored beside the spec, because the user's own file replaces the spec.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::spec::StackSpec;
use remuda_api::swarm::{MANAGER_LABEL, ORIGIN_LABEL};

use crate::replicas::sidekicks;
use crate::state::{Service, State};

/// Bounds the record of the environment. The services that are later added to a further stack use the fleet's roles.
const IMPORTED_STACKS_MAX: usize = 1_000;

/// Stores the origins of the services of `spec`, whose declaration has turned `before` into `state`.
pub(crate) fn record_origins(before: &State, state: &mut State, spec: &StackSpec) {
    let label = |name: &String| {
        // An earlier release has left it in the stored spec.
        let stored = || before.service(&spec.name, name)?.spec.service_labels.get(ORIGIN_LABEL);
        spec.services[name].service_labels.get(ORIGIN_LABEL).or_else(stored)
    };
    let stacks = &state.fleet.imported_stacks;
    let is_new = !stacks.contains(&spec.name) && spec.services.keys().any(|name| label(name).is_some());
    if is_new && stacks.len() < IMPORTED_STACKS_MAX {
        Arc::make_mut(&mut state.fleet).imported_stacks.insert(spec.name.clone());
    }
    let is_imported = state.fleet.imported_stacks.contains(&spec.name);
    for service in state.services_of(&spec.name).cloned().collect::<Vec<_>>() {
        if !spec.services.contains_key(&service.name) {
            continue;
        }
        let label = label(&service.name);
        let swarm_id = label.or(service.swarm_origin()).cloned();
        // A service that the stack had before the import keeps its hosts.
        let is_added = is_imported && !before.services.contains_key(&service.id);
        let is_in_imported_stack = service.is_in_imported_stack || label.is_some() || is_added;
        if (&swarm_id, is_in_imported_stack) != (&service.swarm_id, service.is_in_imported_stack) {
            let next = Service { swarm_id, is_in_imported_stack, ..Arc::unwrap_or_clone(service) };
            state.services.insert(next.id, Arc::new(next));
        }
    }
}

/// The labels that the API shows: those of the spec, and the origin.
pub(crate) fn labels(service: &Service) -> BTreeMap<String, String> {
    let mut labels = service.spec.service_labels.clone();
    labels.extend(service.swarm_origin().map(|id| (ORIGIN_LABEL.to_owned(), id.clone())));
    labels
}

/// Whether host labels decide the service's constraints on Swarm's nodes. If no host has a role, the fleet's own apply.
pub(crate) fn uses_swarm_labels(state: &State, service: &Service) -> bool {
    sidekicks::primary(state, service).is_in_imported_stack
        && state.nodes.values().any(|node| node.labels.contains_key(MANAGER_LABEL))
}
