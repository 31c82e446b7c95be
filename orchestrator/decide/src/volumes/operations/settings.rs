//! Finds the entry of a stack whose `backup`, `standby` and `snapshot` settings apply to a volume.

use std::sync::Arc;

use remuda_api::scaling::Schedule;
use remuda_api::spec::{StackSpec, VolumeSpec};
use remuda_api::volume::spec::BackupSpec;

use crate::jobs::cron::Calendar;
use crate::state::{Stack, State, Volume};
use crate::volumes;

/// An entry of a stack's `volumes:` section.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub stack: &'a str,
    pub key: &'a str,
    pub spec: &'a VolumeSpec,
}

pub(crate) fn has_any(spec: &VolumeSpec) -> bool {
    spec.backup.is_some() || spec.standby.is_some() || spec.snapshot.is_some()
}

fn entries(stack: &Stack) -> impl Iterator<Item = Entry<'_>> {
    stack.volumes.iter().map(|(key, spec)| Entry { stack: &stack.name, key, spec })
}

impl Entry<'_> {
    /// Whether it describes this volume. One entry describes the volumes of all replicas.
    fn describes(&self, volume: &Volume) -> bool {
        let name = self.spec.full_name(self.stack, self.key);
        let is_declared = volume.stack == self.stack && volume.declaration.as_ref().is_some_and(|one| one.name == name);
        is_declared || volume.name == name
    }

    /// A mount is what admission checks, so only a mount lets a stack configure a volume that it does not own.
    fn is_mounted(&self, state: &State) -> bool {
        state.services_of(self.stack).any(|one| !one.removing && volumes::keys(&one.spec).contains(self.key))
    }
}

/// The entry of the volume's own stack, with or without settings.
pub(super) fn declared<'a>(state: &'a State, volume: &Volume) -> Option<Entry<'a>> {
    entries(state.stacks.get(&volume.stack)?).find(|entry| entry.describes(volume))
}

/// The entry whose settings apply: that of the volume's own stack, or if it has none, of a stack that mounts it.
pub(crate) fn of<'a>(state: &'a State, volume: &Volume) -> Option<Entry<'a>> {
    let applies = |entry: &Entry| has_any(entry.spec) && entry.describes(volume);
    match state.stacks.get(&volume.stack) {
        Some(stack) => entries(stack).find(applies),
        None => state
            .stacks
            .values()
            .flat_map(|stack| entries(stack))
            .find(|entry| applies(entry) && entry.is_mounted(state)),
    }
}

/// Every volume, with the same entry as [`of`] returns. It reads no volume's name if no stack has settings.
pub(super) fn all(state: &State) -> impl Iterator<Item = (&Arc<Volume>, Option<Entry<'_>>)> {
    let set: Vec<Entry> =
        state.stacks.values().flat_map(|stack| entries(stack)).filter(|entry| has_any(entry.spec)).collect();
    state.volumes.values().map(move |volume| match () {
        () if set.is_empty() => (volume, None),
        () if state.stacks.contains_key(&volume.stack) => (volume, of(state, volume)),
        () => (volume, set.iter().copied().find(|entry| entry.describes(volume) && entry.is_mounted(state))),
    })
}

pub(super) fn backup<'a>(state: &'a State, name: &str) -> Option<&'a BackupSpec> {
    of(state, state.volumes.get(name)?)?.spec.backup.as_ref()
}

pub(super) fn has_standby(state: &State, name: &str) -> bool {
    state.volumes.get(name).and_then(|volume| of(state, volume)).is_some_and(|entry| entry.spec.standby.is_some())
}

/// The times of a backup's schedule, if it has one. The error is that of [`Calendar::of`].
pub(crate) fn calendar(backup: &BackupSpec) -> Option<Result<Calendar, (&'static str, String)>> {
    Some(calendar_of(backup.schedule.as_ref()?, backup))
}

/// The same for its drills.
pub(crate) fn drill_calendar(backup: &BackupSpec) -> Option<Result<Calendar, (&'static str, String)>> {
    Some(calendar_of(backup.verify.as_ref()?.schedule.as_ref()?, backup))
}

fn calendar_of(cron: &str, backup: &BackupSpec) -> Result<Calendar, (&'static str, String)> {
    Calendar::of(&Schedule { cron: cron.to_owned(), time_zone: backup.time_zone.clone(), ..Schedule::default() })
}

/// Removes the settings of the entries that a deployment omits and no service mounts. A stack keeps such entries.
pub(crate) fn drop_unused(state: &mut State, spec: &StackSpec) {
    let all = state.stacks.get(&spec.name).into_iter().flat_map(|stack| entries(stack));
    let unused =
        all.filter(|entry| has_any(entry.spec) && !spec.volumes.contains_key(entry.key) && !entry.is_mounted(state));
    for key in unused.map(|entry| entry.key.to_owned()).collect::<Vec<_>>() {
        let stack = state.stacks.get_mut(&spec.name).map(Arc::make_mut);
        if let Some(volume) = stack.and_then(|stack| stack.volumes.get_mut(&key)) {
            (volume.backup, volume.standby, volume.snapshot) = (None, None, None);
        }
    }
}

/// One line for each volume of an existing stack whose settings a deployment has changed.
pub(crate) fn changes(before: &State, after: &State, stack: &str) -> Vec<String> {
    let (Some(before), Some(after)) = (before.stacks.get(stack), after.stacks.get(stack)) else { return Vec::new() };
    let none = VolumeSpec::default();
    let line = |Entry { key, spec: new, .. }| {
        let old = before.volumes.get(key).unwrap_or(&none);
        let parts = [
            (old.backup != new.backup).then_some("backup"),
            (old.standby != new.standby).then_some("standby"),
            (old.snapshot != new.snapshot).then_some("snapshot"),
        ];
        let parts: Vec<&str> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then(|| format!("volume {key}: {} changed", parts.join(", ")))
    };
    entries(after).filter_map(line).collect()
}
