//! Starts scheduled backups and standby updates, and records their results with the volumes.

use std::ops::RangeInclusive;

use remuda_api::event::EventKind;
use remuda_api::volume::FEATURE;
use remuda_api::volume::operation::{OperationKind, OperationState};
use remuda_api::volume::spec::{BackupSpec, StandbySpec};

use super::{Error, cleanup, group, hosts, ids, plan, reports, request, settings};
use crate::state::{Attempts, BackupRecord, Operation, Origin, StandbyCopy, State, Volume};
use crate::volumes::identity;

/// Operations that one change starts. Each plan reads all services, and the next change starts the others.
const STARTS_MAX: usize = 32;
/// The first and the longest delay after a failed backup. Each attempt can pause the containers.
const BACKUP_RETRY_MS: RangeInclusive<u64> = 60_000..=3_600_000;
/// The first delay after an attempt that did not touch the containers, or after a failed standby update.
const QUICK_RETRY_MS: u64 = 5_000;
/// A host that is not ready is reported as an error after this many attempts, which outlast a change of the leader.
const QUIET_FAILURES: u32 = 3;
/// A backup is late one period after it was due, within these limits.
const LATE_AFTER_MS: RangeInclusive<u64> = 60_000..=2 * 3_600_000;
/// The least time between two standby updates, if one takes longer than their interval.
const STANDBY_GAP_MS: u64 = 1_000;

pub(super) fn follow(state: &mut State, now_ms: u64) {
    let changed = settings::all(state).filter_map(|(volume, entry)| {
        let spec = entry.map(|entry| entry.spec);
        let backup = planned(volume, spec.and_then(|spec| spec.backup.as_ref()), now_ms);
        let has_standby = spec.is_some_and(|spec| spec.standby.is_some()) && has_data(volume);
        let is_new = has_standby != (volume.standby.since_ms != 0);
        (backup.is_some() || is_new).then(|| (volume.name.clone(), backup, is_new.then_some(has_standby)))
    });
    for (name, backup, has_standby) in changed.collect::<Vec<_>>() {
        identity::edit(state, &name, |volume| {
            volume.backup = backup.unwrap_or_else(|| volume.backup.clone());
            if let Some(has_standby) = has_standby {
                volume.standby.since_ms = if has_standby { now_ms.max(1) } else { 0 };
                volume.standby.attempts = Attempts::default();
            }
        });
    }
    let candidates = due(state).filter(|(due_ms, ..)| *due_ms <= now_ms).take(STARTS_MAX);
    for (name, kind) in candidates.map(|(_, kind, volume)| (volume.name.clone(), kind)).collect::<Vec<_>>() {
        let volume = &state.volumes[&name];
        // An operation that has just started may include this volume.
        let Some(entry) = settings::of(state, volume).filter(|_| !is_blocked(state, &name, kind)) else { continue };
        let planned = match &entry.spec.standby {
            Some(spec) if kind == OperationKind::Standby => plan::standby(state, &name, spec),
            _ => plan::scheduled_backup(state, &name, entry),
        };
        if let Err(error) = planned.and_then(|operation| request::start(state, operation, "schedule", now_ms)) {
            note_rejection(state, &name, kind, &error, now_ms);
        }
    }
}

/// Keeps a clock that was set back from postponing backups and standby updates.
pub(super) fn resume(state: &mut State, now_ms: u64) {
    let latest_ms = |volume: &Volume| {
        let copy_ms = volume.standby.copy.as_ref().map_or(0, |copy| copy.time_ms);
        copy_ms.max(volume.backup.last_ms).max(volume.backup.attempts.retry_ms).max(volume.standby.attempts.retry_ms)
    };
    let ahead = state.volumes.values().filter(|volume| latest_ms(volume) > now_ms);
    for name in ahead.map(|volume| volume.name.clone()).collect::<Vec<_>>() {
        identity::edit(state, &name, |Volume { backup, standby, .. }| {
            let copy_ms = standby.copy.as_mut().map(|copy| &mut copy.time_ms);
            let others = [&mut backup.last_ms, &mut backup.attempts.retry_ms, &mut standby.attempts.retry_ms];
            others.into_iter().chain(copy_ms).for_each(|time_ms| *time_ms = now_ms.min(*time_ms));
        });
    }
}

