//! Moves the volumes of a host that is drained with `--move-volumes`, a few groups at a time.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::{Availability, HostPatch, MoveVolumes};
use remuda_api::volume::operation::{OperationState, PlannedMove, VolumeMove};

use super::group::{self, Names};
use super::hosts::{self, Room};
use super::{Error, end, hold, plan, request};
use crate::placement::whole::Whole;
use crate::replicas::sidekicks;
use crate::state::{Attempts, Container, Evacuation, Node, Operation, OperationVolume, Origin, Service, State};
use crate::volumes::options::Place;
use crate::volumes::{self, identity};

/// Groups that leave a host at the same time. More would only share its disk and its uplink.
const MOVES_MAX: usize = 2;
/// Each attempt can stop the containers, so their number is limited. Repeating the drain starts again.
const ATTEMPTS_MAX: u32 = 3;
const RETRY_MS: u64 = 20_000;
/// How soon a move is planned again if it has to wait for another operation, or for the first time for a host.
const WAIT_MS: u64 = 5_000;

/// A volume that a drain has failed to move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub host: String,
    pub volume: String,
    pub error: String,
    /// No further attempt follows.
    pub is_final: bool,
}

/// Starts or ends the moves of a host whose availability has been set from `patch`.
///
/// # Errors
///
/// If the patch asks for moves and the host is not drained.
pub fn apply_patch(node: &mut Node, patch: &HostPatch) -> Result<(), String> {
    match patch.move_volumes {
        Some(_) if node.availability != Availability::Drain => return Err("requires the availability `drain`".into()),
        Some(options) => node.evacuation = Some(Evacuation { options, ..Evacuation::default() }),
        None if patch.availability.is_some() => node.evacuation = None,
        None => {}
    }
    Ok(())
}

fn evacuation(state: &State, node_id: u32) -> Option<&Evacuation> {
    state.nodes.get(&node_id).filter(|node| node.availability == Availability::Drain)?.evacuation.as_ref()
}

/// Whether a container belongs on this drained host until its volumes have moved.
pub(crate) fn waits_for_move(state: &State, container: &Container, node_id: u32) -> bool {
    let service = evacuation(state, node_id).and_then(|_| state.services.get(&container.service_id));
    let whole = service.and_then(|service| Whole::of(state, sidekicks::primary(state, service), container.seat).ok());
    whole.and_then(|whole| whole.data).is_some_and(|pin| pin.node_id == node_id)
}

fn volumes_on(state: &State, node_id: u32) -> impl Iterator<Item = OperationVolume> {
    let near =
        state.volumes.values().filter(move |one| one.node_id == node_id || (one.node_id == 0 && one.is_external));
    near.map(|volume| group::locate(state, &volume.name)).filter(move |volume| volume.node_id == node_id)
}

pub fn failures(state: &State) -> Vec<Failure> {
    let drained = state.nodes.values().filter_map(|node| Some((node, evacuation(state, node.id)?)));
    let all = drained.flat_map(|(node, evacuation)| evacuation.attempts.iter().map(move |one| (node, one)));
    let failed = all.filter(|(node, (name, one))| one.failures > 0 && group::locate(state, name).node_id == node.id);
    let failure = |(node, (volume, attempts)): (&Arc<Node>, (&String, &Attempts))| Failure {
        host: node.name.clone(),
        volume: volume.clone(),
        error: attempts.error.clone(),
        is_final: attempts.failures >= ATTEMPTS_MAX,
    };
    failed.map(failure).collect()
}

/// Cancels the moves of hosts that are no longer drained with their volumes.
pub(super) fn cancel_ended(state: &mut State, now_ms: u64) {
    let all = state.running_operations().all.iter().filter(|operation| operation.origin == Origin::Drain);
    for operation in all.cloned().collect::<Vec<_>>() {
        let has_ended = state.nodes.contains_key(&operation.from) && evacuation(state, operation.from).is_none();
        if has_ended && !operation.is_committed() {
            end::cancel(
                state,
                &operation,
                &format!("cancelled because the drain of {} has ended", operation.from_host),
                now_ms,
            );
        }
    }
}

