//! Predicts the result of a drain by running it on a copy of the state.
//!
//! The real reconciler makes every decision. Only the agents are simulated: a replacement becomes healthy and a
//! container that has to stop is gone, each one round later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::link::ContainerStatus;
use remuda_api::resource::{Availability, DrainAction, DrainPlan, DrainedContainer, Health, MoveVolumes};

use crate::replicas::leave::leave;
use crate::state::{Container, Stage, State, Verdict, replica_name};
use crate::volumes;
use crate::volumes::operations::evacuate;

/// Replicas that take turns need about three rounds each, and a host runs at most a few hundred containers.
const ROUNDS_MAX: usize = 2_000;

/// What draining this host would do. `reconcile` is the control plane's reconciler.
pub fn plan(state: &State, node_id: u32, now_ms: u64, reconcile: impl Fn(&mut State, u64)) -> DrainPlan {
    plan_with_volumes(state, node_id, None, now_ms, reconcile)
}

/// The same for a drain that also moves the host's volumes, if `moves` is set.
pub fn plan_with_volumes(
    state: &State,
    node_id: u32,
    moves: Option<MoveVolumes>,
    now_ms: u64,
    reconcile: impl Fn(&mut State, u64),
) -> DrainPlan {
    let mut here: Vec<&Arc<Container>> = state.containers.values().filter(|c| is_to_leave(c, node_id)).collect();
    here.sort_by_key(|container| (&container.stack, &container.service, container.replica()));
    let services: BTreeSet<u32> = here.iter().map(|container| container.service_id).collect();
    let mut copy = state.clone();
    if let Some(node) = copy.nodes.get_mut(&node_id) {
        Arc::make_mut(node).availability = Availability::Drain;
    }
    copy.live.values_mut().for_each(|live| live.generation = u64::MAX);
    let mut unserved = BTreeSet::new();
    let mut settle = |copy: &mut State| {
        let mut was_idle = false;
        for _ in 0..ROUNDS_MAX {
            copy.revision += 1;
            reconcile(copy, now_ms);
            unserved.extend(services.iter().filter(|id| !is_served(copy, **id)));
            let is_idle = !run_agents(state, copy, &services);
            // A real drain stops what is left when its replacement times out.
            if is_idle && was_idle && !stop_remaining(copy, node_id, now_ms) {
                break;
            }
            was_idle = is_idle;
        }
    };
    let volumes = evacuate::predict(&mut copy, node_id, moves, now_ms, &mut settle);
    // A job does not serve clients, so it has no outage.
    let was_served = |id: &&u32| is_served(state, **id) && state.services.get(*id).is_some_and(|held| !held.spec.job);
    let (interrupted, down): (Vec<u32>, Vec<u32>) =
        unserved.iter().filter(was_served).copied().partition(|id| is_served(&copy, *id));
    let paths = |ids: Vec<u32>| {
        let paths: BTreeSet<String> = ids.iter().filter_map(|id| Some(state.services.get(id)?.path())).collect();
        paths.into_iter().collect()
    };
    let names: BTreeMap<u32, &str> = state.nodes.values().map(|node| (node.id, node.name.as_str())).collect();
    DrainPlan {
        volumes,
        host: names.get(&node_id).copied().unwrap_or_default().to_owned(),
        containers: here.into_iter().map(|container| outcome(state, &copy, container, &names)).collect(),
        down: paths(down),
        interrupted: paths(interrupted),
    }
}

fn is_to_leave(container: &Container, node_id: u32) -> bool {
    container.node_id == node_id && container.is_wanted() && !container.is_done
}

fn is_served(state: &State, service_id: u32) -> bool {
    state.containers_of(service_id).any(|container| container.is_serving() && !state.is_down(container.node_id))
}

