//! The requests of users. A `plan_` function validates one and describes its operation, so that the caller can check
//! permissions on its [`scope`] before it calls [`start`] in the same change.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep};
use remuda_api::volume::task::{Request, Source};
use sha2::{Digest, Sha256};

pub use super::checks::plan_check;
pub use super::drills::plan_verify;
pub use super::plan::{plan_backup, plan_export, plan_move};
pub use super::pruning::plan_forget;
pub use super::replace::{plan_failover, plan_import, plan_restore, plan_revert};

use super::advance::{self, STREAM_MAX_MS};
use super::{Error, end, group, hold, hosts, ids, reports, start, store, switch, view};
use crate::state::{Operation, Origin, State};
use crate::text::shown;
use crate::volumes::identity;
use crate::volumes::options::Place;

/// Limits the table, because an import or a restore can name any volume.
const REQUESTED_MAX: usize = 256;
/// Keeps one caller from filling the table.
const REQUESTED_PER_CALLER_MAX: usize = 32;
/// 48 bits, which makes a repetition in the life of a fleet improbable.
const ID_HEX_DIGITS: usize = 12;

/// What an operation reads, replaces or interrupts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    pub volumes: Vec<String>,
    /// The owners of the volumes, with an empty name for none, and the stacks whose containers mount them.
    pub stacks: BTreeSet<String>,
    pub has_host_path: bool,
}

pub fn scope(state: &State, operation: &Operation) -> Scope {
    let (names, volumes) = (hold::names(operation), operation.names());
    let mut stacks: BTreeSet<String> = operation.volumes.iter().map(|volume| volume.stack.clone()).collect();
    let units = group::units(state).into_iter().filter(|unit| unit.uses(&names) && operation.uses_volumes());
    stacks.extend(units.map(|unit| unit.primary.stack.clone()));
    Scope { has_host_path: volumes.iter().any(|name| group::place(state, name) == Place::Host), volumes, stacks }
}

/// Stores a planned operation and returns its ID. One that replaces data cancels the scheduled ones of its volumes.
///
/// # Errors
///
/// If another requested operation uses one of its volumes, unless that one is stuck on a host that this one gives up, or
/// has only containers left that fail to start. Also if a server could not load an operation of its kind.
pub fn start(state: &mut State, mut operation: Operation, by: &str, now_ms: u64) -> Result<String, Error> {
    if operation.has_new_kind() && hosts::has_older_server(state) {
        return Err(Error::Unavailable("a server's host still runs release 0.2.0: upgrade it first".into()));
    }
    let others = if operation.kind == OperationKind::Verify { Vec::new() } else { overlapping(state, &operation) };
    let is_stuck = |other: &Operation| {
        // The way back is open while the containers of an operation fail to start.
        let is_failing = other.is_committed() && !other.has_started && other.give_up_ms.is_some();
        let is_cut_off = || advance::needed_hosts(state, other).into_iter().any(|id| hosts::is_gone(state, id));
        (is_failing && operation.is_replacing()) || (operation.is_forced && is_cut_off())
    };
    let (stuck, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|other| is_stuck(other));
    if operation.origin != Origin::Schedule
        && let Some(other) = others.iter().find(|other| other.origin != Origin::Schedule)
    {
        return Err(busy(other));
    }
    // The others need a volume that exists, and a recovery or a drain must not wait for other callers.
    if operation.origin == Origin::User && !operation.is_forced {
        require_below_limits(state, by)?;
    }
    (operation.id, operation.by) = (new_id(state, now_ms), by.to_owned());
    (operation.revision, operation.started_ms, operation.step_ms) = (state.revision, now_ms, now_ms);
    let reason = format!("cancelled for the {}", view::title(&operation));
    // An exchange in place is given up only when its replacement has succeeded.
    for other in stuck.iter().filter(|other| !other.is_irrevocable()) {
        end::give_up(state, other, &reason, now_ms);
    }
    for other in others.iter().filter(|other| operation.is_replacing() && other.uses_volumes()) {
        end::cancel(state, other, &reason, now_ms);
    }
    if operation.kind == OperationKind::Standby {
        operation.copy = ids::staging_copy(&operation);
        for name in operation.names() {
            identity::edit(state, &name, |volume| volume.standby.staging.clone_from(&operation.copy));
        }
    } else if operation.copy.is_empty()
        && (operation.is_replacing() || operation.capture.is_some() || operation.drill.is_some())
    {
        operation.copy = ids::data_copy(&operation.id);
    }
    let id = operation.id.clone();
    store(state, operation);
    Ok(id)
}

fn require_below_limits(state: &State, by: &str) -> Result<(), Error> {
    let requested = || state.running_operations().all.iter().filter(|one| one.origin == Origin::User);
    let why = match (requested().count(), requested().filter(|one| one.by == by).count()) {
        (_, own @ REQUESTED_PER_CALLER_MAX..) => format!("{own} volume operations of {by} are running"),
        (all @ REQUESTED_MAX.., _) => format!("{all} volume operations are running"),
        _ => return Ok(()),
    };
    Err(Error::Unavailable(format!("{why}: try again later")))
}

