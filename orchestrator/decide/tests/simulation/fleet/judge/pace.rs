//! How many containers a service has, and how many are taken out of service at one time by our own doing.

use std::sync::Arc;

use remuda_api::resource::{Availability, Health, HostState};
use remuda_decide::rollout;
use remuda_decide::state::{Container, Phase, Service, State};

pub fn check(before: &State, after: &State, now_ms: u64) -> Result<(), String> {
    for service in after.services.values().filter(|service| !service.is_global() && service.spec.has_containers()) {
        if service.sidekick_of != 0 {
            super::sidekicks::check(after, service)?;
            continue;
        }
        // A sidekick that has lost its primary gets containers of its own with the next change.
        if before.services.get(&service.id).is_some_and(|was| was.sidekick_of != 0) {
            continue;
        }
        count(after, service)?;
        // Nobody connects to the containers of a job.
        if service.spec.job {
            continue;
        }
        if let Some(was) = before.services.get(&service.id).filter(|was| was.is_active() && service.is_active()) {
            unavailable(before, after, was, service, now_ms)?;
        }
    }
    Ok(())
}

/// As many as asked for, and beside them only those that wait for others to take their place.
fn count(state: &State, service: &Service) -> Result<(), String> {
    let all = || state.containers_of(service.id);
    let staying = all().filter(|container| container.is_staying()).count() as u32;
    if staying != service.wanted() {
        return Err(format!("{} has {staying} containers instead of {}", service.name, service.wanted()));
    }
    // With `failure_action: continue`, a container keeps serving beside a successor that has failed and ended.
    // Like a container that has finished, that takes no room.
    let has_ended = |c: &Container| c.is_staying() && !c.is_alive() && service.rollout.failed.contains(&c.name);
    let waits = |c: &Container| !is_drained(state, c) && !state.containers_of_replica(&c.name).any(|c| has_ended(c));
    let superseded = all().filter(|c| c.is_wanted() && c.is_superseded && !c.is_done && waits(c)).count() as u32;
    let surge = match rollout::pace(&service.spec, service.rollout.phase).parallelism {
        0 => u32::MAX,
        parallelism => parallelism.max(rollout::pace(&service.spec, Phase::RollingBack).parallelism),
    };
    if superseded > surge && service.spec.rollback.parallelism != 0 {
        return Err(format!("{}: {superseded} wait to be replaced, {surge} may at a time", service.name));
    }
    Ok(())
}

fn is_drained(state: &State, container: &Container) -> bool {
    state.nodes.get(&container.node_id).is_some_and(|node| node.availability == Availability::Drain)
}

fn serves(state: &State, container: &Container) -> bool {
    container.is_serving()
        && !state.is_lost(container.node_id)
        && state.host_state(container.node_id) != HostState::Dead
        && container.status.as_ref().is_none_or(|status| status.spec_revision == container.spec_revision)
}

/// A one-shot replica that has done its work is not missing.
fn has_finished(container: &Container) -> bool {
    container.is_wanted() && container.is_done
}

/// Who served, and does not any more because we said so.
fn taken_out<'a>(before: &'a State, after: &'a State, service: &Service) -> Vec<&'a Arc<Container>> {
    let is_out = |was: &&Arc<Container>| {
        // One that went with its host leaves its name to the next.
        let is = after.containers.get(&was.name).filter(|is| is.node_id == was.node_id);
        let is_told = is.is_some_and(|is| (!is.is_wanted() && is.drains) || is.program() != was.program());
        // Its host may have said in the same change that it fails.
        let is_well = is
            .and_then(|is| is.status.as_ref())
            .is_none_or(|said| said.state == "running" && said.health != "unhealthy");
        let is_well = is_well && is.is_none_or(|is| is.verdict.health != Health::Unhealthy);
        // Or that it has restarted, so that it does not serve yet.
        let is_well = is_well && is.is_none_or(|is| is.verdict.started == was.verdict.started);
        serves(before, was) && is_told && is_well && !after.is_lost(was.node_id)
    };
    before.containers_of(service.id).filter(is_out).collect()
}

