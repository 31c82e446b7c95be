//! Which services write to which data, and whom a new container has to wait for.
//!
//! Services whose current specs mount the same data share it on purpose. A container that still has data which its
//! service has given up, as after a rename, is a former writer.

use std::collections::BTreeSet;

use remuda_api::engine::Mount;

use super::mounts::{is_written, running_revision, written};
use crate::state::{Container, Node, Service, State};
use crate::volumes;

/// The host paths and the volumes on one host that all containers of a service write to.
pub fn local_data(state: &State, service: &Service) -> BTreeSet<String> {
    let shared = |mount: &Mount| {
        if mount.kind == "bind" {
            return Some(mount.source.clone());
        }
        let (name, spec) = volumes::meant(state, service, 0, &mount.source);
        let is_local = spec.external || volumes::is_on_one_host(&spec);
        (is_local && !volumes::is_each(state, service, &mount.source, &spec)).then_some(name)
    };
    service.spec.engine.mounts.iter().filter(|mount| is_written(mount)).filter_map(shared).collect()
}

/// Whether a service has one replica, which writes to a named volume.
pub fn is_sole_writer(service: &Service) -> bool {
    let writes = service.spec.engine.mounts.iter().any(|mount| mount.kind == "volume" && is_written(mount));
    writes && !service.is_global() && service.scale <= 1
}

/// Whether a container runs or may still start.
pub fn may_run(state: &State, container: &Container) -> bool {
    container.node_id != 0 && !container.is_done && !container.is_shelved() && !state.is_lost(container.node_id)
}

/// The data that a container may still write to and that its service has given up.
fn given_up(state: &State, container: &Container) -> BTreeSet<String> {
    let revision = running_revision(container);
    let is_outdated = |service: &&std::sync::Arc<Service>| !service.is_active() || service.spec_revision != revision;
    let service = state.services.get(&container.service_id).filter(is_outdated);
    let Some(service) = service.filter(|_| may_run(state, container)) else { return BTreeSet::new() };
    let still = if service.is_active() { written(state, service, container.seat) } else { BTreeSet::new() };
    &written(state, &service.as_of(revision), container.seat) - &still
}

/// The containers of other services that have given up data which `service` is about to take over, with that data.
pub fn former_writers<'a>(state: &'a State, service: &Service, seat: u32) -> Vec<(&'a Container, String)> {
    let mut data = written(state, service, seat);
    for own in state.containers_of(service.id).filter(|own| may_run(state, own)) {
        if data.is_empty() {
            break;
        }
        data = &data - &written(state, &service.as_of(running_revision(own)), own.seat);
    }
    if data.is_empty() {
        return Vec::new();
    }
    let owners = state.services.values().filter(|other| other.id != service.id && may_have_given_up(other));
    let writer = |other: &'a Container| Some((other, given_up(state, other).intersection(&data).next()?.clone()));
    let mut writers: Vec<_> =
        owners.flat_map(|other| state.containers_of(other.id)).filter_map(|c| writer(c)).collect();
    writers.sort_by_key(|(container, _)| &container.name);
    writers
}

/// False if [`given_up`] is empty for all containers of the service, so that those need not be read.
fn may_have_given_up(service: &Service) -> bool {
    !service.is_active() || service.history.iter().any(|earlier| !earlier.spec.engine.mounts.is_empty())
}

/// A container that a returned host has yet to stop, with data that its service has given up and `service` writes to.
pub(super) fn left_writer<'a>(
    state: &State,
    node: &'a Node,
    service: &Service,
    seat: u32,
) -> Option<(&'a str, &'a str)> {
    node.leftovers.iter().find_map(|old| {
        let owner = state.services.get(&old.service_id).filter(|owner| owner.is_active());
        let shared = owner.map(|owner| written(state, &owner.as_made_now(), seat)).unwrap_or_default();
        let data = &written(state, service, seat) - &shared;
        Some((old.name.as_str(), old.written.iter().find(|source| data.contains(*source))?.as_str()))
    })
}

/// Rejects a new container, with the reason, while a former writer of its data may run.
///
/// # Errors
///
/// The text is the reason why the container is pending.
pub fn require_released(state: &State, service: &Service, seat: u32) -> Result<(), String> {
    // Two services that exchange their volumes would wait for each other's updates. So would two stacks without end,
    // if one's update is paused.
    let is_giving_up = || state.containers_of(service.id).any(|own| !given_up(state, own).is_empty());
    let will_stop = |other: &Container| {
        let is_replaced = !other.is_wanted() || running_revision(other) != other.spec_revision;
        is_replaced || (other.stack == service.stack && !is_giving_up())
    };
    match former_writers(state, service, seat).into_iter().find(|(other, _)| will_stop(other)) {
        Some((other, data)) => {
            Err(format!("waiting for {} to stop, because both would write to {data}", state.public_name(other)))
        }
        None => Ok(()),
    }
}
