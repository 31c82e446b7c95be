//! Lists and checks the backup targets, on a schedule or on request.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep};
use remuda_api::volume::target::{READ_ALL_BYTES, TargetCheck};

use super::advance::{Flow, Step, run_task};
use super::backups::listed;
use super::{Error, end, hosts, ledger, plan, request, targets};
use crate::state::{Attempts, BackupTarget, Operation, Origin, SnapshotRecord, State, TargetChecks};
use crate::volumes::identity;

const HOUR_MS: u64 = 3_600_000;
/// The defaults of a target. A listing reads one small file for each snapshot, so it runs more often than a check.
const EVERY_MS: u64 = 24 * HOUR_MS;
const READ_BYTES: u64 = 256 << 20;
const LIST_EVERY_MS: u64 = HOUR_MS;
/// The first and the longest delay after a check that could not run.
const RETRY_MS: RangeInclusive<u64> = 60_000..=HOUR_MS;
/// The newest records that a check looks for. Their IDs are stored with the operation and sent in an assignment.
const SNAPSHOTS_MAX: usize = 2_000;

/// The time between two checks of a target, or 0.
pub fn every_ms(target: &BackupTarget) -> u64 {
    target.check_every_ms.unwrap_or(EVERY_MS)
}

pub(super) fn edit(state: &mut State, target: &str, change: impl FnOnce(&mut TargetChecks)) {
    let Some(mut checks) = state.volume_target_checks.get(target).map(|stored| TargetChecks::clone(stored)) else {
        return;
    };
    change(&mut checks);
    if *state.volume_target_checks[target] != checks {
        state.volume_target_checks.insert(target.to_owned(), Arc::new(checks));
    }
}

/// Describes a check that a user has requested.
///
/// # Errors
///
/// If the target is unknown, or no host can read it.
pub fn plan_check(state: &State, name: &str, request: &TargetCheck) -> Result<Operation, Error> {
    let target = targets::resolve(state, "", Some(name))?;
    let from = targets::checking_host(state, name, request.host.as_deref())?;
    let read_bytes = request.read_bytes.or(target.check_read_bytes).unwrap_or(READ_BYTES).min(READ_ALL_BYTES);
    Ok(Operation { read_bytes: Some(read_bytes), ..plan::on_target(state, OperationKind::Check, target, from) })
}

/// The targets that hold the last or the verified snapshot of a volume. Others have nothing to protect.
fn in_use(state: &State) -> BTreeSet<&str> {
    state.volumes.values().flat_map(|volume| ledger::relied_on(volume)).map(|(target, _)| target).collect()
}

/// When a target's data is to be read next. None if its checks are switched off.
pub(super) fn read_due_ms(target: &BackupTarget, checks: &TargetChecks) -> Option<u64> {
    let every_ms = Some(every_ms(target)).filter(|every_ms| *every_ms != 0)?;
    Some(if checks.read_ms == 0 { 0 } else { checks.read_ms.saturating_add(every_ms) })
}

/// The targets whose check can start as soon as its time (unix ms) has come.
fn due(state: &State) -> Vec<(u64, &BackupTarget)> {
    let used =
        if state.volume_targets.is_empty() || hosts::has_older_server(state) { BTreeSet::new() } else { in_use(state) };
    let is_running = |name: &str| {
        state.running_operations().all.iter().any(|one| one.kind == OperationKind::Check && one.target == name)
    };
    let due = used.into_iter().filter(|name| !is_running(name)).filter_map(|name| {
        let (target, checks) = (state.volume_targets.get(name)?, state.volume_target_checks.get(name)?);
        let read_ms = read_due_ms(target, checks);
        let listed_ms = (checks.listed_ms == 0 || checks.is_unconfirmed).then_some(0);
        let listed_ms = listed_ms.or(read_ms.map(|_| checks.listed_ms.saturating_add(LIST_EVERY_MS)));
        let due_ms = read_ms.into_iter().chain(listed_ms).min()?.max(checks.attempts.retry_ms);
        targets::checking_host(state, name, None).is_ok().then_some((due_ms, target.as_ref()))
    });
    due.collect()
}

pub(super) fn deadline_ms(state: &State) -> Option<u64> {
    due(state).into_iter().map(|(due_ms, _)| due_ms).min()
}