/// Two containers of one replica were being replaced, and the other one stays after all. The replica still serves, and
/// keeps only one container.
fn is_duplicate(before: &State, after: &State, container: &Container) -> bool {
    let stays =
        |was: &Arc<Container>| after.containers.get(&was.name).is_some_and(|is| is.is_staying() && serves(after, is));
    let mut replaced = before.containers_of_replica(&container.name).filter(|was| was.is_superseded);
    container.is_superseded && replaced.any(|was| was.seat == container.seat && stays(was))
}

/// Of those asked for no more are missing than the pace of a change allows; what crashed or is away does not count.
fn unavailable(before: &State, after: &State, was: &Service, service: &Service, now_ms: u64) -> Result<(), String> {
    let mut out = taken_out(before, after, service);
    // A scale-down removes the highest numbers if they are identities, even while lower ones do not serve.
    let ordinal = |c: &Container| if c.seat == 0 && service.spec.templates { c.replica() } else { c.seat };
    out.retain(|container| ordinal(container) <= service.wanted() || service.wanted() >= was.wanted());
    out.retain(|container| !is_duplicate(before, after, container));
    let holds = after.running_operations().all.iter().filter(|operation| operation.is_holding);
    let held: Vec<u32> = holds.flat_map(|operation| &operation.volumes).map(|volume| volume.node_id).collect();
    out.retain(|container| !held.contains(&container.node_id));
    let serving = after.containers_of(service.id).filter(|c| serves(after, c) || has_finished(c)).count() as u32;
    // A replacement that needs its predecessor's address or lease starts when that one has ended.
    let allowed_gap = u32::from(service.spec.retain_ip || service.spec.on_partition.stop_after_ms().is_some());
    if out.is_empty() || serving + allowed_gap >= service.wanted().min(was.wanted()) {
        return Ok(());
    }
    // An update can replace a container in the same change in which its host is drained.
    let is_updated = |c: &Container| {
        c.spec_revision != service.spec_revision
            && after.containers.get(&c.name).is_some_and(|is| is.moving_since_ms.is_none())
    };
    let is_moved = |c: &&&Arc<Container>| c.moving_since_ms.is_some() || (is_drained(after, c) && !is_updated(c));
    let moved = out.iter().filter(is_moved).count();
    let updated = (out.len() - moved) as u32;
    let names: Vec<&str> = out.iter().map(|container| container.name.as_str()).collect();
    // Nobody has room for another one, or it had its time.
    let has_waited = |c: &Arc<Container>| c.node_id == 0 && !c.pending_reason.is_empty();
    // Somebody said that it shall go on, although successors fail.
    let is_ordered = service.rollout.forgiven > 0 && out.iter().all(|container| container.is_superseded);
    if moved > 0 && !is_ordered && !after.containers_of(service.id).any(has_waited) && !is_late(&out, now_ms) {
        return Err(format!("{names:?} left, and only {serving} of {} serve", service.wanted()));
    }
    let phase = if service.rollout.is_under_way() { service.rollout.phase } else { was.rollout.phase };
    let parallelism = rollout::pace(&service.spec, phase).parallelism;
    // What an unfinished batch has yet to bring into service.
    let is_open = |c: &&Arc<Container>| {
        let is_new = c.spec_revision == service.spec_revision
            && before.containers.get(&c.name).is_some_and(|held| held.endpoint_id == c.endpoint_id);
        let is_new = is_new && !service.rollout.failed.contains(&c.name);
        let is_beginning = c
            .status
            .as_ref()
            .is_none_or(|status| ["pending", "starting"].contains(&status.state.as_str()) && status.restarts == 0);
        is_new && is_beginning && c.is_staying() && c.node_id != 0 && after.host_state(c.node_id) == HostState::Ready
    };
    let open = after.containers_of(service.id).filter(is_open).count() as u32;
    // The others were above its scale.
    let missing = (updated + open).min(service.wanted() - serving);
    if parallelism != 0 && updated > 0 && missing > parallelism + service.rollout.unplaced {
        return Err(format!("{names:?} gave way at once with {open} yet to serve: {parallelism} may"));
    }
    Ok(())
}

/// A host that is drained waits for a minute.
fn is_late(out: &[&Arc<Container>], now_ms: u64) -> bool {
    out.iter().filter_map(|container| container.moving_since_ms).all(|since_ms| since_ms + 60_000 <= now_ms)
        && out.iter().any(|container| container.moving_since_ms.is_some())
}
