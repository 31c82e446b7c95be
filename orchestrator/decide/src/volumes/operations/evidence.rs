//! Sums up what checks, drills and restores have shown about targets and about the backups of volumes.

use remuda_api::units::{bytes, counted, duration_ms};
use remuda_api::volume::spec::SnapshotMode;

use super::{checks, group, hosts, ids, ledger, settings};
use crate::state::{BackupTarget, PassedDrill, Service, State, Volume};
use crate::volumes::{self, unnamed};

/// A check is overdue this long after it was due. Retries and a busy repository delay it by less.
const OVERDUE_MS: u64 = 24 * 3_600_000;
/// The warning about space comes while a volume can still grow by this part of its size.
const HEADROOM_DIVISOR: u64 = 5;

/// What is wrong, and the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fault {
    pub message: String,
    pub fix: String,
}

fn fault(message: String, fix: String) -> Option<Fault> {
    Some(Fault { message, fix })
}

/// The damage of a target, or why it cannot be read.
pub fn target_fault(state: &State, name: &str) -> Option<Fault> {
    let checks = state.volume_target_checks.get(name)?;
    let check = format!("`remuda volume target check {name}");
    if !checks.damage.is_empty() {
        let fix = format!("repair it with restic, back up its volumes again, and run {check} --read all`");
        return fault(checks.damage.clone(), fix);
    }
    let error = Some(&checks.attempts.error).filter(|error| !error.is_empty())?;
    fault(format!("its check failed: {error}"), format!("remove the cause, and run {check}`"))
}

/// Set if a target with backups has not been checked for much longer than its setting allows.
pub fn overdue_check(state: &State, target: &BackupTarget, now_ms: u64) -> Option<Fault> {
    let (name, checks) = (&target.name, state.volume_target_checks.get(&target.name)?);
    let backups = state.volumes.values().filter(|one| one.backup.target == *name && !one.backup.snapshot.is_empty());
    let first_ms = ledger::of_target(state, name).map(|one| one.time_ms).chain(backups.map(|one| one.backup.last_ms));
    let due_ms = checks::read_due_ms(target, checks)?.max(checks.recorded_since_ms).max(first_ms.min()?);
    let due_ms = due_ms.max(checks.passed_ms.unwrap_or(0));
    let is_used = state.volumes.values().any(|volume| ledger::relied_on(volume).any(|(own, _)| own == name));
    (is_used && due_ms.saturating_add(OVERDUE_MS) <= now_ms).then(|| Fault {
        message: format!("its check is overdue by more than {}", duration_ms(OVERDUE_MS)),
        fix: format!("run `remuda volume target check {name}`, which shows why"),
    })
}

/// Why a volume's backups may not bring its data back, apart from a fault of the whole target.
pub fn volume_fault(state: &State, volume: &Volume) -> Option<Fault> {
    let Volume { name, backup, verification, .. } = volume;
    let exists = |target: &String| state.volume_targets.contains_key(target);
    if let Some(failure) = verification.failure.as_ref().filter(|failure| exists(&failure.target)) {
        let fix = format!("remove the cause, back it up again, and run `remuda volume verify {name}`");
        return fault(failure.error.clone(), fix);
    }
    if let Some((target, count)) = verification.missing.iter().find(|(target, _)| exists(target)) {
        let lost = counted(u64::from(*count), "snapshot");
        let message = format!("target {target} has lost {lost} of it, by a deletion or with a replaced repository");
        return fault(message, format!("find the cause, and run `remuda volume backup {name} --target {target}`"));
    }
    let (target, host) = (&backup.target, &volume.host);
    let checks = state.volume_target_checks.get(target).filter(|_| !backup.snapshot.is_empty())?;
    let node_id = Some(group::locate(state, name).node_id).filter(|node_id| *node_id != 0);
    if checks.is_unconfirmed {
        let message = format!("target {target} has another repository now, which may lack its snapshots");
        return fault(message, format!("run `remuda volume target check {target}`"));
    }
    if ledger::find(state, target, &backup.snapshot).is_some_and(|record| Some(record.disk_node_id) == node_id) {
        let fix = "mount a network share at that path and add the target again, or use another target".to_owned();
        return fault(format!("target {target} is on the volume's own disk, so both would be lost together"), fix);
    }
    (Some(checks.only_node_id) == node_id).then(|| Fault {
        message: format!("only {host} has the directory of target {target}, so both would be lost together"),
        fix: format!("mount it on every host, and run `remuda volume target check {target} --host OTHER`"),
    })
}

