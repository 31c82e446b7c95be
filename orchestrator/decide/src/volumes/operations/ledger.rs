//! The generations of the volumes' data, and the records of the snapshots that the server ordered.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::moment::{self, rfc3339};
use remuda_api::volume::operation::OperationKind;
use remuda_api::volume::report::Outcome;
use remuda_api::volume::target::{Snapshot, SnapshotOrigin};

use super::{checks, evidence, group, ids, settings};
use crate::state::{Generation, Operation, OperationVolume, Origin, SnapshotRecord, State, Volume};
use crate::volumes::identity;

/// The records of one volume in one target, beyond those that its retention keeps. Older snapshots stay in the target.
const RECORDS_MAX: usize = 1_000;

/// The name of the generation of a volume's present data. None before its first backup.
pub fn generation<'a>(state: &'a State, name: &str) -> Option<&'a str> {
    let (generation, found) = (state.volumes.get(name)?.generation.as_ref()?, group::locate(state, name));
    ((generation.node_id, &generation.volume_id) == (found.node_id, &found.id)).then_some(&generation.name)
}

/// Notes which data a backup is about to read. Data without a generation gets one.
pub(super) fn assign_generations(state: &mut State, operation: &mut Operation) {
    for volume in &mut operation.volumes {
        let known = generation(state, &volume.name).map(str::to_owned);
        if known.is_none() {
            let mut new = Generation::default();
            (new.name, new.node_id, new.volume_id) = (operation.id.clone(), volume.node_id, volume.id.clone());
            identity::edit(state, &volume.name, |record| record.generation = Some(new));
        }
        volume.generation = known.unwrap_or_else(|| operation.id.clone());
    }
}

/// Applies a commit to a volume's record. A move keeps the generation, and every other operation ends it.
pub(super) fn commit(record: &mut Volume, operation: &Operation, volume: &OperationVolume) {
    let is_moved = |old: &Generation| {
        operation.kind == OperationKind::Move && (old.node_id, &old.volume_id) == (volume.node_id, &volume.id)
    };
    record.generation = record.generation.take().filter(is_moved);
    if let Some(passed) = record.verification.passed.as_mut().filter(|_| operation.kind != OperationKind::Move) {
        passed.is_revoked = true;
    }
    if let Some(generation) = &mut record.generation {
        (generation.node_id, generation.volume_id) = (operation.to, volume.new_id.clone());
    }
}

/// Whether a snapshot has the present data of a volume.
pub(super) fn has_present_data(state: &State, record: &SnapshotRecord, name: &str) -> bool {
    generation(state, name).is_some_and(|present| record.generations.get(name).is_some_and(|own| own == present))
}

pub fn find<'a>(state: &'a State, target: &str, id: &str) -> Option<&'a SnapshotRecord> {
    state.volume_snapshots.get(&SnapshotRecord::key(target, id)).map(Arc::as_ref)
}

/// The records of a target, in no order of time.
pub(super) fn of_target<'a>(state: &'a State, target: &'a str) -> impl Iterator<Item = &'a SnapshotRecord> {
    let from = state.volume_snapshots.range(SnapshotRecord::key(target, "")..);
    from.map(|(_, record)| record.as_ref()).take_while(move |record| record.target == target)
}

/// Records the snapshot that a backup has uploaded. A host cannot change the record of an earlier one.
pub(super) fn add(state: &mut State, operation: &Operation, outcome: &Outcome) {
    let (target, id) = (&operation.target, &operation.snapshot);
    checks::note_access(state, target, operation.from);
    if find(state, target, id).is_some() {
        return;
    }
    let mut record = SnapshotRecord::default();
    (record.target, record.id, record.time_ms) = (target.clone(), id.clone(), operation.point_ms);
    (record.volume, record.is_scheduled) = (operation.volume().to_owned(), operation.origin == Origin::Schedule);
    record.generations = operation.volumes.iter().map(|one| (one.name.clone(), one.generation.clone())).collect();
    record.size_bytes = outcome.size_bytes;
    record.disk_node_id = if outcome.is_on_own_disk { operation.from } else { 0 };
    state.volume_snapshots.insert(SnapshotRecord::key(target, id), Arc::new(record));
    limit(state, target, operation.volume());
}

fn limit(state: &mut State, target: &str, volume: &str) {
    let keep = settings::backup(state, volume).map(|spec| spec.keep).unwrap_or_default();
    let kept: usize = keep.counts().map(|(_, count)| count as usize).sum();
    let own = of_target(state, target).filter(|record| record.volume == volume);
    let mut own: Vec<(u64, String)> = own.map(|record| (record.time_ms, record.id.clone())).collect();
    own.sort();
    own.truncate(own.len().saturating_sub(RECORDS_MAX + kept));
    for (time_ms, id) in own {
        state.volume_snapshots.remove(&SnapshotRecord::key(target, &id));
        checks::edit(state, target, |checks| checks.recorded_since_ms = checks.recorded_since_ms.max(time_ms));
    }
}

