//! Anonymous volumes, which belong to a replica on one host.
//!
//! Agents hand these volumes from one container to the next and report them, because only a host knows an image's
//! `VOLUME`. The server keeps a replica on that host where it can, and retires the volumes that it has left behind.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::link::{AnonymousVolume, KeptVolumes};
use remuda_api::names;
use remuda_api::resource::Availability;

use super::copies as volume_copies;
use crate::placement::place::{self, Candidate, Wish};
use crate::replicas::sidekicks;
use crate::state::{Container, DataLocation, Node, Service, State, replica_name};

/// The volumes that a host reports for the replicas whose names start with `prefix`.
fn with_prefix<'a>(node: &'a Node, prefix: &str) -> &'a [AnonymousVolume] {
    let all = &node.facts.anonymous_volumes;
    let rest = &all[all.partition_point(|volume| volume.replica.as_str() < prefix)..];
    &rest[..rest.partition_point(|volume| volume.replica.starts_with(prefix))]
}

/// The volumes that a host reports for the replica that `container` names.
pub fn of_replica<'a>(state: &'a State, node_id: u32, container: &'a str) -> impl Iterator<Item = &'a AnonymousVolume> {
    let replica = replica_name(container);
    let near = state.nodes.get(&node_id).into_iter().flat_map(move |node| with_prefix(node, replica));
    near.filter(move |volume| volume.replica == replica)
}

/// The hosts of a replica's containers, or else that of its last one. Empty if it has never been scheduled.
fn hosts_of(state: &State, replica: &str) -> Vec<u32> {
    let placed = state.containers_of_replica(replica).filter(|one| one.is_wanted() && one.node_id != 0);
    let hosts: Vec<u32> = placed.map(|container| container.node_id).collect();
    let last = || state.histories.get(replica)?.containers.last().map(|past| past.node_id);
    if hosts.is_empty() { last().into_iter().collect() } else { hosts }
}

/// Whether a host has the newest data of a replica.
fn is_current(state: &State, node_id: u32, replica: &str) -> bool {
    let hosts = hosts_of(state, replica);
    hosts.is_empty() || hosts.contains(&node_id)
}

/// The replica number, if `replica` belongs to the service whose container names start with `prefix`.
pub fn number(replica: &str, prefix: &str) -> Option<u32> {
    replica.strip_prefix(prefix)?.parse().ok()
}

/// The volumes of a service with their hosts. While it has containers, only their hosts are searched.
pub fn of_service<'a>(state: &'a State, service: &Service) -> Vec<(&'a Node, &'a AnonymousVolume)> {
    let placed = state.containers_of(service.id).filter(|container| container.is_wanted() && container.node_id != 0);
    let mut hosts: BTreeSet<u32> = placed.map(|container| container.node_id).collect();
    if hosts.is_empty() {
        hosts.extend(state.nodes.values().filter(|node| !node.facts.anonymous_volumes.is_empty()).map(|node| node.id));
    }
    let prefix = service.container_prefix();
    let mut found = Vec::new();
    for node in hosts.iter().filter_map(|id| state.nodes.get(id)) {
        let own = with_prefix(node, &prefix).iter().filter(|volume| number(&volume.replica, &prefix).is_some());
        found.extend(own.filter(|volume| is_current(state, node.id, &volume.replica)).map(|volume| (&**node, volume)));
    }
    found
}

/// The container paths at which a service has anonymous volumes.
pub fn targets(state: &State, service: &Service) -> Vec<String> {
    let used = of_service(state, service).into_iter().filter(|(_, volume)| !volume.is_unused);
    used.map(|(_, volume)| volume.target.clone()).collect::<BTreeSet<_>>().into_iter().collect()
}