fn has_data(volume: &Volume) -> bool {
    volume.node_id != 0 || !volume.copies.is_empty()
}

/// The backup record with its next time, if that has changed. Any number of missed times leads to one backup.
fn planned(volume: &Volume, spec: Option<&BackupSpec>, now_ms: u64) -> Option<BackupRecord> {
    let record = &volume.backup;
    let scheduled = spec.filter(|_| has_data(volume)).and_then(|spec| Some((spec, spec.schedule.as_ref()?)));
    let Some((spec, schedule)) = scheduled else {
        let is_stale = !record.planned_for.is_empty() || (spec.is_none() && record.attempts != Attempts::default());
        let BackupRecord { target, last_ms, snapshot, failed_request, .. } = is_stale.then_some(record)?.clone();
        return Some(BackupRecord { target, last_ms, snapshot, failed_request, ..BackupRecord::default() });
    };
    let key = format!("{schedule} {} {}", spec.time_zone, spec.target);
    let due_ms = record.next_ms.filter(|next_ms| record.planned_for == key && *next_ms <= now_ms);
    if record.planned_for == key && due_ms.is_none() {
        return None;
    }
    let mut next = BackupRecord { planned_for: key, ..record.clone() };
    match settings::calendar(spec)? {
        Ok(calendar) => {
            next.next_ms = calendar.next_ms(now_ms);
            let period_ms = |due_ms| calendar.next_ms(due_ms).map_or(u64::MAX, |after_ms| after_ms - due_ms);
            let late_ms = due_ms.map(|ms| ms + period_ms(ms).clamp(*LATE_AFTER_MS.start(), *LATE_AFTER_MS.end()));
            (next.late_ms, next.attempts.retry_ms) = (record.late_ms.or(late_ms), 0);
        }
        // This server may lack a time zone that the previous leader had. The next change tries again.
        Err((field, why)) => {
            (next.planned_for, next.next_ms, next.attempts.error) = (String::new(), None, format!("`{field}` {why}"));
        }
    }
    (next != *record).then_some(next)
}

/// Whether the recorded standby copy would be there for a failover, as far as the server knows.
pub(super) fn is_available(state: &State, volume: &Volume, copy: &StandbyCopy) -> bool {
    let is_listed = reports::has_copy(state, copy.node_id, &copy.id, std::slice::from_ref(&volume.name)) != Some(false);
    is_listed && copy.node_id != volume.node_id && !hosts::is_gone(state, copy.node_id)
}

fn standby_due_ms(state: &State, volume: &Volume, spec: &StandbySpec) -> u64 {
    let is_placed_well =
        |copy: &StandbyCopy| match spec.host.as_ref().filter(|host| !host.eq_ignore_ascii_case(&volume.host)) {
            Some(host) => host.eq_ignore_ascii_case(&copy.host),
            None => plan::may_keep(state, volume.node_id, copy.node_id),
        };
    let current = volume.standby.copy.as_ref().filter(|_| !volume.standby.is_outdated);
    let current = current.filter(|copy| is_available(state, volume, copy) && is_placed_well(copy));
    current.map_or(0, |copy| copy.time_ms.saturating_add(spec.every_ms)).max(volume.standby.attempts.retry_ms)
}

