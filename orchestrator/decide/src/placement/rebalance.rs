//! Containers that go elsewhere so that hosts that came get their share: which, and how it begins.
//!
//! A container that moves serves until another one does in its place ([`crate::reconcile`]); where none does in time, it
//! stays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::event::EventKind;
use remuda_api::placement::{Beside, Move};
use remuda_api::resource::{Availability, HostState};
use remuda_api::spec::RestartPolicy;

use crate::placement::place::{self, Piece, Reach, Wish};
use crate::placement::runtime;
use crate::state::{Claim, Container, Phase, Service, State};
use crate::volumes;

/// What would move, in order. Who would have to stop first, or is where others want it to be, stays.
pub fn plan(state: &State) -> Vec<Move> {
    let services: BTreeMap<u32, (&Service, Claim)> = state
        .services
        .values()
        .filter(|held| may_move(state, held))
        .map(|held| (held.id, (&**held, Claim::of(&held.spec))))
        .collect();
    let wishes: BTreeMap<u32, Wish> =
        services.iter().map(|(id, (service, claim))| (*id, wish(state, service, claim))).collect();
    let named = named(state);
    let is_free = |container: &&Arc<Container>| is_settled(state, container) && !named.contains(&container.name);
    let movable: Vec<(&Arc<Container>, &Wish)> = state
        .containers
        .values()
        .filter(is_free)
        .filter_map(|held| Some((held, wishes.get(&held.service_id)?)))
        .collect();
    let pieces: Vec<Piece> =
        movable.iter().map(|(held, wish)| Piece { wish: (*wish).clone(), node_id: held.node_id }).collect();
    let host = |id: u32| state.nodes.get(&id).map(|node| node.name.clone()).unwrap_or_default();
    let told = |step: place::Move| {
        let container = movable[step.piece].0;
        Move {
            container: state.public_name(container).into_owned(),
            stack: container.stack.clone(),
            service: container.service.clone(),
            from: host(container.node_id),
            to: host(step.to),
        }
    };
    place::rebalance(&pieces, hosts(state)).into_iter().map(told).collect()
}

/// Lets those of `moves` begin that still can; answers them.
pub fn begin(state: &mut State, moves: Vec<Move>, now_ms: u64) -> Vec<Move> {
    moves.into_iter().filter(|step| begin_one(state, step, now_ms).is_some()).collect()
}

fn begin_one(state: &mut State, step: &Move, now_ms: u64) -> Option<()> {
    let to = state.node_by_name(&step.to)?.id;
    let container = state.container_named(&step.container).filter(|held| is_settled(state, held))?.clone();
    let is_there = state.nodes.get(&container.node_id).is_some_and(|node| node.name == step.from);
    let service = state.services.get(&container.service_id).filter(|_| is_there)?.clone();
    state.edit_container(&container.name, |held| held.toward = to);
    let successor = crate::replicas::numbers::create(state, &service, 0, container.replica(), now_ms);
    state.edit_container(&successor, |held| held.toward = to);
    let message = format!("moving from {} to {}", step.from, step.to);
    state.record(now_ms, EventKind::ContainerRebalanced, step.container.clone(), message);
    Some(())
}

/// Every host with all that is placed on it; who is on the way out only takes room.
fn hosts(state: &State) -> Vec<place::Candidate> {
    let mut hosts = place::hosts(state);
    let moving = state.containers.values().filter(|held| held.is_wanted() && !held.is_staying());
    for container in moving {
        if let Some(host) = hosts.iter_mut().find(|host| host.node_id == container.node_id) {
            host.see_off(container.service_id);
        }
    }
    hosts
}

/// It serves, runs what its service says, and nothing else is about to happen to it.
fn is_settled(state: &State, container: &Container) -> bool {
    let node = state.nodes.get(&container.node_id);
    let is_open = node.is_some_and(|node| node.availability == Availability::Active)
        && state.host_state(container.node_id) == HostState::Ready;
    let is_current = state.services.get(&container.service_id).is_some_and(|service| container.is_current(service));
    let is_free = container.pinned_node == 0 && container.toward == 0;
    let has_data = volumes::anonymous::of_replica(state, container.node_id, &container.name).next().is_some();
    is_open && is_current && is_free && !has_data && container.is_staying() && container.is_serving()
}

/// Its containers belong nowhere in particular, and one can begin before another one ends.
fn may_move(state: &State, service: &Service) -> bool {
    let is_free = || matches!(volumes::pin(state, service, 0), Ok(None)) && !volumes::has_seats(state, service);
    // Two would write to it at one time, or the other host has something else there.
    let holds = |mount: &Mount| match mount.kind.as_str() {
        "tmpfs" | "image" => false,
        "bind" => !service.spec.is_read_only_socket(mount),
        "volume" if !mount.source.is_empty() => !mount.read_only && service.scale <= 1,
        _ => true,
    };
    let spec = &service.spec;
    let is_replaceable = spec.restart == RestartPolicy::Always && !spec.retain_ip && spec.has_containers();
    let is_at_rest = service.is_active() && matches!(service.rollout.phase, Phase::Settled | Phase::Upgraded);
    // Both would have to find room at one time.
    let is_alone = service.sidekick_of == 0 && spec.sidekicks.is_empty();
    is_at_rest
        && is_alone
        && is_replaceable
        && !service.is_global()
        && !spec.engine.mounts.iter().any(holds)
        && is_free()
}

fn wish<'a>(state: &State, service: &'a Service, claim: &'a Claim) -> Wish<'a> {
    let rules = place::rules(state, service);
    Wish { rules, ..place::wish(state, service, runtime::of(state, service), claim, 0) }
}

/// Containers that rules of services name: others were placed by where these are.
fn named(state: &State) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for service in state.services.values().filter(|service| !service.spec.placement.affinities.is_empty()) {
        for rule in place::rules(state, service) {
            if let Beside::Container { name } = &rule.affinity.to {
                names.extend(state.container_named(name).map(|held| held.name.clone()));
            }
            if let Reach::Services(ids) = &rule.reach {
                let theirs = state.containers.values().filter(|held| ids.contains(&held.service_id));
                names.extend(theirs.map(|held| held.name.clone()));
            }
        }
    }
    names
}
