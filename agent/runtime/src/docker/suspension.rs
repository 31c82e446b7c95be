//! Keeps containers stopped while their volumes are copied.
//!
//! A suspended container is observed as busy, so the reconciler leaves it alone. Once it is released, it is observed as
//! newly created. The reconciler then connects and starts it whatever its restart policy, unless it is no longer assigned.
//! The mark is on disk before the stop signal is sent, and an agent that finds one treats the container as released.

use std::sync::Arc;
use std::time::Duration;

use remuda_agent_model::observed::UnitState;

use super::kept;
use super::record::{Record, Suspended, WorkKind};
use super::shared::{Job, Shared};
use super::storage::Storage;

/// How long a released container may take to start, after it has stopped.
const START_LIMIT: Duration = Duration::from_secs(120);

/// The containers that one task has stopped. Dropping it releases them.
pub struct Suspension {
    shared: Arc<Shared>,
    /// The name and Docker's ID of each.
    containers: Vec<(String, String)>,
}

impl Storage {
    /// Begins a suspension once those of `names` that an earlier one has released are running again.
    pub async fn suspension(&self, names: &[String]) -> Suspension {
        let earlier = names.iter().filter_map(|name| self.0.table.get(name)).filter(|record| record.is_resuming());
        let earlier: Vec<_> = earlier.filter_map(|record| Some((record.spec.name.clone(), record.unit?.id))).collect();
        // A container that does not start needs no stop.
        let _ = wait_for_starts(&self.0, &earlier).await;
        Suspension { shared: self.0.clone(), containers: Vec::new() }
    }
}

impl Suspension {
    /// Stops the running ones of `names` with their signals and grace periods, sidekicks after their primaries.
    pub async fn stop(&mut self, names: &[String]) -> Result<(), String> {
        for is_sidekick in [false, true] {
            let is_next = |record: &Record| record.spec.beside.is_empty() != is_sidekick && record.is_running();
            let group: Vec<Record> =
                names.iter().filter_map(|name| self.shared.table.get(name)).filter(is_next).collect();
            self.mark(&group)?;
            group.iter().for_each(|record| begin_stop(&self.shared, &record.spec.name));
            for record in group {
                wait_for(&self.shared, &record.spec.name, |now| (!now.is_running()).then_some(())).await;
            }
        }
        Ok(())
    }

    fn mark(&mut self, group: &[Record]) -> Result<(), String> {
        let table = &self.shared.table;
        for (name, unit) in group.iter().filter_map(|record| Some((&record.spec.name, record.unit.as_ref()?))) {
            table.update(name, |record| {
                record.suspended = Some(Suspended { run_ms: unit.started_ms, is_copying: true })
            });
            self.containers.push((name.clone(), unit.id.clone()));
        }
        kept::store_now(&self.shared).map_err(|error| {
            group.iter().for_each(|record| table.update(&record.spec.name, |record| record.suspended = None));
            format!("write {}: {error}", self.shared.kept.path.display())
        })
    }

    /// Releases the containers, and waits until each runs or has been removed.
    ///
    /// # Errors
    ///
    /// With the error of the first container that does not start.
    pub async fn resume(self) -> Result<(), String> {
        let (shared, containers) = (self.shared.clone(), self.containers.clone());
        drop(self);
        wait_for_starts(&shared, &containers).await
    }
}

impl Drop for Suspension {
    fn drop(&mut self) {
        for (name, _) in &self.containers {
            self.shared
                .table
                .update(name, |record| record.suspended.iter_mut().for_each(|mark| mark.is_copying = false));
        }
    }
}

/// Completes the stops that an earlier agent began. It may have died before or after it sent the signal.
pub(super) fn finish_stops(shared: &Arc<Shared>) {
    let marked = shared.table.all().into_iter().filter(|record| record.suspended.is_some());
    marked.for_each(|record| begin_stop(shared, &record.spec.name));
}

fn begin_stop(shared: &Arc<Shared>, name: &str) {
    let is_ending = |record: &Record| {
        record.work.as_ref().is_some_and(|work| matches!(work.kind, WorkKind::Stopping | WorkKind::Removing))
    };
    if let Some(record) = shared.table.get(name).filter(|record| record.is_running() && !is_ending(record)) {
        shared.begin(&record.spec, WorkKind::Stopping, Job::stop_as_specified);
    }
}

async fn wait_for_starts(shared: &Shared, containers: &[(String, String)]) -> Result<(), String> {
    let starts = containers.iter().map(|(name, id)| async move {
        let grace = Duration::from_millis(shared.table.get(name).map_or(0, |record| record.spec.stop_grace_ms));
        let started = wait_for(shared, name, |record| result_of_start(record, id));
        let result = tokio::time::timeout(START_LIMIT.saturating_add(grace), started).await;
        let result = result.unwrap_or_else(|_| Some(Err(format!("no start within {} s", START_LIMIT.as_secs()))));
        result.unwrap_or(Ok(())).map_err(|error| format!("container {name} did not start again: {error}"))
    });
    futures::future::try_join_all(starts.collect::<Vec<_>>()).await.map(drop)
}

/// None while the start of the container `id` is pending. A container that has been replaced needs none.
fn result_of_start(record: &Record, id: &str) -> Option<Result<(), String>> {
    if record.unit.as_ref().is_none_or(|unit| unit.id != id) {
        return Some(Ok(()));
    }
    match record.observed().state {
        UnitState::Running { .. } | UnitState::Exited { code: 0, .. } => Some(Ok(())),
        UnitState::Exited { reason, .. } | UnitState::Failed { reason } => Some(Err(reason)),
        UnitState::Working { .. } | UnitState::Created | UnitState::Stopping { .. } => None,
    }
}

/// Waits until `find` has a result for a unit. None if the unit is gone.
async fn wait_for<T>(shared: &Shared, name: &str, find: impl Fn(&Record) -> Option<T>) -> Option<T> {
    let mut changes = shared.table.changes();
    loop {
        if let Some(found) = find(&shared.table.get(name)?) {
            return Some(found);
        }
        changes.changed().await.ok()?;
    }
}
