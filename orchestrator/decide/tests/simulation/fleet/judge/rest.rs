//! Once nothing goes wrong any more, what was declared is what is there.

use remuda_api::encryption as encryption_api;
use remuda_api::health::Strategy;
use remuda_api::resource::{Availability, Health};
use remuda_decide::encryption;
use remuda_decide::state::{Container, Phase, Service, State};

use crate::fleet::host::Host;
use crate::fleet::unit::Phase as UnitPhase;

pub fn check(state: &State, hosts: &[Host]) -> Result<(), String> {
    if let Some(container) = state.containers.values().find(|c| !c.is_wanted() && !c.is_kept) {
        return Err(format!("{} never leaves", container.name));
    }
    if let Some(node) = state.nodes.values().find(|node| !node.leftovers.is_empty()) {
        return Err(format!("{}: nobody knows what became of {:?}", node.name, node.leftovers));
    }
    if !matches!(encryption::phase(state), encryption_api::Phase::On | encryption_api::Phase::Off) {
        return Err(format!("encryption stays at {:?}", state.fleet.encryption.plan));
    }
    if remuda_decide::hosts::gossip::is_active(state) {
        return Err("the rotation of the gossip key never ends".into());
    }
    if let Some(hook) = state.access.hooks.values().find(|hook| !state.services.contains_key(&hook.service_id)) {
        return Err(format!("the hook of {} outlives its service", hook.name));
    }
    state.services.values().try_for_each(|service| one(state, service))?;
    hosts.iter().try_for_each(|host| really(state, host))
}

fn one(state: &State, service: &Service) -> Result<(), String> {
    let wanted: Vec<_> = state.containers_of(service.id).filter(|container| container.is_wanted()).collect();
    let waits = wanted.iter().any(|container| container.node_id == 0 && !container.pending_reason.is_empty());
    // Nothing is done about it on purpose: its restart policy or its health check's strategy says so.
    let is_left_alone = |container: &Container| {
        let has_given_up = container.status.as_ref().is_some_and(|status| status.reason.starts_with("gave up"));
        let is_tolerated = container.health() == Health::Unhealthy
            && service.spec.health_check.as_ref().is_some_and(|check| check.strategy != Strategy::Recreate);
        has_given_up || is_tolerated
    };
    // `start-first` stops no serving container while the service lacks one.
    let has_failed_later =
        |c: &Container| c.is_staying() && is_left_alone(c) && service.rollout.settled.contains(&c.name);
    let stands_in = wanted.iter().any(|container| container.is_superseded && container.is_serving())
        && wanted.iter().any(|container| has_failed_later(container))
        && wanted.iter().filter(|c| c.is_serving() || c.is_done).count() <= service.wanted() as usize;
    let name = &service.name;
    if service.removing {
        return Err(format!("{name} is never forgotten"));
    }
    match service.rollout.phase {
        Phase::Settled | Phase::Upgraded => {}
        Phase::Paused if !service.rollout.reason.is_empty() => {}
        Phase::Updating | Phase::RollingBack if waits || stands_in => {}
        _ if service.rest.is_some() => {}
        phase => return Err(format!("{name} stays {phase:?} for ever: {:?}", service.rollout)),
    }
    let is_behind = |c: &Container| c.node_id != 0 && c.spec_revision != service.spec_revision;
    // A scheduled run keeps the spec that it started with, until the next run is due.
    let is_earlier_run = |c: &Container| service.spec.schedule.is_some() && is_behind(c);
    let is_open = |container: &Container| {
        let is_waiting = (container.node_id == 0 || container.is_waiting) && !container.pending_reason.is_empty();
        // A change that is held, and says why, has not come to its broken program.
        let is_held = is_behind(container) && (waits || service.rollout.phase == Phase::Paused);
        // Its own host takes no other one.
        let is_last =
            state.nodes.get(&container.pinned_node).is_some_and(|node| node.availability != Availability::Active);
        let is_left = is_left_alone(container) || is_earlier_run(container);
        !container.is_serving() && !container.is_done && !is_left && !is_waiting && !is_held && !is_last
    };
    if let Some(container) = wanted.iter().find(|container| is_open(container)) {
        return Err(format!("{} does not serve, and nothing is done about it", container.name));
    }
    // Who is where it may not be serves on while no host takes its successor.
    let is_old = |c: &&Container| is_behind(c) && !is_earlier_run(c) && (c.is_staying() || !waits);
    match wanted.iter().map(|held| &***held).find(is_old) {
        Some(old) if service.rollout.phase == Phase::Settled => Err(format!("{} has an old spec", old.name)),
        _ => Ok(()),
    }
}

/// What runs there is what the records say.
fn really(state: &State, host: &Host) -> Result<(), String> {
    let runs = |phase: UnitPhase| phase == UnitPhase::Running;
    for (name, unit) in &host.units {
        let record = state.containers.get(name).filter(|held| held.node_id == host.node_id);
        let is_right = record.is_some_and(|held| (held.is_wanted() && held.is_running()) == runs(unit.phase));
        if !is_right {
            return Err(format!("{name} is {:?} on {}, where it is not so", unit.phase, host.name));
        }
    }
    Ok(())
}
