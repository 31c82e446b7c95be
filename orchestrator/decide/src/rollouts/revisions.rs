//! The specs a service had, and the way back to one of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message;
use remuda_api::resource::FieldError;
use remuda_api::spec::{NetworkMode, ServiceSpec, StackSpec};
use remuda_api::update::UpdateOrder;
use sha2::{Digest, Sha256};

pub use super::rollback::{leader, wanted, wish};
pub use crate::rollouts::rollout::open_upgrade;

use super::replace::Room;
use crate::replicas::leave::leave;
use crate::replicas::select::keys;
use crate::rollouts::{fields, rollout, update};
use crate::stack::declare;
use crate::state::{About, Container, Phase, REVISIONS_MAX, Revision, Rollout, Service, State, replica_name};
use crate::traffic::canary;

/// Records in the services that a declaration changed whether its author has host access, ahead of [`remember`].
pub fn grant(before: &State, state: &mut State, stack: &str, has_host_access: bool) {
    let changed = state.services_of(stack).filter(|next| is_other(before, next));
    for id in changed.map(|service| service.id).collect::<Vec<_>>() {
        state.services.entry(id).and_modify(|service| Arc::make_mut(service).allows_net_raw = has_host_access);
    }
}

/// Writes down what a declaration that turned `before` into `state` did to the specs of a stack's services: who they are
/// by now, and what they were. Containers that were made of the same before need not be replaced.
pub fn remember(before: &State, state: &mut State, stack: &str, author: &str, cause: &str, now_ms: u64) {
    let changed: Vec<Arc<Service>> = state.services_of(stack).filter(|next| is_other(before, next)).cloned().collect();
    for next in changed {
        let held = before.services.get(&next.id);
        let body = body(state, &next);
        let mut service = (*next).clone();
        if let Some(held) = held {
            let was = Revision {
                about: held.about.clone(),
                spec: held.spec.clone(),
                spec_revision: held.spec_revision,
                program_revision: held.program_revision,
                image_port: held.image_port,
                body: self::body(before, held),
                has_failed: held.rollout.phase == Phase::Paused && held.spec_revision != held.settled_revision(),
            };
            service.history.push(was);
            if service.spec_revision == state.revision && !service.rollout.is_forced {
                reuse_revision(&mut service, &body, held.settled_revision());
            }
            // Containers that stay do not report their image's port again.
            let same_program = service.history.iter().rfind(|one| one.program() == service.program());
            service.image_port = same_program.and_then(|one| one.image_port).or(service.image_port);
            if service.spec_revision != held.spec_revision {
                label_unrestarted(state, held);
            }
        }
        service
            .history
            .retain(|revision| revision.spec != service.spec || revision.spec_revision != service.spec_revision);
        if service.rollout.generation == state.revision {
            let from = held.map_or(0, |held| held.settled_revision());
            service.rollout = Rollout { from, ..begun(state, &service) };
        }
        if let Some(held) = held {
            canary::carry_over(state, held, &mut service, now_ms);
        }
        trim(state, &mut service);
        trim_docker_record(&mut service);
        let number = held.map_or(0, |held| held.about.number.max(1)) + 1;
        service.about = About { number, cause: cause.to_owned(), author: author.to_owned(), created_ms: now_ms };
        // An automatic rollback has no author and changes no rights.
        if !author.is_empty() {
            let by_name = || !state.keys.values().any(|key| key.name == author && !key.host_access);
            service.allows_net_raw = state.author.as_ref().map_or_else(by_name, |author| author.host_access);
        }
        state.services.insert(service.id, Arc::new(service));
    }
}

/// Gives a service with a new revision the program of an earlier one with the same `body`, so that its containers stay. If
/// their checks and target ports are the same too, the service returns to that revision.
fn reuse_revision(service: &mut Service, body: &str, settled: u64) {
    let keeps_program = service.program_revision != 0;
    let alike = service.history.iter().filter(|one| one.body == body);
    let alike = alike.filter(|one| !keeps_program || one.program() == service.program());
    let is_same = |one: &Revision| !fields::reconfigures(service.spec_as_of(one.spec_revision), service);
    let settled_program = service.history.iter().rfind(|one| one.spec_revision == settled).map(Revision::program);
    // Of several that are alike, the one that worked.
    let rank = |one: &&Revision| (Some(one.program()) == settled_program, is_same(one), one.spec_revision == settled);
    match alike.max_by_key(rank) {
        Some(one) if is_same(one) => {
            (service.spec_revision, service.program_revision) = (one.spec_revision, one.program_revision);
        }
        Some(one) => service.program_revision = one.program(),
        None => {}
    }
}