/// The host on which the replica of `container`, or a sidekick beside it, has anonymous volumes.
pub fn home(state: &State, service: &Service, container: &Container) -> Option<u32> {
    let beside =
        sidekicks::of(state, service).map(|one| names::container_name(&one.stack, &one.name, container.replica()));
    let group: Vec<String> = beside.chain([container.name.clone()]).collect();
    let has_volumes = |id: &u32| group.iter().any(|name| of_replica(state, *id, name).next().is_some());
    match hosts_of(state, replica_name(&container.name)) {
        hosts if hosts.is_empty() => {
            let holders = state.nodes.values().filter(|node| !node.facts.anonymous_volumes.is_empty());
            holders.map(|node| node.id).find(has_volumes)
        }
        hosts => hosts.into_iter().find(has_volumes),
    }
}

/// A replica's home as a candidate for its next container. None if the replica has to leave, whatever room there is.
pub fn as_candidate(state: &State, wish: &Wish, home: &Candidate) -> Option<Candidate> {
    let is_open = !state.is_lost(home.node_id) && home.availability != Availability::Drain;
    let is_allowed = [0, home.node_id].contains(&wish.pinned_node) && place::lack_of_kind(wish, home).is_none();
    // A paused host takes no additional containers, but this one only takes the place of another.
    (is_open && is_allowed).then(|| Candidate {
        availability: Availability::Active,
        has_tunnel_fault: false,
        is_disk_full: false,
        ..home.clone()
    })
}

/// Which volumes a host has to protect, and which it has to retire. None until it has reported them.
pub fn kept_on(state: &State, node_id: u32) -> Option<KeptVolumes> {
    let facts = &state.nodes.get(&node_id)?.facts;
    let named = facts.volumes.as_ref()?.volumes.iter().filter(|found| volume_copies::is_kept(state, node_id, found));
    let is_needed = |volume: &AnonymousVolume| {
        let mut recorded = state.replica_data.get(&volume.replica).into_iter().flat_map(|data| &data.locations);
        has_service(state, &volume.replica)
            && is_current(state, node_id, &volume.replica)
            && !recorded.any(|one| one.is_retired && one.node_id == node_id && one.source == volume.name)
    };
    let retired = facts.anonymous_volumes.iter().filter(|volume| knows_all_services(state) && !is_needed(volume));
    Some(KeptVolumes {
        named: named.map(|found| found.name.clone()).collect(),
        retired: retired.map(|volume| volume.name.clone()).collect(),
    })
}

/// Lets a replica take over volumes on this host that were retired when an earlier service of its name was removed.
pub fn allow_adoption(state: &mut State, node_id: u32, replica: &str) {
    let is_barred = |location: &DataLocation| location.is_retired && location.node_id == node_id;
    if let Some(data) = state.replica_data.get_mut(replica).filter(|data| data.locations.iter().any(is_barred)) {
        let locations = Arc::make_mut(data).locations.iter_mut();
        locations.filter(|location| is_barred(location)).for_each(|location| location.is_retired = false);
    }
}

/// After a restore, a host that has not been resynced may still bring the record of a service.
pub(super) fn knows_all_services(state: &State) -> bool {
    !state.restore.is_waiting && state.restore.awaited.is_empty()
}

/// Whether a replica has or will get anonymous volumes, even if no host reports one at present.
pub(super) fn is_expected(state: &State, service: &Service, container: &Container) -> bool {
    let mut recorded =
        state.replica_data.get(replica_name(&container.name)).into_iter().flat_map(|data| &data.locations);
    service.spec.engine.mounts.iter().any(Mount::is_anonymous) || recorded.any(|location| !location.is_bind())
}

/// Whether a replica belongs to a service that is not being removed.
pub fn has_service(state: &State, replica: &str) -> bool {
    let of_container = state.containers_of_replica(replica).next().map(|container| container.service_id);
    match of_container.or_else(|| Some(state.histories.get(replica)?.service_id)) {
        Some(id) => state.services.get(&id).is_some_and(|service| !service.removing),
        // The history can be missing after a restore.
        None => state.services.values().any(|one| !one.removing && number(replica, &one.container_prefix()).is_some()),
    }
}