/// The other running operations that share a volume with this one.
pub(super) fn overlapping(state: &State, operation: &Operation) -> Vec<Arc<Operation>> {
    let all = operation.all_names().flat_map(|name| state.running_operations().on(name));
    let mut seen = BTreeSet::from([operation.id.as_str()]);
    all.filter(|other| seen.insert(other.id.as_str())).cloned().collect()
}

fn busy(other: &Operation) -> Error {
    let (title, volume, id) = (view::title(other), other.volume(), &other.id);
    let next = match other.is_committed() || other.is_irrevocable() {
        true => format!(" with `remuda volume wait {id}`"),
        false => format!(", or run `remuda volume cancel {id}`"),
    };
    Error::Conflict(format!("the {title} of volume {volume} is in progress: wait for it{next}"))
}

/// The time is part of an ID, so a restored store does not repeat the IDs of the operations that it has lost.
fn new_id(state: &State, now_ms: u64) -> String {
    let seed = (state.fleet.hash_seed, state.fleet.environment_id, state.revision, now_ms);
    let mut ids = (0..=state.volume_operations.len())
        .map(|count| hex::encode(Sha256::digest(format!("{seed:?} {count}")))[..ID_HEX_DIGITS].to_owned());
    ids.find(|id| !state.volume_operations.contains_key(id)).unwrap_or_default()
}

fn running(state: &State, id: &str) -> Result<Arc<Operation>, Error> {
    let operation = state.volume_operations.get(id).ok_or_else(|| Error::NotFound("operation", shown(id)))?;
    match operation.is_running() {
        true => Ok(operation.clone()),
        false => Err(Error::Conflict(format!("the {} has already ended", view::title(operation)))),
    }
}

/// Cancels an operation and rolls it back. Its `after` commands still run.
///
/// # Errors
///
/// If it has ended, or the volumes already have their new data.
pub fn cancel(state: &mut State, id: &str, by: &str, now_ms: u64) -> Result<(), Error> {
    let operation = running(state, id)?;
    if operation.is_committed() || operation.is_irrevocable() {
        let (title, way_back) = (view::title(&operation), start::way_back(&operation));
        return Err(Error::Conflict(format!(
            "the {title} is switching to the new data and can no longer be cancelled{way_back}"
        )));
    }
    end::cancel(state, &operation, &format!("cancelled by {by}"), now_ms);
    Ok(())
}

/// Cancels the scheduled operations of a volume that is about to be removed, adopted or abandoned.
///
/// # Errors
///
/// If a requested operation uses the volume.
pub fn release(state: &mut State, name: &str, now_ms: u64) -> Result<(), Error> {
    let all = state.running_operations().on(name).to_vec();
    if let Some(other) = all.iter().find(|other| other.origin != Origin::Schedule) {
        return Err(busy(other));
    }
    for other in all.iter().filter(|other| other.uses_volumes()) {
        end::cancel(state, other, &format!("cancelled because volume {name} was removed or reassigned"), now_ms);
    }
    Ok(())
}

/// Starts the stream of an export or an import. Returns the node ID of its host and the request to send there.
///
/// # Errors
///
/// If the operation is not waiting for a stream.
pub fn begin_stream(state: &mut State, id: &str, now_ms: u64) -> Result<(u32, Request), Error> {
    let mut operation = Arc::unwrap_or_clone(running(state, id)?);
    let title = view::title(&operation);
    if !advance::is_stream(&operation) {
        let why = "transfers no archive now: an export does at the step `ready`, and an import at `receiving`";
        return Err(Error::Conflict(format!("the {title} {why}")));
    }
    if operation.is_assigned {
        return Err(Error::Conflict(format!("the archive of the {title} is already being transferred")));
    }
    let (copy, volume) = (operation.copy.clone(), operation.volume().to_owned());
    let stream = match operation.kind {
        OperationKind::Import => {
            (operation.to, Request::Import { copy, volume, directory: operation.directory.clone() })
        }
        _ if copy.is_empty() => (operation.from, Request::Export { source: Source::Live(ids::refs(&operation)) }),
        _ => (operation.from, Request::Export { source: Source::Copy { copy, volumes: vec![volume] } }),
    };
    hosts::require(state, stream.0, &[])?;
    operation.enter(operation.step, Some(STREAM_MAX_MS), now_ms);
    operation.is_assigned = true;
    store(state, operation);
    Ok(stream)
}

/// Reports the end of a stream. It does nothing if the operation has ended meanwhile.
pub fn end_stream(state: &mut State, id: &str, result: Result<(), String>, now_ms: u64) {
    let Some(operation) = running(state, id).ok().filter(|operation| advance::is_stream(operation)) else { return };
    let mut operation = Arc::unwrap_or_clone(operation);
    match result {
        Err(why) => end::abort(state, &mut operation, OperationState::Failed, reports::clean(&why), now_ms),
        Ok(()) if operation.step == OperationStep::Ready => end::succeed(state, &mut operation, now_ms),
        Ok(()) => switch::enter_stopping(state, &mut operation, now_ms),
    }
    store(state, operation);
}