/// A restart adds nothing to the history. Its remaining old containers get the revision of `held`, whose spec they have,
/// so that the next spec does not apply to them.
fn label_unrestarted(state: &mut State, held: &Service) {
    let is_known = |revision| held.history.iter().any(|one| one.spec_revision == revision);
    let is_restarting = held.rollout.from == 0 && rollout::is_open(held) && !held.spec.job;
    let old =
        state.containers_of(held.id).filter(|c| c.spec_revision != held.spec_revision && !is_known(c.spec_revision));
    for name in keys(old.filter(|_| is_restarting)) {
        state.edit_container(&name, |container| container.relabel(held.spec_revision));
    }
}

/// A restart that an older server began has not relabelled the history as [`restart`] does. Its old containers would get
/// the checks and target ports of an earlier entry.
pub(crate) fn relabel_restart(state: &State, service: &mut Service) {
    let is_restarting = service.rollout.from == 0 && rollout::is_open(service) && service.program_revision == 0;
    if !is_restarting || service.history.is_empty() {
        return;
    }
    let (body, revision) = (body(state, service), service.spec_revision);
    let alike = service.history.iter_mut().filter(|earlier| earlier.program_revision == 0 && earlier.body == body);
    alike.for_each(|earlier| earlier.spec_revision = revision);
}

/// Before a deployment of `spec` is recorded: an earlier rollback of one of its services is no longer that service's result.
/// `only` limits this to the services that the request is about.
pub fn forget_results(state: &mut State, spec: &StackSpec, only: Option<&[String]>) {
    let names = spec.services.keys().filter(|name| only.is_none_or(|only| only.contains(name)));
    let rolled_back = names.filter_map(|name| state.service(&spec.name, name)).filter(|s| !s.rollout.reason.is_empty());
    for id in rolled_back.map(|service| service.id).collect::<Vec<_>>() {
        state.services.entry(id).and_modify(|service| Arc::make_mut(service).rollout.forget_result());
    }
}

/// Forgets the oldest beyond [`REVISIONS_MAX`], but none that containers are or may be made of: their hosts are told it.
fn trim(state: &State, service: &mut Service) {
    let made = state.containers_of(service.id).map(|container| container.spec_revision);
    let used: BTreeSet<u64> = made.chain([service.rollout.from]).collect();
    while service.history.len() > REVISIONS_MAX {
        let is_needed = |at: usize| {
            let held = service.history[at].spec_revision;
            used.contains(&held) && !service.history[at + 1..].iter().any(|later| later.spec_revision == held)
        };
        let Some(oldest) = (0..service.history.len()).find(|at| !is_needed(*at)) else { return };
        service.history.remove(oldest);
    }
}

/// For a new revision: drops what the Docker API no longer shows, because it can contain old passwords. After its own
/// deployment, that API stores a new record.
fn trim_docker_record(service: &mut Service) {
    let Some(record) = service.docker.as_mut().map(Arc::make_mut) else { return };
    record.previous_spec = serde_json::Value::Null;
    if service.history.len() >= REVISIONS_MAX && !record.spellings.is_empty() {
        let specs = service.history.iter().map(|revision| &revision.spec).chain([&service.spec]);
        let kept: BTreeSet<String> = specs.map(spec_digest).collect();
        record.spellings.retain(|spelling| kept.contains(&spelling.spec_digest));
    }
}

/// Identifies the spec that a spelling of the Docker API belongs to.
pub fn spec_digest(spec: &ServiceSpec) -> String {
    const LEN_BYTES: usize = 25;
    let mut digest = hex::encode(Sha256::digest(serde_json::json!(spec).to_string()));
    digest.truncate(LEN_BYTES);
    digest
}

