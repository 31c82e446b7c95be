//! Restore drills: a host restores a snapshot to a working copy, and runs a service's image on it.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::spec::RuntimeKind;
use remuda_api::units::duration_ms;
use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep, VolumeVerify};
use remuda_api::volume::report::TaskStatus;
use remuda_api::volume::spec::{BackupSpec, COMMAND_TIMEOUT_MS, VerifySpec, check_command};
use remuda_api::volume::target::Snapshot;

use super::advance::{Flow, STEP_MAX_MS, Step, run_task};
use super::backups::short_id;
use super::group::{self, Names, Unit};
use super::hosts::{self, Room, Tool};
use super::{Error, checks, ids, ledger, plan, replace, reports, request, settings, targets};
use crate::placement::runtime;
use crate::state::{DrillPlan, FailedRestore, Operation, OperationVolume, Origin, PassedDrill, Service, State, Volume};
use crate::text::shown;
use crate::volumes::{self, identity, is_mounted_by};

/// The default limit for the start of the container and the command.
const TIMEOUT_MS: u64 = 10 * 60_000;
/// The delay of a scheduled drill while no host is ready for it.
const RETRY_MS: u64 = 60_000;
/// Drills that one change starts. Each plan reads all services, and the next change starts the others.
const STARTS_MAX: usize = 32;
/// How agents report a full disk: from their own check, from restic and from the kernel. A task's error is only a text.
const NO_SPACE_SIGNS: [&str; 3] = ["not enough disk space", "a disk is full", "No space left on device"];

/// Describes a drill of a volume in a listed snapshot.
///
/// # Errors
///
/// If no single service mounts the volume, there is nothing to test, or no host can take the data.
pub fn plan_verify(state: &State, name: &str, request: &VolumeVerify, snapshot: &Snapshot) -> Result<Operation, Error> {
    state.volumes.get(name).ok_or_else(|| Error::NotFound("volume", shown(name)))?;
    replace::require_in_snapshot(name, snapshot)?;
    let target = targets::resolve(state, name, Some(&snapshot.target))?.name.clone();
    let spec = settings::backup(state, name).and_then(|backup| backup.verify.clone()).unwrap_or_default();
    let room = Room::of(state);
    let (service, ordinal) = user(state, &room.units, name, request.service.as_ref().or(spec.service.as_ref()))?;
    require_container(state, service, ordinal, name).map_err(Error::Conflict)?;
    let drill = test(service, ordinal, request, &spec)?;
    let mounted = volumes::mounted(state, service, ordinal).into_iter().map(|(other, _)| other);
    let others = mounted.filter(|other| other != name && snapshot.volumes.contains(other));
    let names: Vec<String> = [name.to_owned()].into_iter().chain(others.collect::<Names>()).collect();
    let has_room = |to: u32| {
        hosts::require(state, to, &[Tool::Restic, Tool::Checks])?;
        hosts::require_bytes(state, snapshot.size_bytes.filter(|_| names.len() == snapshot.volumes.len()), to)
    };
    // The volume's own host has the image and the secrets already.
    let own = group::locate(state, name).node_id;
    let to = match request.host.as_ref().or(spec.host.as_ref()) {
        Some(host) => hosts::named(state, host).and_then(|to| has_room(to).map(|()| to))?,
        None if has_room(own).is_ok() => own,
        None => {
            hosts::choose(state, 0, |to| has_room(to).and_then(|()| room.require_suitable(&[name.into()].into(), to)))?
        }
    };
    let volume = |name: &String| {
        let stack = group::locate(state, name).stack;
        OperationVolume { name: name.clone(), source: name.clone(), stack, ..OperationVolume::default() }
    };
    Ok(Operation {
        target,
        snapshot: snapshot.id.clone(),
        point_ms: ledger::time_ms(snapshot),
        drill: Some(drill),
        from_host: String::new(),
        ..plan::operation(state, OperationKind::Verify, names.iter().map(volume).collect(), to)
    })
}