/// Why a volume's last backup does not count, whether the cause is its own or its target's.
pub fn doubt(state: &State, volume: &Volume) -> Option<String> {
    let target = (!volume.backup.snapshot.is_empty()).then_some(&volume.backup.target);
    let of_target = || Some(format!("target {}: {}", target?, target_fault(state, target?)?.message));
    volume_fault(state, volume).map(|fault| fault.message).or_else(of_target)
}

/// The last drill that a volume has passed, unless something has put its snapshot in doubt since.
pub fn verified<'a>(state: &State, volume: &'a Volume) -> Option<&'a PassedDrill> {
    let passed = volume.verification.passed.as_ref().filter(|passed| !passed.is_revoked)?;
    let checks = state.volume_target_checks.get(&passed.target)?;
    let record = ledger::find(state, &passed.target, &passed.snapshot);
    let is_present = record.is_none_or(|record| ledger::has_present_data(state, record, &volume.name));
    (is_present && !checks.is_unconfirmed && target_fault(state, &passed.target).is_none()).then_some(passed)
}

/// The data of the containers of a volume with backups that its snapshots leave out.
pub fn left_out(state: &State, volume: &Volume) -> Option<Fault> {
    if volume.backup.snapshot.is_empty() && settings::backup(state, &volume.name).is_none() {
        return None;
    }
    let users = volumes::used_by(state, &volume.name).into_iter();
    let running = users.filter_map(|user| Some((state.services.get(&user.service_id)?.as_ref(), user.seat)));
    // A service that is stopped, asleep or between two runs has no container.
    let mounts = |service: &Service| volumes::is_mounted_by(state, service, 0, &volume.name);
    let idle = state.services_of(&volume.stack).filter(|service| mounts(service)).map(|service| (service.as_ref(), 0));
    let mut own = running.chain(idle).filter(|(service, _)| volume.stack.is_empty() || service.stack == volume.stack);
    let node_id = group::locate(state, &volume.name).node_id;
    own.find_map(|(service, ordinal)| {
        let what = unnamed::unnamed_data(state, service, ordinal, node_id).into_iter().next()?;
        let fix = "put that data in a named volume, or declare it disposable".to_owned();
        fault(format!("its backup leaves out {what} of service {}", service.path()), fix)
    })
}

/// Set if the point-in-time copy for a volume's backup will soon not fit on its host.
pub fn low_space(state: &State, volume: &Volume) -> Option<Fault> {
    let spec = settings::of(state, volume)?.spec;
    let is_direct = spec.snapshot.as_ref().is_some_and(|snapshot| snapshot.mode == SnapshotMode::Direct);
    let found = group::locate(state, &volume.name);
    let report = state.volume_reports.get(&found.node_id).filter(|report| report.has_reflinks == Some(false))?;
    // The working copy of an operation occupies the space only for a while.
    let is_copying = report.copies.iter().flatten().any(|copy| copy.id.ends_with(ids::DATA_SUFFIX));
    if spec.backup.is_none() || is_direct || is_copying {
        return None;
    }
    let users = volumes::used_by(state, &volume.name);
    let mut names: group::Names = users.iter().flat_map(|user| group::of_container(state, user)).collect();
    names.insert(volume.name.clone());
    let size_bytes =
        names.iter().filter_map(|name| report.sizes_bytes.get(name)).fold(0, |sum: u64, one| sum.saturating_add(*one));
    let free_bytes = report.available_bytes?.saturating_sub(report.reserve_bytes);
    // Growth both enlarges the copy and takes free space.
    (free_bytes < size_bytes.saturating_add(size_bytes / HEADROOM_DIVISOR * 2)).then(|| Fault {
        message: format!(
            "its backup needs a copy of {}, and {} has {} for it",
            bytes(size_bytes),
            hosts::name(state, found.node_id),
            bytes(free_bytes)
        ),
        fix: "free some space, or set `snapshot: {mode: direct}`, which stops the containers during the upload".into(),
    })
}