/// Between a declaration and [`remember`]: services of `spec` that it left as they were get new containers all the same, as a tag
/// may stand for another image by now. One line each; errors with those that wait for somebody's word.
pub fn force(state: &mut State, spec: &StackSpec) -> Result<Vec<String>, Vec<FieldError>> {
    let named = spec.services.keys().filter_map(|name| state.service(&spec.name, name));
    let named: Vec<Arc<Service>> =
        named.filter(|held| held.is_active() && held.spec.has_containers()).cloned().collect();
    let left: Vec<Arc<Service>> = named.iter().filter(|held| held.program() != state.revision).cloned().collect();
    let waits = |held: &Arc<Service>| {
        let message = open_upgrade(held).filter(|_| held.rollout.phase != Phase::Paused)?;
        Some(FieldError { field: format!("services.{}", held.name), message })
    };
    let faults: Vec<FieldError> = left.iter().filter_map(waits).collect();
    if !faults.is_empty() {
        return Err(faults);
    }
    left.iter().for_each(|service| aim_at(state, service.id, state.revision, 0));
    for service in named {
        let changing = state.services.get_mut(&service.id).filter(|held| held.rollout.is_under_way());
        changing.into_iter().for_each(|held| Arc::make_mut(held).rollout.is_forced = true);
    }
    Ok(left.iter().map(|service| format!("{}: containers replaced", service.name)).collect())
}

/// Before a declaration: upgrades of the services that `spec` names keep no old containers any more. One line each.
pub fn give_up_old(state: &mut State, spec: &StackSpec, now_ms: u64) -> Vec<String> {
    let named = spec.services.keys().filter_map(|name| state.service(&spec.name, name));
    let open: Vec<Arc<Service>> = named.filter(|held| held.rollout.keeps_old).cloned().collect();
    for service in &open {
        if update::confirm(state, service.id, now_ms).is_none() {
            state
                .services
                .get_mut(&service.id)
                .into_iter()
                .for_each(|held| Arc::make_mut(held).rollout.keeps_old = false);
        }
    }
    open.iter().map(|service| format!("{}: confirmed", service.name)).collect()
}

/// Between a declaration and [`remember`]: containers that there are of `revision` are the right ones again, although others
/// were made of the same since. Whether that changes anything.
pub(crate) fn prefer(before: &State, state: &mut State, service_id: u32, revision: &Revision) -> bool {
    // In a history that an older server wrote, entries with different checks can share a revision.
    let running = before.services.get(&service_id).map_or(&revision.spec, |was| was.spec_as_of(revision.spec_revision));
    let is_alike = |held: &Arc<Service>| {
        held.spec_revision != revision.spec_revision
            && body(state, held) == revision.body
            && !fields::reconfigures(running, held)
    };
    let has_any = state.containers_of(service_id).any(|container| container.spec_revision == revision.spec_revision);
    let is_preferred = has_any && state.services.get(&service_id).is_some_and(is_alike);
    if is_preferred {
        aim_at(state, service_id, revision.spec_revision, revision.program_revision);
    }
    is_preferred
}

fn aim_at(state: &mut State, service_id: u32, spec_revision: u64, program_revision: u64) {
    if let Some(service) = state.services.get_mut(&service_id).map(Arc::make_mut) {
        (service.spec_revision, service.generation) = (spec_revision, state.revision);
        service.program_revision = program_revision;
        service.rollout = Rollout::begin(state.revision);
    }
}

/// Lets new containers of the same spec take the place of those there are; the line that says so. Errors, in words, where
/// there is nothing to replace or somebody's word is waited for.
pub fn restart(state: &mut State, service: &Service) -> Result<String, String> {
    let path = service.path();
    if !service.spec.has_containers() {
        return Err(format!("`{path}` has no containers to restart"));
    }
    if !service.is_active() {
        return Err(format!("`{path}` is stopped: start it with `remuda start {path}`"));
    }
    if service.spec.schedule.is_some() {
        return Err(format!("`{path}` runs on a schedule: to run it now, use `remuda cron run {path}`"));
    }
    if let Some(words) = open_upgrade(service) {
        return Err(format!("`{path}` {words}"));
    }
    let revision = state.revision;
    let mut next = Service { spec_revision: revision, program_revision: 0, generation: revision, ..service.clone() };
    // Otherwise the old containers would get the settings of the last entry that shares their revision or program.
    for earlier in next.history.iter_mut().filter(|earlier| earlier.program() == service.program()) {
        match earlier.spec_revision == service.spec_revision {
            true => (earlier.spec_revision, earlier.program_revision) = (revision, 0),
            false => earlier.program_revision = revision,
        }
    }
    next.rollout = begun(state, &next);
    let line = format!("{}: containers replaced", service.name);
    state.services.insert(next.id, Arc::new(next));
    Ok(line)
}