/// Simulates one round of the agents for these services. Returns whether anything happened or is about to.
fn run_agents(real: &State, copy: &mut State, services: &BTreeSet<u32>) -> bool {
    let containers: Vec<Arc<Container>> = services.iter().flat_map(|id| copy.containers_of(*id)).cloned().collect();
    let mut is_busy = false;
    for container in containers.iter().filter(|container| container.node_id != 0) {
        // A container that has already reported keeps its condition: a drain does not heal it.
        let has_failed = real.containers.get(&container.name).is_some_and(|held| {
            held.endpoint_id == container.endpoint_id && held.status.is_some() && held.health() == Health::Unhealthy
        });
        let is_starting = container.is_told() && !container.is_done && !container.is_serving() && !has_failed;
        match container.stage {
            Stage::Draining { .. } => is_busy = true,
            Stage::Stopping if !container.is_kept => is_busy |= copy.containers.remove(&container.name).is_some(),
            Stage::Wanted if is_starting && is_new_or_starting(container) && !copy.is_down(container.node_id) => {
                copy.edit_container(&container.name, make_healthy);
                is_busy = true;
            }
            Stage::Stopping | Stage::Wanted => {}
        }
    }
    is_busy
}

fn is_new_or_starting(container: &Container) -> bool {
    container.status.as_ref().is_none_or(|status| matches!(status.state.as_str(), "pending" | "starting" | "running"))
}

fn make_healthy(container: &mut Container) {
    container.status = Some(ContainerStatus {
        name: container.name.clone(),
        state: "running".into(),
        health: "healthy".into(),
        spec_revision: container.spec_revision,
        ..ContainerStatus::default()
    });
    container.verdict = Verdict { health: Health::Healthy, since_ms: 1, was_healthy: true, ..Verdict::default() };
}

/// Returns whether the host still had a container to stop.
fn stop_remaining(copy: &mut State, node_id: u32, now_ms: u64) -> bool {
    let remaining = copy.containers.values().filter(|container| is_to_leave(container, node_id));
    let remaining = remaining.filter(|container| !evacuate::waits_for_move(copy, container, node_id));
    let names: Vec<String> = remaining.map(|container| container.name.clone()).collect();
    for name in &names {
        leave(copy, name, now_ms);
    }
    !names.is_empty()
}

fn outcome(real: &State, copy: &State, container: &Container, hosts: &BTreeMap<u32, &str>) -> DrainedContainer {
    let primary = real.containers.get(&container.beside).map_or(container, Arc::as_ref);
    let successors = copy.containers_of_replica(&container.name).filter(|other| other.is_wanted());
    let successor = successors.max_by_key(|other| other.node_id != 0).filter(|_| primary.pinned_node == 0);
    let (action, to, reason) = match successor {
        None if primary.pinned_node != 0 => (DrainAction::Stop, None, Some("its service is global".to_owned())),
        None => (DrainAction::Stop, None, Some("it is not replaced".to_owned())),
        Some(next) if next.node_id == 0 => (DrainAction::Wait, None, Some(next.pending_reason.clone())),
        Some(next) if next.node_id == container.node_id => {
            (DrainAction::Wait, None, Some("it keeps running on this host, because its volumes cannot move".to_owned()))
        }
        Some(next) => (DrainAction::Move, hosts.get(&next.node_id).map(|name| (*name).to_owned()), None),
    };
    let service = real.services.get(&container.service_id);
    let left = service.map(|service| volumes::left_behind(real, service, container.seat, action == DrainAction::Move));
    let mut left = left.unwrap_or_default();
    let moved = service.map(|service| evacuate::moved_targets(real, copy, service, container.seat)).unwrap_or_default();
    left.retain(|target| !moved.contains(target));
    let anonymous = volumes::anonymous::of_replica(real, container.node_id, &container.name);
    for volume in anonymous.filter(|volume| action == DrainAction::Move && !volume.is_unused) {
        if !left.contains(&volume.target) {
            left.push(volume.target.clone());
        }
    }
    if let Some((service, next)) = service.zip(successor) {
        left.retain(|target| volumes::unnamed::may_lack(real, (service, container), target, next.node_id));
    }
    DrainedContainer {
        name: replica_name(&container.name).to_owned(),
        stack: container.stack.clone(),
        service: container.service.clone(),
        action,
        to,
        reason,
        data_left_behind: left,
    }
}
