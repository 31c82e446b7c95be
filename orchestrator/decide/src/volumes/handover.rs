//! Chooses the host of a new container with regard to its replica's data, and passes that data on one writer at a time.

use std::borrow::Cow;

use remuda_api::event::EventKind;
use remuda_api::link::RETIRED_VOLUME_DAYS;
use remuda_api::resource::{Availability, HostState};

use crate::placement::place::{self, Candidate, Choice, Shortlist, Wish};
use crate::replicas::leave::leave;
use crate::state::{Container, Service, State, replica_name};
use crate::volumes::unnamed::hosts::Needs;
use crate::volumes::unnamed::siblings::SiblingData;
use crate::volumes::{anonymous, copies, operations, writers};

/// Requires a host with the replica's bind sources, prefers the one with its anonymous volumes, and avoids hosts with
/// abandoned data. Stops a predecessor that would otherwise write beside the new container.
///
/// # Errors
///
/// The text is the reason why the container is pending.
pub(crate) fn choose_host(
    state: &mut State,
    (service, container): (&Service, &Container),
    wish: &Wish,
    (hosts, shortlist): (&[Candidate], &mut Shortlist),
    now_ms: u64,
) -> Result<Choice, String> {
    let abandoned = copies::abandoned_hosts(state, service, container.seat);
    let mut hosts = Cow::Borrowed(hosts);
    if !abandoned.is_empty() {
        hosts.to_mut().retain(|host| abandoned.iter().all(|(id, _)| *id != host.node_id));
    }
    reopen_required_host(state, container, wish, &mut hosts);
    let bind_source = limit_to_bind_sources(state, (service, container), wish, &mut hosts)?;
    let home = anonymous::home(state, service, container).and_then(|id| hosts.iter().find(|host| host.node_id == id));
    if let Some(home) = home.and_then(|home| anonymous::as_candidate(state, wish, home)) {
        if home.state != HostState::Ready {
            return Err(format!("its anonymous volumes are on {}, which is not ready", home.name));
        }
        hand_over(state, service, container, home.node_id, now_ms)?;
        if let Ok(choice) = place::place(wish, &[home]) {
            return Ok(choice);
        }
    }
    let choice = match hosts {
        Cow::Borrowed(all) => shortlist.place(wish, all),
        Cow::Owned(ref some) => place::place(wish, some),
    };
    debug_assert_eq!(choice, place::place(wish, &hosts));
    let choice = choice.or_else(|why| on_full_host(state, (service, container), wish, &hosts).ok_or(why));
    let choice = choice.map_err(|why| match abandoned.first() {
        Some((_, avoided)) if hosts.is_empty() || wish.data.is_some() => avoided.clone(),
        Some((_, avoided)) => format!("{why}; {avoided}"),
        None => bind_source.map_or(why.clone(), |location| format!("{location}; {why}")),
    })?;
    // A replica that is being moved has anonymous volumes on a second host.
    if anonymous::of_replica(state, choice.node_id, &container.name).next().is_some() {
        hand_over(state, service, container, choice.node_id, now_ms)?;
    } else if anonymous::is_expected(state, service, container) && !service.spec.may_overlap {
        // An agent passes on no volume while any container of the replica runs, even one whose own volume is retired.
        // An update of the new container would lose its data.
        let is_stopping = |old: &Container| old.node_id == choice.node_id && !old.is_wanted();
        stop_predecessor(state, container, is_stopping, "release its anonymous volumes", now_ms)?;
    }
    // A host that was lost may still run a service that has since been renamed.
    let node = state.nodes.get(&choice.node_id);
    if let Some((old, data)) = node.and_then(|node| writers::left_writer(state, node, service, container.seat)) {
        return Err(format!("waiting for {old} to stop, because both would write to {data}"));
    }
    // Earlier releases did not record the mounts of such containers.
    let mut leftovers =
        wish.data.iter().filter_map(|pin| state.nodes.get(&pin.node_id)).flat_map(|node| &node.leftovers);
    if let Some(old) =
        leftovers.find(|old| old.service_id == 0 && !anonymous::has_service(state, replica_name(&old.name)))
    {
        return Err(format!("waiting for {} to stop, because it may write to the same volume", old.name));
    }
    // A move overlaps by default, also on a volume that both hosts reach. Only `start-first` asks for that.
    let is_moving = |old: &Container| writers::is_sole_writer(service) && old.is_wanted() && !old.is_superseded;
    stop_predecessor(state, container, is_moving, "release its volumes", now_ms)?;
    Ok(choice)
}

/// Whether its data can give a container other hosts, or another reason to wait, than the rest of its service.
pub(crate) fn depends_on_data(state: &State, service: &Service, container: &Container) -> bool {
    let has_predecessor = state.containers_of_replica(&container.name).any(|old| old.node_id != 0);
    (has_predecessor && anonymous::is_expected(state, service, container))
        || anonymous::home(state, service, container).is_some()
        || Needs::of(state, service, container).is_some()
        || SiblingData::of(state, service, container).is_some()
}