/// Lets another container of the same spec take the place of this one; the line that says so. With `start-first` it serves
/// until that one does. Errors, in words, where it does not stand for itself.
pub fn restart_one(state: &mut State, container: &Container, now_ms: u64) -> Result<String, String> {
    let name = state.public_name(container).into_owned();
    let held = state.services.get(&container.service_id).filter(|service| service.is_active());
    let Some(service) = held.filter(|_| container.is_staying()).cloned() else {
        return Err(format!("`{name}` is already being stopped or replaced"));
    };
    let path = service.path();
    if !container.beside.is_empty() {
        return Err(format!(
            "`{name}` is a sidekick of {0}: run `remuda restart {0}` to replace both",
            replica_name(&container.beside)
        ));
    }
    if service.spec.job {
        return Err(format!("`{name}` belongs to a job: run `remuda restart {path}` to run the job again"));
    }
    if service.rollout.phase != Phase::Settled {
        return Err(format!("{path} is being updated: check the progress with `remuda rollout status {path}`"));
    }
    let is_start_first = rollout::pace(&service.spec, Phase::Updating).order == UpdateOrder::StartFirst;
    let may_be_two = !crate::replicas::overlap::is_one_per_host(&service)
        && service.spec.network_mode != NetworkMode::Host
        && !container.is_done;
    match is_start_first && may_be_two && Room::of(state).allows_start_first(state, &service, container) {
        true => state.edit_container(&container.name, |container| container.is_superseded = true),
        false => leave(state, &container.name, now_ms),
    }
    Ok(format!("{name}: replaced"))
}

/// A change that begins now: what runs the spec already is as proved as it will be, whatever has befallen it, and what has
/// no place holds up nobody who has one.
pub fn begun(state: &State, service: &Service) -> Rollout {
    let staying = || state.containers_of(service.id).filter(|container| container.is_staying());
    let is_proved = |container: &&Arc<Container>| container.is_current(service) && container.is_serving();
    Rollout {
        settled: staying().filter(is_proved).map(|container| container.name.clone()).collect(),
        unplaced: staying().filter(|container| container.node_id == 0).count() as u32,
        ..Rollout::begin(state.revision)
    }
}

/// Services of `stack` whose containers are replaced keep the old ones, stopped, until somebody confirms: all where that
/// `is_asked`, and those whose upgrade had failed and is mended by this. What they were made of before takes it back.
pub fn keep_old(before: &State, state: &mut State, stack: &str, is_asked: bool) {
    let changed: Vec<Arc<Service>> =
        state.services_of(stack).filter(|next| is_changing(state, next)).cloned().collect();
    for service in changed {
        let Some(held) = before.services.get(&service.id).filter(|held| !held.removing) else { continue };
        // An address that moves on cannot stay with what is kept.
        let is_movable = !service.spec.retain_ip && service.sidekick_of == 0 && !service.is_global();
        let is_mended = held.rollout.keeps_old;
        if is_mended && service.spec_revision == service.rollout.from {
            update::revive(state, service.id);
        } else if is_movable && (is_mended || (is_asked && service.program() != held.program())) {
            let next = state.services.get_mut(&service.id);
            next.into_iter().for_each(|next| Arc::make_mut(next).rollout.keeps_old = true);
        }
    }
}

/// Its containers began to follow another spec in this revision.
fn is_changing(state: &State, service: &Service) -> bool {
    service.rollout.is_under_way() && service.rollout.generation == state.revision
}

/// What its containers were made of before the change that is under way or was left.
pub fn before_change(service: &Service) -> Option<&Revision> {
    let is_it = |revision: &&Revision| revision.spec_revision == service.rollout.from;
    service.history.iter().rev().find(is_it).filter(|revision| revision.spec_revision != service.spec_revision)
}

fn is_other(before: &State, next: &Service) -> bool {
    before.services.get(&next.id).is_none_or(|held| held.spec != next.spec || held.spec_revision != next.spec_revision)
}

/// SHA-256 of what containers of `service` are made of and take of their hosts, in hex.
fn body(state: &State, service: &Service) -> String {
    let resources = &service.spec.resources;
    let mut hash = Sha256::new_with_prefix(declare::program(state, service).encode_to_vec());
    hash.update(resources.reserve_cpu_milli.to_be_bytes());
    hash.update(resources.reserve_memory_bytes.to_be_bytes());
    hex::encode(hash.finalize())
}