/// The operations that can start as soon as their time (unix ms) has come.
fn due(state: &State) -> impl Iterator<Item = (u64, OperationKind, &Volume)> {
    let configured = settings::all(state).filter_map(|(volume, entry)| Some((&**volume, entry?)));
    configured.flat_map(move |(volume, entry)| {
        let found = group::locate(state, &volume.name);
        let is_created = !found.id.is_empty() || !state.has_feature(found.node_id, FEATURE);
        let can_start =
            has_data(volume) && (found.node_id == 0 || (hosts::is_ready(state, found.node_id) && is_created));
        let backup = volume.backup.late_ms.map(|_| (volume.backup.attempts.retry_ms, OperationKind::Backup));
        let standby =
            entry.spec.standby.as_ref().map(|spec| (standby_due_ms(state, volume, spec), OperationKind::Standby));
        let all = backup.into_iter().chain(standby).map(move |(due_ms, kind)| (due_ms, kind, volume));
        all.filter(move |(_, kind, _)| can_start && !is_blocked(state, &volume.name, *kind))
    })
}

fn is_blocked(state: &State, name: &str, kind: OperationKind) -> bool {
    state.running_operations().on(name).iter().any(|other| {
        let is_own = other.origin == Origin::Schedule && (kind == OperationKind::Standby || other.volume() == name);
        other.is_replacing() || (other.kind == kind && is_own)
    })
}

pub(super) fn deadline_ms(state: &State) -> Option<u64> {
    let planned = state.volumes.values().filter_map(|volume| volume.backup.next_ms);
    due(state).map(|(due_ms, ..)| due_ms).chain(planned).min()
}

fn attempts(volume: &mut Volume, kind: OperationKind) -> &mut Attempts {
    if kind == OperationKind::Standby { &mut volume.standby.attempts } else { &mut volume.backup.attempts }
}

/// Counts a failure and doubles the delay. `error` replaces the recorded one.
fn note_failure(state: &mut State, name: &str, kind: OperationKind, first_ms: u64, error: Option<&str>, now_ms: u64) {
    let spec = state.volumes.get(name).and_then(|volume| settings::of(state, volume)?.spec.standby.as_ref());
    let every_ms = spec.filter(|_| kind == OperationKind::Standby).map_or(u64::MAX, |spec| spec.every_ms);
    identity::edit(state, name, |volume| {
        let attempts = attempts(volume, kind);
        attempts.back_off(first_ms, every_ms.min(*BACKUP_RETRY_MS.end()), now_ms);
        attempts.error = error.map_or_else(|| attempts.error.clone(), str::to_owned);
    });
}

fn recorded<'a>(state: &'a State, name: &str, kind: OperationKind) -> Option<&'a Attempts> {
    let volume = state.volumes.get(name)?;
    Some(if kind == OperationKind::Standby { &volume.standby.attempts } else { &volume.backup.attempts })
}

fn note_rejection(state: &mut State, name: &str, kind: OperationKind, error: &Error, now_ms: u64) {
    let before = recorded(state, name, kind).cloned().unwrap_or_default();
    let is_quiet = matches!(error, Error::Unavailable(_)) && before.failures < QUIET_FAILURES;
    let text = (!is_quiet).then(|| error.to_string());
    if let Some(why) = text.as_ref().filter(|_| before.error.is_empty()) {
        let what = if kind == OperationKind::Standby { "standby update" } else { "scheduled backup" };
        state.record(now_ms, EventKind::VolumeOperationFailed, name, format!("the {what} cannot start: {why}"));
    }
    note_failure(state, name, kind, QUICK_RETRY_MS, text.as_deref(), now_ms);
}

/// Whether a scheduled operation is the first of a series to fail. The others cause no events.
pub(super) fn is_new_failure(state: &State, operation: &Operation) -> bool {
    let is_first = match operation.kind {
        // A check has events of its own.
        OperationKind::Check => false,
        OperationKind::Verify => {
            state.volumes.get(operation.volume()).is_some_and(|it| it.verification.failure.is_none())
        }
        kind => recorded(state, operation.volume(), kind).is_none_or(|attempts| attempts.error.is_empty()),
    };
    operation.state == OperationState::Failed && is_first
}

