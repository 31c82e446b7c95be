//! Operations, backups and standby copies as the API shows them. The rules for lateness are here.

use remuda_api::moment::rfc3339;
use remuda_api::volume::operation::{
    BackupStatus, OperationKind, OperationState, OperationStep, StandbyStatus, VolumeOperation,
};
use remuda_api::volume::report::TaskStatus;

use super::{evidence, group, hosts, ids, ledger, reports, schedule, settings};
use crate::state::{Operation, State, Volume};

/// A standby copy is late when it is older than two intervals, and at least this much older than one.
const STANDBY_GRACE_MS: u64 = 60_000;

/// Names an operation in a sentence, such as `move 3f2a9c0d1e4b`.
pub(super) fn title(operation: &Operation) -> String {
    let kind = match operation.kind {
        OperationKind::Move => "move",
        OperationKind::Backup => "backup",
        OperationKind::Restore if operation.is_revert() => "revert",
        OperationKind::Restore => "restore",
        OperationKind::Export => "export",
        OperationKind::Import => "import",
        OperationKind::Standby => "standby update",
        OperationKind::Failover => "failover",
        OperationKind::Verify => "drill",
        OperationKind::Check => "check",
        OperationKind::Forget => "deletion",
    };
    format!("{kind} {}", operation.id)
}

fn text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// The stored operations, or those of one volume, newest first.
pub fn operations<'a>(state: &'a State, volume: Option<&str>) -> Vec<&'a Operation> {
    let all = state.volume_operations.values().map(|operation| &**operation);
    let mut chosen: Vec<_> =
        all.filter(|one| volume.is_none_or(|name| one.all_names().any(|own| own == name))).collect();
    chosen.sort_by_key(|operation| std::cmp::Reverse((operation.revision, operation.started_ms)));
    chosen
}

pub fn operation(state: &State, operation: &Operation) -> VolumeOperation {
    let status = reports::status(state, ids::host(operation), &ids::id(operation));
    let (done_bytes, total_bytes) = match status.filter(|_| operation.is_running()) {
        Some(TaskStatus::Running { done_bytes, total_bytes, .. }) => (*done_bytes, *total_bytes),
        _ => (0, 0),
    };
    // Released clients reject a step that they do not know.
    let (step, checked) = match (operation.step, operation.kind) {
        (OperationStep::Checking, OperationKind::Verify | OperationKind::Check) => (operation.step, None),
        (OperationStep::Checking, OperationKind::Backup) => (OperationStep::Queued, Some("the target")),
        (OperationStep::Checking, _) => (OperationStep::Queued, Some("the destination")),
        (OperationStep::LastPass, _) if operation.is_direct => (OperationStep::Uploading, None),
        (step, _) => (step, None),
    };
    let message = text(&operation.message).or_else(|| Some(operation.ending.as_ref()?.reason.clone()));
    VolumeOperation {
        id: operation.id.clone(),
        kind: operation.kind,
        volumes: operation.names(),
        stack: text(&operation.stack),
        state: operation.state,
        step,
        from: text(&operation.from_host),
        to: text(&operation.to_host),
        done_bytes,
        total_bytes,
        message: message.or(checked.map(|what| format!("checking {what}"))),
        target: text(&operation.target),
        snapshot: text(&operation.snapshot),
        interruption_ms: operation.interruption_ms,
        recovery_ms: operation.recovery_ms.filter(|_| operation.state == OperationState::Succeeded),
        by: operation.by.clone(),
        started: rfc3339(operation.started_ms),
        finished: operation.finished_ms.map(rfc3339),
    }
}

/// The ID of the operation that is running on a volume. A requested one is preferred to a scheduled one.
pub fn current(state: &State, volume: &str) -> Option<String> {
    state.running_operations().on(volume).iter().min_by_key(|operation| operation.origin).map(|one| one.id.clone())
}

pub fn size_bytes(state: &State, volume: &Volume) -> Option<u64> {
    hosts::size_bytes(state, &[group::locate(state, &volume.name)])
}

/// None if the volume has no `backup` setting and has never been backed up.
pub fn backup(state: &State, volume: &Volume, now_ms: u64) -> Option<BackupStatus> {
    let (record, spec) = (&volume.backup, settings::of(state, volume).and_then(|entry| entry.spec.backup.as_ref()));
    let target = spec.map(|spec| spec.target.clone()).or_else(|| text(&record.target))?;
    // A snapshot in the target that the setting named before is not in this one.
    let has_snapshot = record.target == target && !record.snapshot.is_empty();
    let is_missing = spec.is_some() && !state.volume_targets.contains_key(&target);
    let missing = || format!("there is no backup target {target}: add it with `remuda volume target add`");
    let verified = evidence::verified(state, volume);
    Some(BackupStatus {
        size_bytes: ledger::find(state, &target, &record.snapshot).and_then(|found| found.size_bytes),
        verified: verified.map(|passed| rfc3339(passed.at_ms)),
        recovery_ms: verified.map(|passed| passed.recovery_ms),
        fault: evidence::doubt(state, volume),
        last: has_snapshot.then(|| rfc3339(record.last_ms)),
        snapshot: has_snapshot.then(|| record.snapshot.clone()),
        next: record.next_ms.map(rfc3339),
        error: is_missing.then(missing).or_else(|| text(&record.attempts.error)),
        is_late: record.late_ms.is_some_and(|late_ms| late_ms <= now_ms),
        target,
    })
}

/// None if the volume has no `standby` setting, and no copy from that of another volume in its group.
pub fn standby(state: &State, volume: &Volume, now_ms: u64) -> Option<StandbyStatus> {
    let (record, spec) = (&volume.standby, settings::of(state, volume).and_then(|entry| entry.spec.standby.as_ref()));
    let exists = |node_id: u32, id: &str| {
        let is_listed = reports::has_copy(state, node_id, id, std::slice::from_ref(&volume.name)) != Some(false);
        is_listed && state.nodes.contains_key(&node_id)
    };
    let copy = record.copy.as_ref().filter(|copy| exists(copy.node_id, &copy.id));
    if spec.is_none() && !copy.is_some_and(|copy| copy.volumes.iter().any(|name| settings::has_standby(state, name))) {
        return None;
    }
    let is_late = spec.is_some_and(|spec| {
        let since_ms = record.copy.as_ref().map_or(record.since_ms, |copy| copy.time_ms);
        let late_ms = since_ms.saturating_add(spec.every_ms).saturating_add(spec.every_ms.max(STANDBY_GRACE_MS));
        let is_unavailable = record.copy.as_ref().is_some_and(|copy| !schedule::is_available(state, volume, copy));
        is_unavailable || (since_ms != 0 && late_ms <= now_ms)
    });
    Some(StandbyStatus {
        host: copy.map(|copy| copy.host.clone()),
        copy: copy.map(|copy| copy.id.clone()),
        time: copy.map(|copy| rfc3339(copy.time_ms)),
        error: text(&record.attempts.error).filter(|_| spec.is_some()),
        is_late,
    })
}