/// Sets or clears [`SnapshotRecord::is_doubtful`].
pub(super) fn set_doubt<'a>(state: &mut State, target: &str, ids: impl Iterator<Item = &'a String>, is_doubtful: bool) {
    for id in ids {
        if find(state, target, id).is_some_and(|record| record.is_doubtful != is_doubtful)
            && let Some(record) = state.volume_snapshots.get_mut(&SnapshotRecord::key(target, id))
        {
            Arc::make_mut(record).is_doubtful = is_doubtful;
        }
    }
}

/// Stops relying on these snapshots. A volume whose last backup is one of them gets its previous one instead.
pub(super) fn withdraw(state: &mut State, target: &str, ids: &[String]) {
    set_doubt(state, target, ids.iter(), true);
    let ids: BTreeSet<&String> = ids.iter().collect();
    let is_gone = |own_target: &str, id: &String| own_target == target && ids.contains(id);
    let is_affected = |volume: &&Arc<Volume>| relied_on(volume).any(|(own_target, id)| is_gone(own_target, id));
    for name in state.volumes.values().filter(is_affected).map(|volume| volume.name.clone()).collect::<Vec<_>>() {
        let is_usable = |record: &&SnapshotRecord| !record.is_doubtful && has_present_data(state, record, &name);
        let previous = of_target(state, target).filter(is_usable).max_by_key(|record| record.time_ms);
        let previous = previous.map(|record| (record.time_ms, record.id.clone())).unwrap_or_default();
        identity::edit(state, &name, |Volume { backup, verification, .. }| {
            if is_gone(&backup.target, &backup.snapshot) {
                (backup.last_ms, backup.snapshot) = previous;
            }
            verification.passed.take_if(|passed| is_gone(&passed.target, &passed.snapshot));
        });
    }
}

/// Removes the records of snapshots that no longer exist.
pub(super) fn remove(state: &mut State, target: &str, ids: &[String]) {
    withdraw(state, target, ids);
    for id in ids {
        state.volume_snapshots.remove(&SnapshotRecord::key(target, id));
    }
}

/// The target and the ID of a volume's last snapshot, and of its last verified one. They need not have a record.
pub(super) fn relied_on(volume: &Volume) -> impl Iterator<Item = (&str, &String)> {
    let last = Some((volume.backup.target.as_str(), &volume.backup.snapshot)).filter(|(_, id)| !id.is_empty());
    last.into_iter().chain(volume.verification.passed.iter().map(|passed| (passed.target.as_str(), &passed.snapshot)))
}

/// Adds to a listed snapshot what only the server knows. Its `target` must be set.
pub fn annotate(state: &State, snapshot: &mut Snapshot) {
    let record = find(state, &snapshot.target, &snapshot.id);
    snapshot.origin = origin(state, snapshot, record);
    snapshot.size_bytes = record.and_then(|record| record.size_bytes).or(snapshot.size_bytes);
    let passed = snapshot.volumes.iter().filter_map(|name| evidence::verified(state, state.volumes.get(name)?));
    let mut passed = passed.filter(|passed| (&passed.target, &passed.snapshot) == (&snapshot.target, &snapshot.id));
    snapshot.verified = passed.next().map(|passed| rfc3339(passed.at_ms));
}

fn origin(state: &State, snapshot: &Snapshot, record: Option<&SnapshotRecord>) -> SnapshotOrigin {
    let is_current = |(name, own): (&String, &String)| generation(state, name) == Some(own);
    let since_ms = state.volume_target_checks.get(&snapshot.target).map_or(0, |checks| checks.recorded_since_ms);
    match (record, &snapshot.fleet) {
        (Some(record), _) if record.generations.iter().all(is_current) => SnapshotOrigin::Current,
        (Some(_), _) => SnapshotOrigin::Earlier,
        (None, None) => SnapshotOrigin::Unknown,
        (None, Some(fleet)) if *fleet != ids::fleet_id(state) => SnapshotOrigin::OtherFleet,
        (None, Some(_)) if time_ms(snapshot) <= since_ms => SnapshotOrigin::Earlier,
        (None, Some(_)) => SnapshotOrigin::Unordered,
    }
}

/// The point in time of a listed snapshot, or 0 if it is invalid.
pub(super) fn time_ms(snapshot: &Snapshot) -> u64 {
    moment::unix_ns(&snapshot.time).unwrap_or(0) / 1_000_000
}