/// The volumes of an operation that still have the data that it read.
fn unchanged(state: &State, operation: &Operation) -> Vec<String> {
    let all = operation.volumes.iter().filter(|volume| group::locate(state, &volume.name).id == volume.id);
    all.map(|volume| volume.name.clone()).collect()
}

/// Records an uploaded snapshot with the volumes whose `backup` setting does not name another target.
pub(super) fn note_backup(state: &mut State, operation: &Operation) {
    for name in operation.names() {
        let has_other_target = settings::backup(state, &name).is_some_and(|spec| spec.target != operation.target);
        identity::edit(state, &name, |volume| {
            volume.verification.missing.remove(&operation.target);
            let record = &mut volume.backup;
            record.failed_request = None;
            if has_other_target {
                return;
            }
            if record.last_ms <= operation.point_ms {
                (record.target, record.snapshot) = (operation.target.clone(), operation.snapshot.clone());
                record.last_ms = operation.point_ms;
            }
            record.attempts = Attempts::default();
            if operation.origin == Origin::Schedule && name == operation.volume() {
                record.late_ms = None;
            }
        });
    }
}

/// Records the end of a backup or a standby update.
pub(super) fn note_result(state: &mut State, operation: &Operation, now_ms: u64) {
    let (kind, first) = (operation.kind, operation.volume().to_owned());
    if (kind, operation.origin, operation.state) == (OperationKind::Backup, Origin::User, OperationState::Failed) {
        let failure = (operation.target.clone(), operation.message.clone());
        identity::edit(state, &first, |volume| volume.backup.failed_request = Some(failure));
    }
    let names = match kind {
        OperationKind::Standby => unchanged(state, operation),
        OperationKind::Backup
            if settings::backup(state, &first).is_some_and(|spec| spec.target == operation.target) =>
        {
            vec![first]
        }
        _ => return,
    };
    if kind == OperationKind::Standby && operation.state == OperationState::Succeeded {
        note_standby(state, operation, &names, now_ms);
    }
    let first_ms = if kind == OperationKind::Standby { QUICK_RETRY_MS } else { *BACKUP_RETRY_MS.start() };
    for name in &names {
        match operation.state {
            OperationState::Failed => note_failure(state, name, kind, first_ms, Some(&operation.message), now_ms),
            OperationState::Cancelled if operation.origin == Origin::Schedule => {
                note_failure(state, name, kind, first_ms, None, now_ms);
            }
            OperationState::Succeeded if operation.has_problem => {
                identity::edit(state, name, |volume| attempts(volume, kind).error.clone_from(&operation.warning));
            }
            _ => {}
        }
    }
}

/// Records the new standby copy, and only then lets the previous one be deleted.
fn note_standby(state: &mut State, operation: &Operation, names: &[String], now_ms: u64) {
    let (id, host) = (ids::standby_copy(&operation.id), operation.to_host.clone());
    let copy = StandbyCopy { id, node_id: operation.to, host, time_ms: operation.point_ms, volumes: operation.names() };
    let recorded = |name: &String| state.volumes.get(name)?.standby.copy.as_ref();
    // A copy that has a volume outside this group, or one that was abandoned, may be the last one of that volume.
    let is_superseded =
        |old: &&StandbyCopy| old.volumes.iter().all(|name| names.contains(name) && recorded(name) == Some(old));
    let superseded: Vec<StandbyCopy> = names.iter().filter_map(recorded).filter(is_superseded).cloned().collect();
    for name in names {
        identity::edit(state, name, |volume| {
            (volume.standby.copy, volume.standby.is_outdated) = (Some(copy.clone()), false);
            volume.standby.attempts = Attempts { retry_ms: now_ms + STANDBY_GAP_MS, ..Attempts::default() };
        });
    }
    for old in superseded {
        cleanup::discard(state, old.node_id, &old.id, now_ms);
    }
}
