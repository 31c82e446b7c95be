//! A host for every container that has none, or whose host is lost.
//!
//! A container of a lost host moves only when there is a place for it; until then its record stays where it was, so
//! that nothing is stopped should the host come back first. What it leaves behind there is remembered
//! ([`crate::state::Leftover`]): its address is nobody else's until the host has said that it is gone.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::Health;
use remuda_api::spec::RuntimeKind;

use crate::network::addresses::{Used, reserve_for_rescue};
use crate::network::heir;
use crate::placement::place::{self, Candidate, Shortlist, Wish};
use crate::placement::runtime;
use crate::placement::whole::Whole;
use crate::replicas::select::{number, scoped};
use crate::replicas::{depends, numbers, single};
use crate::state::{Claim, Container, Decided, Service, State, Verdict, replica_name};
use crate::volumes::operations::hold;
use crate::volumes::unnamed::siblings;
use crate::volumes::{self, handover, seats};

/// What may still be given away.
struct Room {
    /// By id.
    hosts: Vec<Candidate>,
    shortlist: Shortlist,
    used: Used,
    /// By service id: all that are placed now run under the same.
    runtimes: BTreeMap<u32, RuntimeKind>,
}

pub(crate) fn place_pending(state: &mut State, now_ms: u64) {
    // Who wants to be beside another one may have been asked first.
    loop {
        let pending = waiting(state).into_iter().cloned().collect();
        if !(place_round(state, pending, now_ms) && waits_for_company(state)) {
            return;
        }
    }
}

/// Tries to place the containers of one service, and of its sidekicks, that have no host.
pub(crate) fn place_service(state: &mut State, service: &Service, now_ms: u64) {
    let ids = crate::replicas::sidekicks::of(state, service).map(|sidekick| sidekick.id).chain([service.id]);
    let pending = ids.flat_map(|id| state.containers_of(id)).filter(|one| one.node_id == 0 && needs_host(state, one));
    let pending = pending.cloned().collect();
    place_round(state, pending, now_ms);
}

/// A container has no place and its service a rule about the hosts of others.
fn waits_for_company(state: &State) -> bool {
    let has_rules = |service: &Arc<Service>| !service.spec.placement.affinities.is_empty();
    waiting(state).iter().any(|container| state.services.get(&container.service_id).is_some_and(has_rules))
}

fn waiting(state: &State) -> Vec<&Arc<Container>> {
    let mut lost = state.live.iter().filter(|(_, live)| live.is_lost);
    let is_any_stranded = lost.any(|(id, _)| state.census().hosts.contains(id));
    scoped(state, |_, _| is_any_stranded, |container| needs_host(state, container))
}

/// Asks once for each that has no place; whether any got one.
fn place_round(state: &mut State, mut pending: Vec<Arc<Container>>, now_ms: u64) -> bool {
    let mut is_any_placed = false;
    if pending.is_empty() {
        return false;
    }
    // Who stands beside another one comes right after it, while there is the room that was found for both.
    let order = |container: &Container| {
        let first = state.containers.get(&container.beside).map_or(container, |primary| primary);
        (first.created_ms, first.service_id, number(first), !container.beside.is_empty(), container.name.clone())
    };
    pending.sort_by_cached_key(|container| order(container));
    let mut room = Room {
        hosts: place::hosts(state),
        shortlist: Shortlist::default(),
        used: Used::of(state, now_ms),
        runtimes: BTreeMap::new(),
    };
    // What refused one container of a service refuses the next one.
    let mut refused: BTreeMap<u32, String> = BTreeMap::new();
    for container in pending {
        let Some(service) = state.services.get(&container.service_id).cloned() else { continue };
        let service = service.as_made_now();
        let is_alike = is_like_others(&container) && !handover::depends_on_data(state, &service, &container);
        let outcome = match refused.get(&service.id) {
            Some(why) if is_alike => Err(why.clone()),
            _ => place_one(state, &mut room, &service, &container, now_ms),
        };
        is_any_placed |= outcome.is_ok();
        if let Err(why) = outcome {
            if container.pending_reason != why {
                state.edit_container(&container.name, |c| {
                    c.pending_reason.clone_from(&why);
                    c.was_held |= hold::is_reason(&why);
                });
            }
            // A host that still has a container of this name refuses this one only, and an address is one's own.
            let is_its_own = || room.hosts.iter().any(|host| host.leftovers.contains(replica_name(&container.name)));
            if is_alike && !is_its_own() && numbers::is_free(state, &service, &container).is_ok() {
                refused.insert(service.id, why);
            }
        }
    }
    is_any_placed
}

/// It may have any place that another one of its service may have.
fn is_like_others(container: &Container) -> bool {
    container.pinned_node == 0 && container.seat == 0 && container.heir_of.is_none() && container.beside.is_empty()
}

/// Where the container is that this one stands beside; 0 = it stands alone.
fn host_of_primary(state: &State, container: &Container) -> Result<u32, String> {
    if container.beside.is_empty() {
        return Ok(0);
    }
    let node_id = state.containers.get(&container.beside).map_or(0, |primary| primary.node_id);
    let is_there = node_id != 0 && !state.is_lost(node_id);
    if is_there {
        Ok(node_id)
    } else {
        Err(format!("waiting for its primary container {} to be scheduled", replica_name(&container.beside)))
    }
}

