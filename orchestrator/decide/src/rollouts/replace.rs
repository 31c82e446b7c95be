//! Decides how each container of an update's batch is replaced, and predicts the host of its replacement.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::resource::HostState;
use remuda_api::spec::NetworkMode;
use remuda_api::update::UpdateOrder;

use super::trial;
use crate::placement::place::{self, Candidate};
use crate::placement::runtime;
use crate::placement::whole::Whole;
use crate::replicas::leave::is_to_keep;
use crate::replicas::{sidekicks, single};
use crate::state::{Container, Service, State};
use crate::volumes;
use crate::volumes::unnamed::hosts::Needs;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// It keeps running, and takes on the new checks and target ports after a trial.
    Reconfigure,
    /// Its host recreates it under the same key and address, if the new spec fits there.
    InPlace,
    /// It serves until its replacement does. An upgrade then keeps it, as with `Keep`.
    StartFirst,
    /// It leaves, and a replacement is scheduled.
    StopFirst,
    /// As `StopFirst`, but the stopped container is kept until the upgrade is confirmed.
    Keep,
}

pub(crate) struct Replacement {
    pub(crate) container: Arc<Container>,
    pub(crate) method: Method,
}

/// Chooses a method for each of the named containers.
pub(crate) fn plan(state: &State, service: &Service, names: &[String], order: UpdateOrder) -> Vec<Replacement> {
    let is_sidekick = service.sidekick_of != 0;
    let shares_network = sidekicks::shares_network(state, service);
    let is_alone =
        service.is_global() || is_sidekick || service.spec.network_mode == NetworkMode::Host || service.scale <= 1;
    let may_be_two =
        !crate::replicas::overlap::is_one_per_host(service) && !is_sidekick && !single::takes_turns(state, service);
    let mut room = (order == UpdateOrder::StartFirst && may_be_two).then(|| Room::of(state));
    let replacement = |container: &Arc<Container>| {
        if trial::is_possible(state, service, container, order) {
            return Replacement { container: container.clone(), method: Method::Reconfigure };
        }
        let is_idle = !container.is_serving() && !shares_network;
        let is_start_first = !is_idle
            && !container.is_done
            && room.as_mut().is_some_and(|room| room.allows_start_first(state, service, container));
        // Only a container that is scheduled can wait for another service to release a volume.
        let must_wait = || !volumes::writers::former_writers(state, service, container.seat).is_empty();
        let method = match () {
            () if is_start_first => Method::StartFirst,
            () if is_to_keep(service, container) => Method::Keep,
            // A host recreates a container only if its program changes.
            () if must_wait() || container.program() == service.program() => Method::StopFirst,
            () if is_idle || (is_alone && !shares_network) => Method::InPlace,
            () => Method::StopFirst,
        };
        Replacement { container: container.clone(), method }
    };
    names.iter().filter_map(|name| state.containers.get(name)).map(replacement).collect()
}

/// The only host with the files of a replica's bind sources, or 0.
fn host_of_data(state: &State, service: &Service, container: &Container) -> u32 {
    Needs::of(state, service, container).and_then(|needs| needs.sole_host()).unwrap_or(0)
}

/// The hosts as they will be once every container that is leaving or moving has gone.
pub(crate) struct Room(Vec<Candidate>);

impl Room {
    pub(crate) fn of(state: &State) -> Room {
        let mut hosts: BTreeMap<u32, Candidate> = place::empty_hosts(state);
        for container in state.containers.values().filter(|container| container.is_staying() && !container.is_done) {
            if let Some(host) = hosts.get_mut(&container.node_id) {
                host.take(container.service_id, &container.claim);
            }
        }
        // A suspect host is usually back within seconds, and every host is suspect after a server restart.
        for host in hosts.values_mut().filter(|host| host.state == HostState::Suspect && !state.is_lost(host.node_id)) {
            host.state = HostState::Ready;
        }
        Room(hosts.into_values().collect())
    }

    /// Returns false if the replacement fits only once `container` has stopped. If it does not fit even then, stopping
    /// gains nothing and the old container keeps serving. Books the room that the replacement will take.
    pub(crate) fn allows_start_first(&mut self, state: &State, service: &Service, container: &Container) -> bool {
        let Ok(whole) = Whole::of(state, service, container.seat) else { return true };
        let wish = whole.wish(state, service, runtime::of(state, service), host_of_data(state, service, container));
        let chosen = place::place(&wish, &self.0).ok().map(|choice| choice.node_id);
        let node_id = chosen.unwrap_or(container.node_id);
        let Some(host) = self.0.iter_mut().find(|host| host.node_id == node_id) else { return true };
        if chosen.is_none() {
            let mut freed = host.clone();
            freed.give_back(service.id, &container.claim);
            for sidekick in sidekicks::of(state, service) {
                let beside = state.containers_of(sidekick.id).filter(|c| c.is_staying() && c.beside == container.name);
                beside.for_each(|other| freed.give_back(sidekick.id, &other.claim));
            }
            if place::lack(&wish, &freed).is_some() {
                return true;
            }
            *host = freed;
        }
        host.take(service.id, &whole.claim);
        chosen.is_some()
    }
}

/// The hosts that the replacements will most likely run on. The scheduler decides again when it places them.
pub(crate) fn destinations(state: &State, service: &Service, batch: &[Replacement]) -> Vec<u32> {
    let mut hosts = place::hosts(state);
    let runtime = runtime::of(state, service);
    for one in batch.iter().filter(|one| matches!(one.method, Method::StopFirst | Method::Keep)) {
        if let Some(host) = hosts.iter_mut().find(|host| host.node_id == one.container.node_id) {
            host.give_back(service.id, &one.container.claim);
            host.occupy(&one.container.claim);
        }
    }
    let destination = |Replacement { container, method }: &Replacement| {
        let whole = Whole::of(state, service, container.seat).ok()?;
        let wish =
            whole.wish(state, service, runtime, container.pinned_node.max(host_of_data(state, service, container)));
        let suits = |host: &Candidate| host.node_id == container.node_id && place::lack_of_kind(&wish, host).is_none();
        let own = hosts.iter().any(suits).then_some(container.node_id);
        if own.is_some() && (*method == Method::InPlace || service.sidekick_of != 0) {
            return own;
        }
        let Ok(choice) = place::place(&wish, &hosts) else { return own };
        hosts.iter_mut().find(|host| host.node_id == choice.node_id)?.take(service.id, &whole.claim);
        Some(choice.node_id)
    };
    batch.iter().filter_map(destination).collect()
}
