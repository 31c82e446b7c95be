//! The exec instances of all callers. They are kept only in the leader's memory.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use http::StatusCode;
use remuda_api::link::{ExecWithOrder, FrameKind};
use tokio::sync::mpsc;

use crate::error::{Error, Result};

/// Instances of all callers, and of one. Finished ones make room for new ones.
const INSTANCES_MAX: usize = 2_048;
const INSTANCES_PER_CALLER_MAX: usize = 128;
/// An instance is dropped this long after it has finished, or after its creation if it was not started.
const KEPT_MS: u64 = 5 * 60_000;

#[derive(Clone, Default)]
pub(super) struct Instance {
    pub container_id: String,
    /// The command. Its container is the record's key.
    pub order: ExecWithOrder,
    pub task_id: String,
    pub has_tty: bool,
    pub has_stdin: bool,
    pub has_stdout: bool,
    pub has_stderr: bool,
    pub stage: Stage,
}

#[derive(Clone, Default)]
pub(super) enum Stage {
    #[default]
    Created,
    /// With the channel to the command.
    Running(mpsc::Sender<FrameKind>),
    Finished(i32),
}

struct Entry {
    owner: String,
    changed_ms: u64,
    instance: Instance,
}

/// The table of a server.
#[derive(Clone, Default)]
pub struct ExecTable(Arc<Mutex<HashMap<String, Entry>>>);

/// One caller's part of the table. [`crate::serve`] expects it as an extension of the request.
#[derive(Clone)]
pub struct Execs {
    table: ExecTable,
    owner: String,
}

impl ExecTable {
    /// `owner` identifies the caller's credentials and environment.
    pub fn of(&self, owner: String) -> Execs {
        Execs { table: self.clone(), owner }
    }
}

impl Entry {
    fn is_expired(&self, now_ms: u64) -> bool {
        !matches!(self.instance.stage, Stage::Running(_)) && now_ms.saturating_sub(self.changed_ms) > KEPT_MS
    }
}

impl Execs {
    /// Returns the new instance's ID.
    pub(super) fn insert(&self, instance: Instance, now_ms: u64) -> Result<String> {
        let mut entries = self.table.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|_, entry| !entry.is_expired(now_ms));
        let is_at_own_limit =
            entries.values().filter(|one| one.owner == self.owner).count() >= INSTANCES_PER_CALLER_MAX;
        if is_at_own_limit || entries.len() >= INSTANCES_MAX {
            let finished = entries.iter().filter(|(_, entry)| {
                matches!(entry.instance.stage, Stage::Finished(_)) && (!is_at_own_limit || entry.owner == self.owner)
            });
            let Some(oldest) = finished.min_by_key(|(_, entry)| entry.changed_ms).map(|(id, _)| id.clone()) else {
                let message = "too many exec instances are running or not started yet: try again later".to_owned();
                return Err(Error { status: StatusCode::TOO_MANY_REQUESTS, message });
            };
            entries.remove(&oldest);
        }
        let id = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
        entries.insert(id.clone(), Entry { owner: self.owner.clone(), changed_ms: now_ms, instance });
        Ok(id)
    }

    /// Another caller's instance is not found.
    pub(super) fn with<T>(&self, id: &str, now_ms: u64, use_it: impl FnOnce(&mut Instance) -> T) -> Result<T> {
        let mut entries = self.table.0.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.get_mut(id).filter(|entry| entry.owner == self.owner && !entry.is_expired(now_ms));
        let missing = || Error { status: StatusCode::NOT_FOUND, message: format!("No such exec instance: {id}") };
        let entry = entry.ok_or_else(missing)?;
        if matches!(entry.instance.stage, Stage::Running(_)) {
            entry.changed_ms = now_ms;
        }
        Ok(use_it(&mut entry.instance))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_has_a_limited_number_of_instances_and_sees_no_others() {
        let table = ExecTable::default();
        let (ann, bob) = (table.of("ann".into()), table.of("bob".into()));
        let add = |caller: &Execs, now_ms| caller.insert(Instance::default(), now_ms).ok();
        let ids: Vec<String> = (0..1_000).map_while(|_| add(&ann, 0)).collect();
        assert_eq!(ids.len(), INSTANCES_PER_CALLER_MAX);
        assert!(add(&bob, 0).is_some() && bob.with(&ids[0], 0, |_| ()).is_err());

        ann.with(&ids[0], 0, |instance| instance.stage = Stage::Finished(0)).expect("her own");
        ann.with(&ids[1], 0, |instance| instance.stage = Stage::Running(mpsc::channel(1).0)).expect("her own");
        assert!(add(&ann, 0).is_some() && add(&ann, 0).is_none(), "only the finished one makes room");
        let later_ms = KEPT_MS + 1;
        assert!(ann.with(&ids[1], later_ms, |_| ()).is_ok() && ann.with(&ids[2], later_ms, |_| ()).is_err());
        assert!(add(&ann, later_ms).is_some());
    }

    #[test]
    fn the_table_is_bounded_for_all_callers_together() {
        let table = ExecTable::default();
        let added = (0..3_000).map_while(|caller| table.of(caller.to_string()).insert(Instance::default(), 0).ok());
        assert_eq!(added.count(), INSTANCES_MAX);
    }
}