/// It has none, or may leave the one it has: a container of one certain host waits for that host.
fn needs_host(state: &State, container: &Container) -> bool {
    let is_stranded = container.pinned_node == 0 && state.is_lost(container.node_id);
    container.is_staying() && !container.is_done && (container.node_id == 0 || is_stranded)
}

fn place_one(
    state: &mut State,
    room: &mut Room,
    service: &Service,
    container: &Container,
    now_ms: u64,
) -> Result<(), String> {
    hold::require_released(state, service, container.seat)?;
    if !service.released
        && let Some(why) = depends::waits_for(state, service)
    {
        return Err(why);
    }
    if let Some((other, what)) = not_for_two(state, service) {
        return Err(format!("waiting for {other} to stop, because both would {what}"));
    }
    volumes::writers::require_released(state, service, container.seat)?;
    single::has_room(state, service.id, now_ms)?;
    seats::is_free(state, service, container)?;
    numbers::is_free(state, service, container)?;
    let runs_pre_start = crate::replicas::pre_start::is_first(state, service, container)?;
    let claim = Claim::of(&service.spec);
    let host_of_primary = host_of_primary(state, container)?;
    let whole = Whole::of(state, service, container.seat)?;
    let runtime = *room.runtimes.entry(service.id).or_insert_with(|| runtime::of(state, service));
    let kept = heir::address(state, service, container)?;
    let wish = Wish {
        name: replica_name(&container.name),
        toward: container.toward,
        ..whole.wish(state, service, runtime, container.pinned_node.max(host_of_primary))
    };
    let place::Choice { node_id, decision } =
        handover::choose_host(state, (service, container), &wish, (&room.hosts, &mut room.shortlist), now_ms)?;
    let (endpoint_id, ip) = room.used.address(state, node_id, service.spec.network_mode, kept)?;
    if let Ok(at) = room.hosts.binary_search_by_key(&node_id, |host| host.node_id) {
        room.hosts[at].take(service.id, &claim);
        room.hosts[at].name_ports(&claim, &container.name);
        room.shortlist.note_change(at);
    }
    handover::record_left_behind(state, service, container, node_id, now_ms);
    siblings::record_placement(state, service, container, node_id, now_ms);
    if container.node_id != 0 {
        leave_behind(state, container, node_id, now_ms);
    }
    volumes::settle(state, service, container.seat, node_id);
    let trial = crate::rollouts::trial::for_new(state, service, node_id);
    state.edit_container(&container.name, |c| {
        (c.node_id, c.endpoint_id, c.ip, c.claim, c.runtime) = (node_id, endpoint_id, ip, claim, runtime);
        c.decision = Some(Arc::new(Decided { at_ms: now_ms, decision }));
        c.pending_reason.clear();
        c.is_waiting = !service.spec.depends_on.is_empty();
        (c.heir_of, c.toward, c.was_held, c.runs_pre_start) = (None, 0, false, runs_pre_start);
        c.recreate_from(service, trial);
        if container.node_id != 0 {
            (c.status, c.failing) = (None, None);
            c.verdict = Verdict { health: Health::Initializing, since_ms: now_ms, ..Verdict::default() };
        }
    });
    Ok(())
}

/// A leaving container that may still run the same job, or write to the data of a service with one replica, and which of the two.
fn not_for_two(state: &State, service: &Service) -> Option<(String, &'static str)> {
    let mut mounts = service.spec.engine.mounts.iter().filter(|mount| !service.spec.is_read_only_socket(mount));
    let has_data = mounts.any(|mount| mount.kind != "tmpfs" && !mount.read_only);
    let what = match service.spec.job {
        true => "run the same job",
        false if has_data && !service.is_global() && service.scale <= 1 => "write to the same data",
        false => return None,
    };
    // One that has not been reported as running may be starting.
    let is_leaving = |other: &&Arc<Container>| !other.is_wanted() && volumes::writers::may_run(state, other);
    state.containers_of(service.id).find(is_leaving).map(|other| (state.public_name(other).into_owned(), what))
}

/// Remembers what is still on the lost host, and says that the container moved.
fn leave_behind(state: &mut State, container: &Container, to: u32, now_ms: u64) {
    let leftover = single::leftover(state, container);
    state.add_to_history(container, now_ms);
    reserve_for_rescue(state, container, now_ms);
    let name_of = |state: &State, id| state.nodes.get(&id).map(|node| node.name.clone()).unwrap_or_default();
    let (from, to) = (name_of(state, container.node_id), name_of(state, to));
    if let Some(node) = state.nodes.get_mut(&container.node_id) {
        Arc::make_mut(node).leftovers.push(leftover);
    }
    state.record(
        now_ms,
        EventKind::ContainerMoved,
        container.name.clone(),
        format!("rescheduled from lost host {from} to {to}"),
    );
}