/// Keeps a clock that was set back from postponing moves.
pub(super) fn resume(state: &mut State, now_ms: u64) {
    for node in state.nodes.values().filter(|node| node.evacuation.is_some()).cloned().collect::<Vec<_>>() {
        let all = node.evacuation.iter().flat_map(|evacuation| &evacuation.attempts);
        let ahead: Names =
            all.filter(|(_, attempts)| attempts.retry_ms > now_ms).map(|(name, _)| name.clone()).collect();
        edit(state, node.id, &ahead, |attempts| attempts.retry_ms = now_ms);
    }
}

/// The volumes whose move can start as soon as their time (unix ms) has come.
fn due(state: &State) -> impl Iterator<Item = (u64, OperationVolume, MoveVolumes)> {
    let running = move |id| {
        state.running_operations().all.iter().filter(move |one| one.origin == Origin::Drain && one.from == id)
    };
    let drained = state.nodes.values().filter(|node| node.evacuation.is_some());
    let drained = drained.filter_map(|node| Some((node.id, evacuation(state, node.id)?)));
    let open = drained.filter(move |(id, _)| hosts::is_ready(state, *id) && running(*id).count() < MOVES_MAX);
    open.flat_map(move |(node_id, evacuation)| {
        let is_free = |name: &str| state.running_operations().on(name).iter().all(|one| one.origin == Origin::Schedule);
        volumes_on(state, node_id).filter(move |volume| is_free(&volume.name)).filter_map(|volume| {
            let attempts = evacuation.attempts.get(&volume.name);
            let due_ms = attempts.map_or(Some(0), |one| (one.failures < ATTEMPTS_MAX).then_some(one.retry_ms))?;
            Some((due_ms, volume, evacuation.options))
        })
    })
}

pub(super) fn deadline_ms(state: &State) -> Option<u64> {
    due(state).map(|(due_ms, ..)| due_ms).min()
}

pub(super) fn follow(state: &mut State, now_ms: u64) {
    // Each round starts a group, moves it or postpones it.
    for _ in 0..state.volumes.len() {
        let Some((_, volume, options)) = due(state).find(|(due_ms, ..)| *due_ms <= now_ms) else { return };
        let (names, planned) = plan_group(state, &volume, options);
        let is_busy =
            names.iter().flat_map(|name| state.running_operations().on(name)).any(|one| one.origin != Origin::Schedule);
        let started = match planned {
            _ if is_busy => Err(Error::Unavailable(String::new())),
            Ok(operation) if operation.volumes.is_empty() => {
                reassign(state, operation, now_ms);
                continue;
            }
            planned => planned.and_then(|operation| request::start(state, operation, "drain", now_ms)),
        };
        let attempts = evacuation(state, volume.node_id).and_then(|evacuation| evacuation.attempts.get(&volume.name));
        let is_repeated = |why: &str| attempts.is_some_and(|attempts| attempts.error == why);
        match started {
            Ok(_) => {}
            Err(_) if is_busy => edit(state, volume.node_id, &names, |attempts| attempts.retry_ms = now_ms + WAIT_MS),
            Err(Error::Unavailable(why)) if !is_repeated(&why) => edit(state, volume.node_id, &names, |attempts| {
                (attempts.retry_ms, attempts.error) = (now_ms + WAIT_MS, why.clone());
            }),
            Err(error) => {
                let message = format!("the drain cannot move it: {error}");
                state.record(now_ms, EventKind::VolumeOperationFailed, &volume.name, message);
                note_failure(state, volume.node_id, &names, &error.to_string(), 1, now_ms);
            }
        }
    }
}

/// The names of a volume's group, and its move. A group of tmpfs volumes has a move without volumes.
fn plan_group(state: &State, volume: &OperationVolume, options: MoveVolumes) -> (Names, Result<Operation, Error>) {
    let room = Room::of(state);
    let group = group::connected(state, &room.units, volume);
    let names: Names = group.iter().map(|one| one.name.clone()).collect();
    let MoveVolumes { limit_bytes_per_s, leave_other_data } = options;
    let planned = match group.iter().find(|one| group::place(state, &one.name) != Place::Memory) {
        Some(first) => {
            let request = VolumeMove { host: String::new(), limit_bytes_per_s, leave_other_data };
            plan::move_to(state, &room, &first.name, None, &request)
        }
        None => hosts::choose(state, volume.node_id, |to| room.require_room(&names, to)).map(|to| {
            let (tmpfs, to_host) = (names.iter().cloned().collect(), hosts::name(state, to));
            Operation { tmpfs, from: volume.node_id, to, to_host, ..Operation::default() }
        }),
    };
    (names, planned.map(|operation| Operation { origin: Origin::Drain, ..operation }))
}