pub(super) fn follow(state: &mut State, now_ms: u64) {
    let new = state.volume_targets.keys().filter(|name| !state.volume_target_checks.contains_key(*name));
    for name in new.cloned().collect::<Vec<_>>() {
        note_added(state, &name, false, now_ms);
    }
    let ready = due(state).into_iter().filter(|(due_ms, _)| *due_ms <= now_ms);
    for name in ready.map(|(_, target)| target.name.clone()).collect::<Vec<_>>() {
        let Ok(planned) = plan_check(state, &name, &TargetCheck::default()) else { continue };
        let read_ms = read_due_ms(&state.volume_targets[&name], &state.volume_target_checks[&name]);
        let read_bytes = planned.read_bytes.filter(|_| read_ms.is_some_and(|due_ms| due_ms <= now_ms));
        // `due` has excluded the only reason to reject a scheduled check.
        let _ =
            request::start(state, Operation { origin: Origin::Schedule, read_bytes, ..planned }, "schedule", now_ms);
    }
}

pub(super) fn resume(state: &mut State, now_ms: u64) {
    for name in state.volume_target_checks.keys().cloned().collect::<Vec<_>>() {
        edit(state, &name, |TargetChecks { listed_ms, read_ms, attempts, .. }| {
            [listed_ms, read_ms, &mut attempts.retry_ms].into_iter().for_each(|ms| *ms = now_ms.min(*ms));
        });
    }
}

/// Notes that a target was added or replaced. Nothing that is known about one location holds for another.
pub(super) fn note_added(state: &mut State, name: &str, is_relocated: bool, now_ms: u64) {
    let before = state.volume_target_checks.get(name);
    let mut checks = before.filter(|_| !is_relocated).map(|old| TargetChecks::clone(old)).unwrap_or_default();
    checks.recorded_since_ms = before.map_or(now_ms, |before| before.recorded_since_ms);
    (checks.listed_ms, checks.attempts.retry_ms) = (0, 0);
    if is_relocated {
        checks.is_unconfirmed = in_use(state).contains(name);
        revoke_drills(state, name);
        for operation in state.running_operations().all.clone().iter().filter(|one| one.target == name) {
            if !matches!(operation.step, OperationStep::Stopping | OperationStep::Switching | OperationStep::Starting) {
                end::cancel(state, operation, &format!("cancelled because target {name} was replaced"), now_ms);
            }
        }
    }
    state.volume_target_checks.insert(name.to_owned(), Arc::new(checks));
}

/// Removes everything that is known about the repository of a removed target.
pub(super) fn note_removed(state: &mut State, name: &str) {
    state.volume_target_checks.remove(name);
    state.volume_snapshots.retain(|_, record| record.target != name);
    revoke_drills(state, name);
}

/// Notes that a host has a target's directory and another one lacks it, or with 0 that no host is known to lack it.
pub fn note_only_host(state: &mut State, target: &str, node_id: u32) {
    edit(state, target, |checks| checks.only_node_id = node_id);
}

/// Notes that a host has opened a target.
pub(super) fn note_access(state: &mut State, target: &str, node_id: u32) {
    if state.volume_target_checks.get(target).is_some_and(|checks| checks.only_node_id != node_id) {
        note_only_host(state, target, 0);
    }
}

/// Makes a target's next check due, because something could not be read from it.
pub(super) fn hasten(state: &mut State, target: &str) {
    edit(state, target, |checks| (checks.listed_ms, checks.read_ms) = (0, 0));
}

fn revoke_drills(state: &mut State, target: &str) {
    let passed =
        state.volumes.values().filter(|one| one.verification.passed.as_ref().is_some_and(|it| it.target == target));
    for name in passed.map(|volume| volume.name.clone()).collect::<Vec<_>>() {
        identity::edit(state, &name, |volume| {
            volume.verification.passed.iter_mut().for_each(|it| it.is_revoked = true)
        });
    }
}

/// The snapshots that a target should have.
fn expected(state: &State, target: &str) -> Vec<String> {
    let mut records: Vec<&SnapshotRecord> = ledger::of_target(state, target).collect();
    records.sort_by_key(|record| std::cmp::Reverse(record.time_ms));
    let relied_on = state.volumes.values().flat_map(|volume| ledger::relied_on(volume));
    let relied_on = relied_on.filter(|(own, _)| *own == target).map(|(_, id)| id);
    let all: BTreeSet<&String> = relied_on.chain(records.iter().take(SNAPSHOTS_MAX).map(|record| &record.id)).collect();
    all.into_iter().cloned().collect()
}

pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    let was_assigned = operation.is_assigned;
    let outcome = run_task(state, operation);
    if !was_assigned && operation.is_assigned {
        operation.snapshots = expected(state, &operation.target);
    }
    let (outcome, target) = (outcome?, operation.target.clone());
    let lacking: BTreeSet<&String> = outcome.missing.iter().collect();
    let (missing, present): (Vec<String>, Vec<String>) =
        operation.snapshots.iter().cloned().partition(|id| lacking.contains(id));
    ledger::set_doubt(state, &target, present.iter(), false);
    let lost = note_missing(state, &target, &missing);
    let damage = outcome.damage.filter(|_| operation.read_bytes.is_some()).map(|text| format!("it is damaged: {text}"));
    let is_new_damage =
        damage.is_some() && state.volume_target_checks.get(&target).is_some_and(|it| it.damage.is_empty());
    note_outcome(state, operation, damage.as_deref(), now_ms);
    let lost = Some(lost).filter(|ids| !ids.is_empty()).map(|ids| format!("it no longer has {}", listed(&ids)));
    for message in lost.iter().chain(damage.iter().filter(|_| is_new_damage)) {
        state.record(now_ms, EventKind::TargetProblem, &target, message.clone());
    }
    let faults: Vec<String> = damage.into_iter().chain(lost).collect();
    if state.volume_target_checks.get(&target).is_some_and(|checks| !checks.damage.is_empty()) {
        operation.warning = "an earlier check found damage, so only one with `--read all` can clear it".into();
    }
    // These faults are findings of a check that ran, which `note_failure` must not count.
    operation.has_problem = !faults.is_empty();
    Err(if faults.is_empty() { Flow::Succeeded } else { Flow::Failed(faults.join("; ")) })
}

fn note_outcome(state: &mut State, operation: &Operation, damage: Option<&str>, now_ms: u64) {
    if damage.is_some() {
        revoke_drills(state, &operation.target);
    }
    note_access(state, &operation.target, operation.from);
    edit(state, &operation.target, |checks| {
        (checks.listed_ms, checks.is_unconfirmed, checks.attempts) = (now_ms.max(1), false, Attempts::default());
        let Some(read_bytes) = operation.read_bytes else { return };
        match damage {
            Some(damage) => damage.clone_into(&mut checks.damage),
            None if read_bytes >= READ_ALL_BYTES => checks.damage.clear(),
            None => {}
        }
        checks.read_ms = now_ms.max(1);
        checks.passed_ms = checks.damage.is_empty().then_some(now_ms).or(checks.passed_ms);
    });
}

/// Removes the records of missing snapshots. Returns those that the server had no reason to think deleted.
fn note_missing(state: &mut State, target: &str, missing: &[String]) -> Vec<String> {
    let mut owners: BTreeMap<&String, BTreeSet<String>> = BTreeMap::new();
    for id in missing {
        let record = ledger::find(state, target, id).filter(|record| !record.is_doubtful);
        owners.entry(id).or_default().extend(record.into_iter().flat_map(|record| record.generations.keys().cloned()));
    }
    for volume in state.volumes.values().filter(|_| !missing.is_empty()) {
        for (_, id) in ledger::relied_on(volume).filter(|(own, _)| *own == target) {
            owners.get_mut(id).into_iter().for_each(|names| names.extend([volume.name.clone()]));
        }
    }
    for name in owners.values().flatten() {
        identity::edit(state, name, |volume| *volume.verification.missing.entry(target.to_owned()).or_default() += 1);
    }
    ledger::remove(state, target, missing);
    owners.into_iter().filter(|(_, names)| !names.is_empty()).map(|(id, _)| id.clone()).collect()
}

/// Records a check that could not run, and delays the next one.
pub(super) fn note_failure(state: &mut State, operation: &Operation, now_ms: u64) {
    let is_unfinished = operation.state != OperationState::Succeeded && !operation.has_problem;
    if operation.kind != OperationKind::Check || !is_unfinished {
        return;
    }
    let (target, has_failed) = (&operation.target, operation.state == OperationState::Failed);
    if operation.origin != Origin::Schedule {
        // The user may have chosen a host that cannot reach the target, so a listing has to confirm the failure.
        if has_failed {
            edit(state, target, |checks| checks.listed_ms = 0);
        }
        return;
    }
    if has_failed && state.volume_target_checks.get(target).is_some_and(|checks| checks.attempts.error.is_empty()) {
        state.record(now_ms, EventKind::TargetProblem, target, format!("its check failed: {}", operation.message));
    }
    edit(state, target, |TargetChecks { attempts, .. }| {
        attempts.back_off(*RETRY_MS.start(), *RETRY_MS.end(), now_ms);
        if has_failed {
            attempts.error.clone_from(&operation.message);
        }
    });
}