/// The service whose image a drill runs, and the ordinal of its replica with this volume.
fn user<'a>(
    state: &'a State,
    units: &[Unit<'a>],
    name: &str,
    wanted: Option<&String>,
) -> Result<(&'a Service, u32), Error> {
    let stack =
        settings::of(state, &state.volumes[name]).map_or(state.volumes[name].stack.as_str(), |entry| entry.stack);
    let units =
        units.iter().filter(|unit| unit.volumes.contains(name) && (stack.is_empty() || unit.primary.stack == stack));
    let all = units.flat_map(|unit| unit.services(state).map(|service| (service, unit.ordinal)));
    let is_wanted =
        |(service, _): &(&Service, u32)| wanted.is_none_or(|own| *own == service.name || *own == service.path());
    let mut all: Vec<(&Service, u32)> =
        all.filter(|(service, ordinal)| is_mounted_by(state, service, *ordinal, name)).filter(is_wanted).collect();
    all.sort_by_key(|(service, ordinal)| (service.id, *ordinal));
    all.dedup_by_key(|(service, _)| service.id);
    match (&all[..], wanted) {
        ([only], _) => Ok(*only),
        ([], Some(wanted)) => {
            Err(Error::Invalid(format!("no service `{}` of its stack mounts volume {name}", shown(wanted))))
        }
        ([], None) => Err(Error::Conflict(format!("no service of its stack mounts volume {name}: deploy one first"))),
        _ => Err(Error::Invalid(format!("several services mount volume {name}: choose one with `--service`"))),
    }
}

fn test(service: &Service, ordinal: u32, request: &VolumeVerify, spec: &VerifySpec) -> Result<DrillPlan, Error> {
    let mut drill = DrillPlan::default();
    (drill.service_id, drill.ordinal) = (service.id, ordinal);
    drill.command.clone_from(if request.command.is_empty() { &spec.command } else { &request.command });
    drill.timeout_ms = request.timeout_ms.or(spec.timeout_ms).unwrap_or(TIMEOUT_MS);
    check_command(&drill.command).map_err(|why| Error::Invalid(format!("the command {why}")))?;
    if !COMMAND_TIMEOUT_MS.contains(&drill.timeout_ms) {
        let [least, most] = [*COMMAND_TIMEOUT_MS.start(), *COMMAND_TIMEOUT_MS.end()].map(duration_ms);
        return Err(Error::Invalid(format!("the timeout must be between {least} and {most}")));
    }
    // Otherwise only the host can tell whether the image has one.
    let own = &service.spec;
    if drill.command.is_empty() && own.engine.no_healthcheck && own.healthcheck.is_none() && own.health_check.is_none()
    {
        return Err(Error::Invalid(format!(
            "service {} has no health check: give the drill a command",
            service.path()
        )));
    }
    Ok(drill)
}

/// Fails unless a replica runs from an image and mounts this volume.
fn require_container(state: &State, service: &Service, ordinal: u32, name: &str) -> Result<(), String> {
    let why = match () {
        () if service.spec.image.is_none() || runtime::of(state, service) != RuntimeKind::Docker => {
            "does not run from an image, which a drill needs".to_owned()
        }
        () if !is_mounted_by(state, service, ordinal, name) => format!("does not mount volume {name}"),
        () => return Ok(()),
    };
    Err(format!("service {} {why}", service.path()))
}

pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    let plan = operation.drill.clone().unwrap_or_default();
    let service = state.services.get(&plan.service_id).ok_or_else(|| Flow::Failed("its service was removed".into()))?;
    require_container(state, service, plan.ordinal, operation.volume()).map_err(Flow::Failed)?;
    let (was_assigned, outcome) = (operation.is_assigned, run_task(state, operation));
    // Waiting for the repository is not part of the recovery.
    if !was_assigned && operation.is_assigned {
        operation.step_ms = now_ms;
    }
    outcome?;
    operation.recovery_ms = Some(operation.recovery_ms.unwrap_or(0) + now_ms.saturating_sub(operation.step_ms));
    if operation.step == OperationStep::Receiving {
        // The host may have to pull the image first.
        operation.enter(OperationStep::Checking, Some(plan.timeout_ms.saturating_add(3 * STEP_MAX_MS)), now_ms);
        return Ok(());
    }
    note_passed(state, operation, now_ms);
    Err(Flow::Succeeded)
}

/// A drill verifies a volume only with a snapshot of its present data that the server relies on.
fn note_passed(state: &mut State, operation: &mut Operation, now_ms: u64) {
    note_restored(state, operation);
    let (name, Operation { target, snapshot, .. }) = (operation.volume().to_owned(), &*operation);
    let is_current = ledger::find(state, target, snapshot)
        .is_some_and(|record| !record.is_doubtful && ledger::has_present_data(state, record, &name));
    let mut passed = PassedDrill::default();
    (passed.target, passed.snapshot, passed.at_ms) = (target.clone(), snapshot.clone(), now_ms);
    passed.recovery_ms = operation.recovery_ms.unwrap_or(0);
    let (took, by) = (duration_ms(passed.recovery_ms / 100 * 100), &operation.by);
    let message = format!("snapshot {} in target {target} recovered in {took}, by {by}", short_id(snapshot));
    state.record(now_ms, EventKind::VolumeVerified, &name, message);
    match is_current {
        true => identity::edit(state, &name, |volume| volume.verification.passed = Some(passed)),
        false => {
            operation.warning =
                "the volume does not count as verified, because this is not known to be a backup of its present data"
                    .into()
        }
    }
}