/// Gives volumes another host without copying data, and replaces their containers.
fn reassign(state: &mut State, operation: Operation, now_ms: u64) {
    end::leave_other_data(state, &operation, now_ms);
    for name in hold::names(&operation) {
        identity::evict(state, &name, |node_id| node_id == operation.from, now_ms);
        identity::edit(state, &name, |volume| {
            (volume.node_id, volume.host, volume.id) = (operation.to, operation.to_host.clone(), String::new());
        });
    }
}

fn edit(state: &mut State, node_id: u32, names: &Names, change: impl Fn(&mut Attempts)) {
    let node = state.nodes.get_mut(&node_id).map(Arc::make_mut);
    let Some(evacuation) = node.and_then(|node| node.evacuation.as_mut()) else { return };
    names.iter().for_each(|name| change(evacuation.attempts.entry(name.clone()).or_default()));
}

fn note_failure(state: &mut State, node_id: u32, names: &Names, error: &str, count: u32, now_ms: u64) {
    edit(state, node_id, names, |attempts| {
        *attempts =
            Attempts { failures: attempts.failures + count, retry_ms: now_ms + RETRY_MS, error: error.to_owned() };
    });
}

/// Counts a move that did not succeed. One that a user has cancelled is not tried again.
pub(super) fn note_result(state: &mut State, operation: &Operation, now_ms: u64) {
    if operation.origin == Origin::Drain && operation.state != OperationState::Succeeded {
        let count = if operation.state == OperationState::Cancelled { ATTEMPTS_MAX } else { 1 };
        note_failure(state, operation.from, &hold::names(operation), &operation.message, count, now_ms);
    }
}

/// Carries out a drain's moves on a copy of the state. `settle` runs the reconciler and the simulated agents.
pub(crate) fn predict(
    copy: &mut State,
    node_id: u32,
    moves: Option<MoveVolumes>,
    now_ms: u64,
    settle: &mut dyn FnMut(&mut State),
) -> Vec<PlannedMove> {
    if let Some(node) = copy.nodes.get_mut(&node_id) {
        Arc::make_mut(node).evacuation = moves.map(|options| Evacuation { options, ..Evacuation::default() });
    }
    // The simulated agents run no tasks, so no operation may hold a container. Without reports, none starts.
    copy.volume_operations = Default::default();
    let reports = std::mem::take(&mut copy.volume_reports);
    settle(copy);
    let (mut planned, mut seen) = (Vec::new(), Names::new());
    for (volume, options) in volumes_on(copy, node_id).filter_map(|volume| Some((volume, moves?))).collect::<Vec<_>>() {
        if seen.contains(&volume.name) {
            continue;
        }
        let observed = State { volume_reports: reports.clone(), ..copy.clone() };
        let (names, operation) = plan_group(&observed, &volume, options);
        let located = names.iter().map(|name| group::locate(copy, name)).collect();
        planned.push(PlannedMove {
            volumes: names.iter().cloned().collect(),
            size_bytes: hosts::size_bytes(&observed, &group::split_tmpfs(copy, located).0),
            to: operation.as_ref().ok().map(|operation| operation.to_host.clone()),
            reason: operation.as_ref().err().map(Error::to_string),
        });
        seen.extend(names);
        if let Ok(operation) = operation {
            reassign(copy, operation, now_ms);
            settle(copy);
        }
    }
    planned
}

/// The container paths of a service's volumes that have another host in the `predicted` state.
pub(crate) fn moved_targets(real: &State, predicted: &State, service: &Service, ordinal: u32) -> Vec<String> {
    let has_moved = |name: &str| group::locate(real, name).node_id != group::locate(predicted, name).node_id;
    let mounts = volumes::told(real, service, ordinal).into_iter();
    mounts.filter(|mount| mount.kind == "volume" && has_moved(&mount.source)).map(|mount| mount.target).collect()
}