/// Removes the hosts that lack the container's bind sources. Returns where that data is, if it limits the choice.
fn limit_to_bind_sources(
    state: &State,
    (service, container): (&Service, &Container),
    requirements: &Wish,
    hosts: &mut Cow<[Candidate]>,
) -> Result<Option<String>, String> {
    let mut location = None;
    if let Some(needs) = Needs::of(state, service, container).filter(|needs| !needs.is_met_by_volume(requirements)) {
        *hosts = Cow::Owned(needs.candidates(requirements, hosts)?);
        location = Some(needs.location());
    }
    if let Some(data) = SiblingData::of(state, service, container) {
        let allowed = data.candidates(requirements, hosts)?;
        if allowed.len() < hosts.len() {
            *hosts = Cow::Owned(allowed);
            location = location.or_else(|| Some(data.location()));
        }
    }
    Ok(location)
}

/// Makes a paused or drained host the only candidate, if the container belongs there and may return to it.
fn reopen_required_host(state: &State, container: &Container, wish: &Wish, hosts: &mut Cow<[Candidate]>) {
    // A sidekick belongs to its primary's replica, so it may be placed on a paused host.
    let pinned = hosts.iter().filter(|_| !container.beside.is_empty()).find(|host| host.node_id == wish.pinned_node);
    if let Some(paused) = pinned.filter(|host| host.availability == Availability::Pause) {
        *hosts = Cow::Owned(vec![Candidate { availability: Availability::Active, ..paused.clone() }]);
    }
    let needed = wish.data.as_ref().map_or(wish.pinned_node, |pin| pin.node_id);
    let closed = hosts.iter().find(|host| host.node_id == needed && host.availability != Availability::Active);
    if let Some(host) = closed.filter(|host| operations::may_return(state, container, host.node_id)) {
        *hosts = Cow::Owned(vec![Candidate { availability: Availability::Active, ..host.clone() }]);
    }
}

/// As a last resort, a replica returns to its previous host although a disk is full there. Otherwise an update or a wake
/// would take down a service that still works.
fn on_full_host(
    state: &State,
    (service, container): (&Service, &Container),
    request: &Wish,
    hosts: &[Candidate],
) -> Option<Choice> {
    let history = state.histories.get(replica_name(&container.name)).filter(|one| one.service_id == service.id);
    let placed = state.containers_of_replica(&container.name).map(|old| old.node_id).find(|id| *id != 0);
    let previous = placed.or_else(|| Some(history?.containers.last()?.node_id))?;
    let host = hosts.iter().find(|host| host.node_id == previous && host.is_disk_full)?;
    place::place(request, &[Candidate { is_disk_full: false, ..host.clone() }]).ok()
}

/// Fails while another container of the replica may use its anonymous volumes on this host.
fn hand_over(
    state: &mut State,
    service: &Service,
    container: &Container,
    host: u32,
    now_ms: u64,
) -> Result<(), String> {
    let is_in_the_way = |old: &Container| old.node_id == host && !service.spec.may_overlap;
    stop_predecessor(state, container, is_in_the_way, "hand over its anonymous volumes", now_ms)
}

/// Fails while a chosen container of the same replica may run, and starts its removal.
fn stop_predecessor(
    state: &mut State,
    container: &Container,
    is_chosen: impl Fn(&Container) -> bool,
    purpose: &str,
    now_ms: u64,
) -> Result<(), String> {
    let is_other = |old: &Container| old.name != container.name && writers::may_run(state, old) && is_chosen(old);
    let Some(old) = state.containers_of_replica(&container.name).find(|old| is_other(old)).cloned() else {
        return Ok(());
    };
    if old.is_wanted() {
        leave(state, &old.name, now_ms);
    }
    Err(format!("waiting for {} to stop and {purpose}", state.public_name(&old)))
}

/// Records an event for each anonymous volume that a container will not have on the host `node_id`.
pub(crate) fn record_left_behind(
    state: &mut State,
    service: &Service,
    container: &Container,
    node_id: u32,
    now_ms: u64,
) {
    let home = anonymous::home(state, service, container).filter(|home| *home != node_id);
    let Some(home) = home.and_then(|id| state.nodes.get(&id)) else { return };
    let left = anonymous::of_replica(state, home.id, &container.name).map(|volume| {
        format!(
            "starts on another host without its anonymous volume at {}; {} keeps the data for at least \
             {RETIRED_VOLUME_DAYS} days, in the Docker volume {}",
            volume.target, home.name, volume.name
        )
    });
    for message in left.collect::<Vec<_>>() {
        state.record(now_ms, EventKind::ContainerMoved, container.name.clone(), message);
    }
}

/// Whether the containers that an upgrade kept can run beside their replacements during a rollback.
pub(crate) fn may_overlap(state: &State, service: &Service) -> bool {
    let is_single = !service.is_global() && service.scale <= 1 && !writers::local_data(state, service).is_empty();
    !is_single && !writers::is_sole_writer(service) && anonymous::of_service(state, service).is_empty()
}

/// The numbers of the replicas that had anonymous volumes when a service was stopped. Scaling can leave gaps in them.
pub(crate) fn stopped_numbers(state: &State, service: &Service) -> Vec<u32> {
    if state.containers_of(service.id).any(|container| container.is_wanted()) {
        return Vec::new();
    }
    let prefix = service.container_prefix();
    let with_end = anonymous::of_service(state, service).into_iter().filter_map(|(_, volume)| {
        let ended_ms = state.histories.get(&volume.replica)?.containers.last()?.ended_ms;
        Some((std::cmp::Reverse(ended_ms), anonymous::number(&volume.replica, &prefix)?))
    });
    with_end.collect::<std::collections::BTreeSet<_>>().into_iter().map(|(_, number)| number).collect()
}