/// Notes that a snapshot was restored, or for a drill that it has passed.
pub(super) fn note_restored(state: &mut State, operation: &Operation) {
    // The snapshot of another fleet shows nothing about this one's.
    let is_ordered = ledger::find(state, &operation.target, &operation.snapshot).is_some();
    let is_settled = |failure: &FailedRestore| {
        let is_drill = operation.kind == OperationKind::Verify;
        (is_drill || !failure.is_drill)
            && ((is_ordered && failure.time_ms <= operation.point_ms) || failure.snapshot == operation.snapshot)
    };
    for name in sources(operation) {
        if state.volumes.get(name).and_then(|volume| volume.verification.failure.as_ref()).is_some_and(is_settled) {
            identity::edit(state, name, |volume| volume.verification.failure = None);
        }
    }
}

/// The volumes about whose backups a restore or a drill is evidence.
fn sources(operation: &Operation) -> impl Iterator<Item = &String> {
    let count = if operation.kind == OperationKind::Verify { 1 } else { usize::MAX };
    operation.volumes.iter().take(count).map(|volume| &volume.source)
}

/// Whether the host tried to read the snapshot and could not. A full disk or a silent host shows nothing about it.
fn is_unreadable(state: &State, operation: &Operation) -> bool {
    let is_full = |why: &str| NO_SPACE_SIGNS.iter().any(|sign| why.contains(*sign));
    let status = reports::status(state, operation.to, &ids::id(operation));
    operation.step == OperationStep::Receiving && matches!(status, Some(TaskStatus::Failed(why)) if !is_full(why))
}

/// Records a restore that could not read its snapshot, or a drill that failed.
pub(super) fn note_failure(state: &mut State, operation: &Operation) {
    let is_drill = operation.kind == OperationKind::Verify;
    // Nobody sees the result of a scheduled drill, so the status has to show every failure.
    let is_failed_drill =
        is_drill && (operation.step == OperationStep::Checking || operation.origin == Origin::Schedule);
    let is_failed_download = (is_drill || operation.kind == OperationKind::Restore) && is_unreadable(state, operation);
    let is_abandoned = operation.drill.as_ref().is_some_and(|plan| !state.services.contains_key(&plan.service_id));
    if operation.state != OperationState::Failed || !(is_failed_drill || is_failed_download) || is_abandoned {
        return;
    }
    let mut failure = FailedRestore::default();
    (failure.target, failure.snapshot) = (operation.target.clone(), operation.snapshot.clone());
    // A host dates its snapshots, and one from the future would stand against every later drill.
    failure.time_ms = operation.point_ms.min(operation.started_ms);
    failure.is_drill = is_drill && operation.step == OperationStep::Checking;
    let what = if is_drill { "drill" } else { "restore" };
    failure.error = format!("the {what} of snapshot {} failed: {}", short_id(&operation.snapshot), operation.message);
    let is_own = |name: &&String| {
        let stack = state.volumes.get(*name).map(|volume| &volume.stack);
        stack.is_some_and(|stack| {
            [stack, &operation.stack].iter().any(|one| one.is_empty()) || *stack == operation.stack
        })
    };
    for name in sources(operation).filter(is_own).cloned().collect::<Vec<_>>() {
        identity::edit(state, &name, |volume| record_failure(volume, failure.clone()));
    }
    if operation.step == OperationStep::Receiving {
        checks::hasten(state, &operation.target);
    }
}

fn record_failure(volume: &mut Volume, mut failure: FailedRestore) {
    let verification = &mut volume.verification;
    // The failure of an older snapshot does not settle that of a newer one.
    if let Some(earlier) = &verification.failure {
        if earlier.time_ms > failure.time_ms {
            (failure.target, failure.snapshot, failure.time_ms) =
                (earlier.target.clone(), earlier.snapshot.clone(), earlier.time_ms);
        }
        failure.is_drill |= earlier.is_drill;
    }
    verification.failure = Some(failure);
    verification.passed.iter_mut().for_each(|passed| passed.is_revoked = true);
}

/// The schedule of a volume's drills and its time zone.
fn planned_for(backup: Option<&BackupSpec>) -> Option<String> {
    Some(format!("{} {}", backup?.verify.as_ref()?.schedule.as_ref()?, backup?.time_zone))
}

/// Plans the next drill of each volume. Any number of missed times leads to one drill.
fn plan_times(state: &mut State, now_ms: u64) {
    let changed = settings::all(state).filter_map(|(volume, entry)| {
        let (record, backup) = (&volume.verification, entry.and_then(|entry| entry.spec.backup.as_ref()));
        let key = planned_for(backup).unwrap_or_default();
        let is_due = record.planned_for == key && record.next_ms.is_some_and(|next_ms| next_ms <= now_ms);
        // An earlier leader may have lacked the time zone.
        if record.planned_for == key && !is_due && (key.is_empty() || record.next_ms.is_some()) {
            return None;
        }
        let next_ms = backup.and_then(settings::drill_calendar).and_then(|calendar| calendar.ok()?.next_ms(now_ms));
        let has_changed = record.planned_for != key || record.next_ms != next_ms;
        has_changed.then(|| (volume.name.clone(), key, next_ms, is_due.then_some(now_ms)))
    });
    for (name, key, next_ms, due_ms) in changed.collect::<Vec<_>>() {
        identity::edit(state, &name, |Volume { verification, .. }| {
            (verification.planned_for, verification.next_ms, verification.due_ms) = (key, next_ms, due_ms);
        });
    }
}

/// The volumes whose drill can start as soon as its time (unix ms) has come. It waits for the first backup.
fn due(state: &State) -> impl Iterator<Item = (u64, &Arc<Volume>)> {
    let is_running = |name: &str| {
        state.running_operations().all.iter().any(|one| one.kind == OperationKind::Verify && one.volume() == name)
    };
    let due = state.volumes.values().filter_map(|volume| Some((volume.verification.due_ms?, volume)));
    due.filter(move |(_, volume)| !volume.backup.snapshot.is_empty() && !is_running(&volume.name))
}

pub(super) fn deadline_ms(state: &State) -> Option<u64> {
    let planned = state.volumes.values().filter_map(|volume| volume.verification.next_ms);
    due(state).map(|(due_ms, _)| due_ms).chain(planned).min()
}

pub(super) fn resume(state: &mut State, now_ms: u64) {
    let ahead = due(state).filter(|(due_ms, _)| *due_ms > now_ms).map(|(_, volume)| volume.name.clone());
    for name in ahead.collect::<Vec<_>>() {
        identity::edit(state, &name, |volume| volume.verification.due_ms = Some(now_ms));
    }
}

pub(super) fn follow(state: &mut State, now_ms: u64) {
    plan_times(state, now_ms);
    let ready = due(state).filter(|(due_ms, _)| *due_ms <= now_ms).take(STARTS_MAX);
    for volume in ready.map(|(_, volume)| volume.clone()).collect::<Vec<_>>() {
        let (name, snapshot) = (&volume.name, last_snapshot(state, &volume));
        let planned = plan_verify(state, name, &VolumeVerify::default(), &snapshot);
        let scheduled = planned.map(|planned| Operation { origin: Origin::Schedule, ..planned });
        let started = scheduled.and_then(|operation| request::start(state, operation, "schedule", now_ms));
        let retry_ms = matches!(started, Err(Error::Unavailable(_))).then_some(now_ms + RETRY_MS);
        identity::edit(state, name, |volume| volume.verification.due_ms = retry_ms);
        if let (Err(error), None) = (started, retry_ms) {
            let mut failure = FailedRestore::default();
            (failure.target, failure.snapshot) = (snapshot.target, snapshot.id);
            failure.error = format!("the scheduled drill cannot start: {error}");
            if volume.verification.failure.as_ref().is_none_or(|known| known.error != failure.error) {
                state.record(now_ms, EventKind::VolumeOperationFailed, name, failure.error.clone());
            }
            identity::edit(state, name, |volume| record_failure(volume, failure));
        }
    }
}

/// A volume's last snapshot, as far as the server knows it without a listing.
fn last_snapshot(state: &State, volume: &Volume) -> Snapshot {
    let record = ledger::find(state, &volume.backup.target, &volume.backup.snapshot);
    Snapshot {
        id: volume.backup.snapshot.clone(),
        target: volume.backup.target.clone(),
        time: remuda_api::moment::rfc3339(volume.backup.last_ms),
        volumes: record
            .map_or_else(|| vec![volume.name.clone()], |record| record.generations.keys().cloned().collect()),
        size_bytes: record.and_then(|record| record.size_bytes),
        ..Snapshot::default()
    }
}
